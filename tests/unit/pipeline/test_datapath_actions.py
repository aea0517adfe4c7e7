"""Each copy of a traced packet gets the headers that it has when it leaves."""

from vswitchctl.pipeline.datapath_actions import list_copies

FRAME = {"dl_src": "02:00:00:00:00:01", "dl_dst": "02:00:00:00:00:02", "nw_ttl": "64"}
OTHER = "02:00:00:00:00:09"


def test_a_clone_keeps_its_changes_to_itself() -> None:
    copies = list_copies(f"clone(set(eth(src={OTHER})),push_vlan(vid=5,pcp=0),3),set(ipv4(ttl=63)),4", FRAME)
    assert copies == [(3, FRAME | {"dl_src": OTHER}), (4, FRAME | {"nw_ttl": "63"})]


def test_the_outer_packet_of_a_tunnel_is_no_copy() -> None:
    tunnel = f"tnl_push(tnl_port(7),header(size=50,type=4,eth(dst={OTHER})),out_port(1))"
    assert list_copies(f"clone({tunnel},set(eth(src={OTHER})),2),5", FRAME) == [(7, FRAME), (5, FRAME)]


def test_a_length_check_passes_a_short_packet() -> None:
    actions = "check_pkt_len(size=1514,gt(9),le(set(ipv4(ttl=63)),2))"
    assert list_copies(actions, FRAME) == [(2, FRAME | {"nw_ttl": "63"})]


def test_a_change_that_is_not_understood_gives_no_wrong_copy() -> None:
    assert list_copies("set(eth(dst=01:00:00:00:00:00/01:00:00:00:00:00)),2", FRAME) == []
