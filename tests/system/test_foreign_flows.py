"""Flow queries read whatever a controller installs, and agree with ovs-ofctl about it."""

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack

TOPOLOGY = """
name: foreign
networks: {lan: {subnets: [10.0.0.0/24]}}
nodes:
  s1: {kind: bridge, network: lan, controller: "unix:SOCKET", dpid: 1}
  h1: {kind: namespace, bridge: s1, interfaces: {eth0: {network: lan, ip: 10.0.0.1/24}}}
  h2: {kind: namespace, bridge: s1, interfaces: {eth0: {network: lan, ip: 10.0.0.2/24}}}
"""

MATCHES = """
in_port=1 in_port=LOCAL in_port=CONTROLLER metadata=0x10/0xf0 actset_output=2 actset_output=UNSET
dl_src=02:00:00:00:00:01,dl_dst=01:00:00:00:00:00/01:00:00:00:00:00 dl_type=0x88cc packet_type=(1,0x800)
dl_vlan=5 dl_vlan=0xffff dl_vlan=6,dl_vlan_pcp=3 vlan_tci=0x1000/0x1000 vlan_tci=0x1010/0x1ff0
ip,nw_src=10.0.0.0/8,nw_dst=10.0.0.1/255.0.0.255 ip,nw_tos=40,nw_ecn=1,nw_ttl=9 ip,nw_proto=89
ip,nw_frag=later ip,nw_frag=no tcp,tp_src=1,tp_dst=80 tcp,tcp_flags=+syn-ack tcp,tcp_flags=syn|ack
udp,tp_src=68,tp_dst=0x40/0xfff0 sctp,tp_src=5,tp_dst=6 tcp6,tp_dst=443 icmp,icmp_type=3,icmp_code=4
arp,arp_op=1,arp_spa=10.0.0.1,arp_tpa=10.0.0.0/24,arp_sha=02:00:00:00:00:01,arp_tha=02:00:00:00:00:02
rarp,arp_op=3 ipv6,ipv6_src=2001:db8::/32,ipv6_dst=2001:db8::1,ipv6_label=0x12345
icmp6,icmp_type=135,icmp_code=0,nd_target=2001:db8::1,nd_sll=02:00:00:00:00:01
icmp6,icmp_type=136,nd_tll=02:00:00:00:00:02 mpls,mpls_label=100,mpls_tc=3,mpls_bos=1 mplsm,mpls_ttl=7
tun_id=0x64/0xff,tun_src=192.0.2.1,tun_dst=192.0.2.0/24 tun_ipv6_src=2001:db8::1,tun_ipv6_dst=2001:db8::/64
tun_gbp_id=7,tun_gbp_flags=0x40 tun_flags=+oam reg0=1,reg15=0x10/0xf0 xreg1=0x100000002 xxreg1=0x5/0xf
pkt_mark=0x1/0x1 conj_id=9 ct_state=+trk-new,ct_zone=5,ct_mark=1,ct_label=0x1/0x1
ip,ct_state=+trk+est,ct_nw_src=10.0.0.1,ct_nw_dst=10.0.0.0/8,ct_nw_proto=6,ct_tp_src=1,ct_tp_dst=2
ipv6,ct_state=+trk+est,ct_ipv6_src=2001:db8::1,ct_ipv6_dst=2001:db8::/64
""".split()  # noqa: SIM905

ACTIONS = {
    "": """
    drop output:2 in_port NORMAL FLOOD ALL LOCAL TABLE CONTROLLER:65535 CONTROLLER:128 CONTROLLER:0 group:1
    set_queue:3,output:2,pop_queue enqueue:2:1 push_vlan:0x88a8,set_field:4101->vlan_vid,set_field:3->vlan_pcp
    mod_vlan_vid:7,mod_vlan_pcp:2,strip_vlan mod_dl_src:02:00:00:00:00:01,mod_dl_dst:02:00:00:00:00:02
    set_field:01:00:00:00:00:00/01:00:00:00:00:00->eth_dst set_tunnel:5 set_field:192.0.2.1->tun_dst
    set_field:2001:db8::1->tun_ipv6_dst set_field:0x5->xreg0 set_field:0x5->xxreg3 set_field:0x1/0x1->reg3
    set_field:2->in_port load:0x7->OXM_OF_METADATA[8..15] load:0x5->NXM_OF_VLAN_TCI[0..11]
    move:NXM_OF_ETH_SRC[]->NXM_OF_ETH_DST[] move:NXM_OF_IN_PORT[]->NXM_NX_REG0[0..15]
    move:NXM_NX_XXREG0[0..63]->OXM_OF_PKT_REG2[] move:NXM_OF_VLAN_TCI[0..11]->NXM_NX_REG1[4..15]
    push:NXM_NX_REG0[4..11],pop:NXM_NX_REG1[0..7] push:NXM_OF_IN_PORT[],pop:NXM_OF_IN_PORT[]
    push:NXM_OF_ETH_SRC[],pop:NXM_OF_ETH_DST[] output:NXM_NX_REG0[0..15] output:OXM_OF_PKT_REG0[0..15]
    output(port=2,max_len=100) output(port=LOCAL,max_len=100) resubmit:2 resubmit(2,5) resubmit(,5)
    resubmit(LOCAL,5) exit note:01.02.03.04.05.06 conjunction(9,1/2) ct_clear
    controller(reason=no_match,max_len=64,id=3) controller(max_len=64,userdata=01.02,pause)
    controller(reason=invalid_ttl,id=2,userdata=01,meter_id=1) controller(pause)
    multipath(symmetric_l4,5,hrw,3,0,NXM_NX_REG0[0..3]) multipath(eth_src,0,iter_hash,2,4,NXM_NX_REG0[])
    bundle(eth_src,0,hrw,ofport,members:1,2) check_pkt_larger(1500)->NXM_NX_REG0[3]
    bundle_load(symmetric_l3l4+udp,7,active_backup,ofport,NXM_NX_REG0[0..15],members:1,2)
    sample(probability=9,collector_set_id=1,obs_domain_id=2,obs_point_id=3)
    sample(probability=9,collector_set_id=1,obs_domain_id=2,obs_point_id=3,sampling_port=2)
    learn(table=9,hard_timeout=5,NXM_OF_VLAN_TCI[0..11],NXM_OF_ETH_DST[]=NXM_OF_ETH_SRC[],output:in_port[])
    learn(table=9,fin_idle_timeout=1,fin_hard_timeout=2,send_flow_rem,eth_type=0x800,load:0x5->reg1[0..7])
    learn(table=9,limit=5,result_dst=reg2[3],delete_learned,cookie=0x5,eth_src=02:00:00:00:00:01,in_port=2)
    meter:1,output:2 clear_actions write_metadata:0x5 write_metadata:0x10/0xf0 goto_table:9
    meter:1,output:1,clear_actions,write_actions(set_queue:1,group:1),write_metadata:0x1/0x1,goto_table:9
    """,
    "ip": """
    mod_nw_src:10.0.0.1,mod_nw_dst:10.0.0.2,mod_nw_tos:40,mod_nw_ecn:1 mod_nw_ttl:9 dec_ttl dec_ttl(1,2)
    move:NXM_OF_IP_TOS[2..7]->NXM_NX_REG0[0..5] push_mpls:0x8847,set_field:100->mpls_label,output:2
    clone(push_mpls:0x8847,exit),output:2 write_actions(push_mpls:0x8848,mod_nw_ttl:3,CONTROLLER:64)
    learn(table=9,eth_type=0x800,ip_dst=10.0.0.1,ip_frag=no,nw_proto=6,tcp_dst=80,load:0x1->ip_src[])
    ct(table=9) ct(commit,force,zone=5,exec(set_field:0x1->ct_mark,set_field:0x1/0x1->ct_label))
    ct(table=9,zone=NXM_NX_REG0[0..15],nat) ct(commit,nat(src)) ct(commit,nat(dst=10.0.0.1,hash))
    ct(commit,nat(src=10.0.0.1-10.0.0.9:1000-2000,persistent,random))
    """,
    "ip,ct_state=+trk+est": "resubmit(,5,ct)",
    "ipv6": """
    set_field:2001:db8::1->ipv6_src,set_field:0x5->ipv6_label ct(commit,nat(src=2001:db8::1-2001:db8::9))
    ct(commit,nat(dst=[2001:db8::1]-[2001:db8::9]:80-90))
    """,
    "tcp": "mod_tp_src:1,mod_tp_dst:2 fin_timeout(idle_timeout=5,hard_timeout=6) ct(commit,alg=ftp)",
    "arp": "set_field:2->arp_op,move:NXM_OF_ARP_SPA[]->NXM_OF_ARP_TPA[],set_field:02:00:00:00:00:01->arp_sha",
    "mplsm": "set_field:3->mpls_ttl",
    "dl_vlan=5": "pop_vlan",
    "mpls": "pop_mpls:0x0800 set_mpls_label:5,set_mpls_tc:2,set_mpls_ttl:9,dec_mpls_ttl",
}
"""The actions of one flow each, by the match that they require."""

FLAGS = "idle_timeout=900,hard_timeout=999,send_flow_rem,no_packet_counts,no_byte_counts"

METERS = (
    "meter=1,kbps,band=type=drop,rate=1234",
    "meter=2,pktps,burst,stats,band=type=drop,rate=500,burst_size=50,type=drop,rate=100,burst_size=10",
    "meter=65543,kbps,burst,band=type=drop,rate=7,burst_size=3",
)

GROUPS = (
    "group_id=1,type=all,bucket=push_mpls:0x8847,set_field:5->mpls_label,output:1,bucket=CONTROLLER:64",
    "group_id=2,type=select,bucket=weight:3,output:1,bucket=weight:1,mod_nw_ttl:5,output:2",
    "group_id=3,type=indirect,bucket=output:1",
    "group_id=4,type=ff,bucket=watch_port:1,output:1,bucket=watch_group:3,group:3",
)


def flow_lines() -> Iterator[str]:
    for number, match in enumerate(MATCHES):
        yield f"table=1,cookie={number},{match},actions=drop"
    shapes = [(match, actions) for match, texts in ACTIONS.items() for actions in texts.split()]
    for priority, (match, actions) in enumerate(shapes):
        yield f"table=2,priority={priority},{match},actions={actions}"
    yield f"table=3,{FLAGS},actions=drop"


@pytest.fixture(scope="module")
def switch(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    """A controller's bridge, which ovs-ofctl has programmed in the controller's place."""
    folder = tmp_path_factory.mktemp("foreign")
    file = folder / "foreign.yaml"
    file.write_text(TOPOLOGY.replace("SOCKET", str(folder / "nobody.sock")))
    shared.call("apply", str(file), "--yes")  # It reports that the controller is absent.
    for meter in METERS:
        shared.ofctl("add-meter", "s1", meter)
    for group in GROUPS:
        shared.ofctl("add-group", "s1", group)
    flows = folder / "flows.txt"
    flows.write_text("\n".join(flow_lines()))
    shared.ofctl("add-flows", "s1", str(flows))
    # OpenFlow 1.4 has neither the meter action nor copy_field, but the daemon reads them in that version.
    ofctl_15(shared, "add-flow", "s1", "table=4,actions=meter:1,move:reg0[]->reg1[],output:2")
    ofctl_15(shared, "mod-group", "s1", "group_id=3,type=indirect,bucket=actions=meter:1,output:1")
    return shared


def ofctl_15(switch: Stack, *arguments: str) -> str:
    env = {**os.environ, "OVS_RUNDIR": str(switch.rundir)}
    return run("ovs-ofctl", "-O", "OpenFlow15", *arguments, env=env)


def dump(switch: Stack) -> list[str]:
    return sorted(ofctl_15(switch, "--no-stats", "--no-names", "dump-flows", "s1").splitlines())


def query(switch: Stack, **filters: Any) -> list[dict[str, Any]]:
    with switch.http() as http:
        reply = http.get("/flows", params={"bridge": "s1", "structured": True, **filters})
    assert reply.status_code == 200, reply.text
    flows: list[dict[str, Any]] = reply.json()
    return flows


def test_nothing_is_shown_in_hexadecimal(switch: Stack) -> None:
    flows = query(switch)
    assert len(flows) == len(dump(switch)) == len(list(flow_lines())) + 1
    undecoded = re.compile("(oxm|action|instruction):0x|'unknown'")
    assert [flow["words"] for flow in flows if undecoded.search(str(flow))] == []


def test_a_field_that_os_ken_lacks_does_not_fail_the_list_of_flows(switch: Stack) -> None:
    ofctl_15(switch, "add-flow", "s1", "table=77,ip,tun_gtpu_msgtype=255,tun_erspan_idx=0x30/0xf0,actions=")
    try:
        with switch.http() as http:
            flows = http.get("http://localhost/stats/flow/1").raise_for_status().json()["1"]
    finally:
        ofctl_15(switch, "del-flows", "s1", "table=77")
    (match,) = (flow["match"] for flow in flows if flow["table_id"] == 77)
    assert match == {
        "dl_type": 2048,
        "field_00002320_11": "0x00000030/0x000000f0",
        "field_00002320_16": "0xff",
    }


def test_a_filter_reads_each_match_as_ovs_ofctl_and_ryu_print_it(switch: Stack) -> None:
    ours = {int(flow["cookie"], 16): flow["match"] for flow in query(switch, table=1)}
    printed = [*enumerate(MATCHES), *ours.items()]
    for line in switch.ofctl("--no-names", "dump-flows", "s1", "table=1").splitlines()[1:]:
        cookie, match = re.findall(r"cookie=(\w+),.* (\S+) actions=", line)[0]
        printed.append((int(cookie, 16), match))
    with switch.http() as http:
        for flow in http.post("http://localhost/stats/flowdesc/1", json={"table_id": 1}).json()["1"]:
            known = [f"{name}={value}" for name, value in flow["match"].items() if "field_" not in name]
            printed.append((flow["cookie"], ",".join(known)))
    assert len(printed) == 4 * len(MATCHES)
    for cookie, match in printed:
        names = re.findall(r"(\w+)=", match)
        # Without a protocol, `has` takes the names of ICMP to mean IPv4.
        has = [name.replace("icmp_", "icmpv6_") if "icmp6" in match else name for name in names]
        assert query(switch, table=1, cookie=cookie, match=match, has=has), match


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("ipv4_dst", "10.9.9.1", ["ip,nw_src=10.0.0.0/8,nw_dst=10.0.0.1/255.0.0.255"]),
        ("ipv4_dst", "10.9.9.2", []),
        ("tp_dst", "443,nw_proto=6", ["tcp6,tp_dst=443"]),
        ("dl_vlan", "5", ["dl_vlan=5", "vlan_tci=0x1000/0x1000"]),
        ("vlan_vid", "5", ["dl_vlan=5", "vlan_tci=0x1000/0x1000"]),
        ("dl_vlan", "0xffff", ["dl_vlan=0xffff"]),
        ("vlan_tci", "0x1006", ["vlan_tci=0x1000/0x1000"]),
        ("vlan_tci", "0x7006", ["dl_vlan=6,dl_vlan_pcp=3", "vlan_tci=0x1000/0x1000"]),
        ("nw_tos", "44", []),
        ("mpls_label", "101", []),
        ("xreg1", "0x200000001", []),
        ("xxreg1", "0x15", ["xxreg1=0x5/0xf"]),
        ("tcp_flags", "+syn+ack", ["tcp,tcp_flags=syn|ack"]),
        ("ipv6_exthdr", "1", []),
    ],
)
def test_filters_select_the_flows_for_a_value(
    switch: Stack, name: str, value: str, expected: list[str]
) -> None:
    flows = query(switch, table=1, has=name, match=f"{name}={value}")
    assert {MATCHES[int(flow["cookie"], 16)] for flow in flows} == set(expected)


def test_the_words_name_ports_but_none_of_the_pipelines_tables_or_registers(switch: Stack) -> None:
    words = {flow["words"] for flow in query(switch)}
    assert words >= {
        "in by h1:eth0 → drop",
        "any VLAN → drop",
        "reg0 0x1, reg15 0x10/0xf0 → drop",
        "IPv4, TCP, from port 1, to port 80 → drop",
        "IPv4 → add an MPLS label, set mpls_label to 100, out by h2:eth0",
        "anything → apply meter 1, out by h1:eth0, clear the action set, add to the action set (use queue 1, "
        "apply group 1), set metadata to 0x1/0x1, then table 9",
    }


def test_the_filter_for_a_port_finds_its_matches_and_its_outputs(switch: Stack) -> None:
    found = {(flow["match"], flow["actions"].split(",")[-1]) for flow in query(switch, port="h1")}
    assert found == {("in_port=1", "drop"), ("", "goto_table:9")}


def test_the_action_set_is_a_list_of_actions(switch: Stack) -> None:
    (flow,) = [flow for flow in query(switch) if flow["actions"].startswith("write_actions")]
    (written,) = flow["action_list"]
    assert [(action["type"], action["value"], action["arguments"]) for action in written["actions"]] == [
        ("push_mpls", 0x8848, []),
        ("mod_nw_ttl", 3, []),
        ("output", "CONTROLLER", ["max_len=64"]),
    ]


def test_groups_of_every_type_have_their_buckets(switch: Stack) -> None:
    def summary(bucket: dict[str, Any]) -> tuple[Any, ...]:
        actions = [f"{action['type']} {action['value']}" for action in bucket["actions"]]
        return bucket["weight"], bucket["watch_port"], bucket["watch_group"], *actions

    groups = {group["type"]: list(map(summary, group["buckets"])) for group in switch.get("/flows/groups")}
    assert groups == {
        "all": [
            (0, None, None, "push_mpls 34887", "set_field 5", "output 1"),
            (0, None, None, "output CONTROLLER"),
        ],
        "select": [(3, None, None, "output 1"), (1, None, None, "mod_nw_ttl 5", "output 2")],
        "indirect": [(0, None, None, "meter 1", "output 1")],
        "ff": [(0, 1, None, "output 1"), (0, None, 3, "group 3")],
    }


def test_meters_have_their_rates_and_load_again(switch: Stack) -> None:
    meters = switch.get("/meters")
    assert [(meter["rate"], meter["unit"], meter["burst"], len(meter["bands"])) for meter in meters] == [
        (1234, "kbps", 0, 1),
        (100, "pps", 10, 2),
        (7, "kbps", 3, 1),
    ]
    assert all(meter["foreign"] and not meter["limits"] for meter in meters)
    assert [f"meter={meter['id']},{meter['config']}" for meter in meters] == list(METERS)
    assert "1234 kbit/s" in switch.cli("meters")


def test_a_port_without_queues_has_an_entry_as_with_ryu(switch: Stack) -> None:
    with switch.http() as http:
        for path, port in (("1/2", 2), ("1", "ANY")):
            reply = http.get(f"http://localhost/stats/queueconfig/{path}")
            assert reply.json() == {"1": [{"port": port, "queues": []}]}


def test_ovs_ofctl_loads_the_output_as_the_same_flows(switch: Stack, tmp_path: Path) -> None:
    before = dump(switch)
    saved = tmp_path / "saved.txt"
    saved.write_text(switch.cli("flows", "s1", "--format", "ofctl"))
    switch.ofctl("del-flows", "s1")
    switch.ofctl("add-flows", "s1", str(saved))
    assert dump(switch) == before
