"""Where a virtual machine is after it moved, and whose word counts."""

from collections import Counter
from typing import Any

import pytest

from tests.support.samples.moving_vm import NIC, topology
from vswitchctl.compiler.compile import TopologyCompiler, with_placeholder_ofports
from vswitchctl.intent.topologies.allocation import allocate_tags, allocate_zones, claims
from vswitchctl.model.document.placement import placement
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.domains import Vif, VifKey, VmFacts
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.model.state.resources import DesiredState, Facts, Owner, PortKey
from vswitchctl.pipeline.app import load_apps
from vswitchctl.pipeline.cookies import beginning
from vswitchctl.pipeline.decode import describe
from vswitchctl.topology.queries.current_hosts import apply_migrations
from vswitchctl.vms.migration.history import count_port_flows


def bridge_of(*moves: tuple[str, int, str], base: str = "br1") -> str:
    """moves: (who says it, number, where to)."""
    stored = apply_migrations(
        Stored(topology(), 1, {}), [Move(host, "t", "db", number, to, base) for host, number, to in moves]
    )
    (link,) = [link for link in stored.topology.links if f"db:{NIC}" in link.ends]
    return next(end for end in link.ends if end != f"db:{NIC}")


@pytest.mark.parametrize(
    ("moves", "bridge"),
    [
        ([], "br1"),
        ([("hv1", 1, "hv2")], "br2"),
        ([("hv1", 1, "hv3")], "br3"),
        ([("hv1", 1, "hv2"), ("hv2", 2, "hv3")], "br3"),
        ([("hv1", 3, "hv3"), ("hv2", 2, "hv1")], "br3"),
        ([("hv1", 1, "hv2"), ("hv2", 2, "hv1")], "br1"),
    ],
)
def test_it_is_where_the_last_host_sent_it(moves: list[tuple[str, int, str]], bridge: str) -> None:
    assert bridge_of(*moves) == bridge


def test_a_host_that_never_had_it_cannot_send_it_anywhere() -> None:
    assert bridge_of(("hv3", 9, "hv3")) == "br1"
    assert bridge_of(("hv1", 1, "hv2"), ("hv3", 9, "hv3")) == "br2"


def test_a_namespace_goes_where_it_is_sent_if_its_file_lets_it() -> None:
    for movable, place in ((True, "hv3"), (False, "hv2")):
        there = topology()
        web = there.nodes["web"].model_copy(update={"movable": movable, "host": "hv2"})
        there = there.model_copy(update={"nodes": {**there.nodes, "web": web}})
        moved = apply_migrations(Stored(there, 1, {}), [Move("hv2", "t", "web", 1, "hv3", "br2")]).topology
        assert placement(moved)["web"] == place
        assert {one.host for one in claims(there, {"web:i": 7}) if one.what == "zone:7"} == {
            "*" if movable else "hv2"
        }


def test_linked_elsewhere_since_it_is_where_the_file_says() -> None:
    assert bridge_of(("hv1", 1, "hv2"), base="br7") == "br1"


def test_the_file_of_a_topology_is_where_its_guests_are_by_the_moves_that_are_kept() -> None:
    """So the plan of a file that is applied has no changes, wherever its guests went."""
    now = apply_migrations(Stored(topology(), 1, {}), [Move("hv1", "t", "db", 1, "hv2", "br1")])
    again = apply_migrations(Stored(topology(), 1, {}), now.moves)
    assert again.topology == now.topology != topology()


def test_what_did_not_move_is_the_same_object() -> None:
    stored = Stored(topology(), 1, {})
    assert apply_migrations(stored, []) is stored


def test_a_guest_has_its_conntrack_zone_on_every_host() -> None:
    zones = allocate_zones(topology(), {}, [("hv2", 1), ("hv3", 2), ("*", 3)])
    assert zones == {f"db:{NIC}": 4, "web:i": 2}
    assert {one.host: one.what for one in claims(topology(), zones) if one.what.startswith("zone")} == {
        "*": "zone:4",
        "hv2": "zone:2",
    }
    assert allocate_zones(topology(), {"web:i": 4, f"db:{NIC}": 4}, ()) == {f"db:{NIC}": 1, "web:i": 4}


def compiled(host: str, *moves: Move, **vif: Any) -> DesiredState:
    """What a host makes of it where the guest's TAP is there."""
    there = topology()
    stored = Stored(there, 1, allocate_tags(there, {}), {}, allocate_zones(there, {}, ()), {}, {"n": 7})
    vms = VmFacts({VifKey("db", NIC): Vif("vnet0", "u-1", "i-1", **vif)}, frozenset({"db"}))
    compiler = TopologyCompiler(load_apps())
    facts = Facts(vms=vms, host=host)
    facts = with_placeholder_ofports(compiler.compile(apply_migrations(stored, moves), facts), facts)
    return compiler.compile(apply_migrations(stored, moves), facts)


def of_the_guest(desired: DesiredState) -> Counter[str]:
    """Table -> flows that match the port of the guest's TAP, or send to it."""
    (flows,) = [desired.flows[name] for name in desired.flows if name.startswith("br")]
    said = [describe(Flow(key, value)) for key, value in flows.items()]
    number = next(n for n, key in enumerate(desired.ovs.ports, 0xE000) if key.name == "vnet0")
    texts = [(one.table_name, f"{one.match_text} {one.actions_text}") for one in said]
    return Counter(table for table, text in texts if str(number) in text or hex(number) in text)


def test_all_is_there_before_a_guest_runs_but_who_sends_to_it() -> None:
    """Only what its host sends on comes to it, and no flood: that has been where it still is."""
    before = compiled("hv2", ours=True)
    assert before.ovs.ports[PortKey("br2", "vnet0")].vif is not None
    assert of_the_guest(before).keys() >= {"classify", "port_security", "output"}
    assert "flood" not in of_the_guest(before)
    (sent_on,) = lookups(before)
    assert "in_port=" in sent_on
    after = compiled("hv2", Move("hv1", "t", "db", 1, "hv2", "br1"), ours=True)
    assert before.ovs.ports == after.ovs.ports, "it is the same port, so nothing is plugged anew"
    assert not any("in_port=" in one for one in lookups(after))
    differing = before.flows["br2"].whole.items() ^ after.flows["br2"].whole.items()
    assert {describe(Flow(*one)).table_name for one in differing} == {"l2_lookup", "flood"}


def lookups(desired: DesiredState) -> list[str]:
    """Flows of l2_lookup that lead to the port of the guest's TAP."""
    number = next(n for n, key in enumerate(desired.ovs.ports, 0xE000) if key.name == "vnet0")
    (flows,) = [desired.flows[name] for name in desired.flows if name.startswith("br")]
    said = (describe(Flow(key, value)) for key, value in flows.items())
    return [
        one.match_text for one in said if one.table_name == "l2_lookup" and hex(number) in one.actions_text
    ]


def test_flows_of_a_guest_are_known_by_what_they_are_for() -> None:
    there = apply_migrations(Stored(topology(), 1, {}), [Move("hv1", "t", "db", 1, "hv2", "br1")]).topology
    flows = compiled("hv2", Move("hv1", "t", "db", 1, "hv2", "br1"), ours=True).flows
    owners = {beginning(Owner("t", entity)) for entity in (f"interfaces/db:{NIC}", f"links/br2--db:{NIC}")}
    known = sum(value[:6] in owners for table in flows.values() for value in table.values())
    assert count_port_flows(there, "db", flows.values()) == known > 0


def test_another_guest_of_that_name_is_left_alone() -> None:
    assert not any(key.name == "vnet0" for key in compiled("hv2", ours=False).ovs.ports)
