"""The key `addresses` gives joined NICs their addresses by the names of their VMs."""

import pytest

from tests.support.simulation.compiled import allocated
from vswitchctl.changes.declared.addresses import renumbered_joined_nics
from vswitchctl.changes.declared.unmatched_names import unmatched_names
from vswitchctl.compiler.compile import compile_topology
from vswitchctl.diagnostics.health.vm_own_address import describe_assignment
from vswitchctl.diagnostics.inventory.address_use import address_views
from vswitchctl.features.libvirt_networks.health_vm_names import judge_names
from vswitchctl.features.nat.views import nat_views
from vswitchctl.intent.joined_nics.allocation import JoinedNicRowBuilder
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic, JoiningNic
from vswitchctl.model.state.resources import Facts
from vswitchctl.pipeline.app import load_apps
from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.load import load_text

SITE = """
name: site
hosts: {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}}
networks:
  web:
    subnets: [10.1.0.0/24, "fd00:1::/64"]
    gateway: 10.1.0.1
    range: 10.1.0.10-10.1.0.13
    libvirt: true
    addresses: ADDRESSES
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge:
    networks: [web]
    outside: wan
    nat: 198.51.100.10
    forwards: [{port: 8080, to: "web/web1:80"}]
    routes: [{to: default, via: 198.51.100.1}]
nodes:
  br1: {kind: bridge, host: hv1}
  br2: {kind: bridge, host: hv2}
  up: {kind: uplink, bridge: br1, interface: eno1, network: wan}
  desk: {kind: namespace, bridge: br1, interfaces: {eth0: {network: web, ip: 10.1.0.9/24, acls: desk}}}
  old:
    {kind: vm, domain: old, bridge: br1, interfaces: {"52:54:00:00:00:99": {network: web, ip: 10.1.0.8/24}}}
links: [{ends: [br1, br2], encryption: none}]
acls: {desk: [{direction: in, action: allow, from: 10.1.0.11}]}
"""
WEB1 = "{web1: 10.1.0.11}"


def text(addresses: str) -> str:
    return SITE.replace("ADDRESSES", addresses)


def site(addresses: str = WEB1) -> Stored:
    return Stored(load_text(text(addresses)).require(), 1, {})


def mac(number: int) -> str:
    return f"52:54:00:00:00:{number:02x}"


def nic(name: str, number: int, uuid: str = "") -> JoiningNic:
    return JoiningNic("site", "web", "", uuid or f"u-{name}", name, mac(number))


def report(stored: Stored, host: str, nics: list[JoiningNic], rows: list[JoinedNic]) -> list[JoinedNic]:
    """Return the rows of all hosts after one of them has reported its NICs."""
    builder = JoinedNicRowBuilder(host, stored, rows, (), nics, set())
    return [*(row for row in rows if row.host != host), *map(builder.row, sorted(nics))]


def ipv4(rows: list[JoinedNic]) -> dict[int, str]:
    return {int(row.mac[-2:], 16): row.ip.partition("/")[0] for row in rows}


@pytest.mark.parametrize(
    ("addresses", "words"),
    [
        ("{a: 10.2.0.5}", "outside the subnets"),
        ("{a: 10.1.0.1}", "used by the gateway"),
        ("{a: 10.1.0.255}", "broadcast address"),
        ("{a: 10.1.0.9}", "used by endpoint 'desk:eth0'"),
        ("{a: 10.1.0.5, b: 10.1.0.5/24}", "used by VM 'a'"),
        ('{a: "fd00:1::5", b: "FD00:1:0::5"}', "used by VM 'a'"),
        ("{a: [10.1.0.5, 10.1.0.6]}", "only one address in subnet"),
        ("{a: 10.1.0.5/16}", "write 10.1.0.5"),
        ("{a: []}", "has no address"),
        ("{a: }", "has no address"),
        ("{a: auto}", "leave it out"),
        ("{old: 10.1.0.5}", "the file declares its NIC"),
        ("{web/a: 10.1.0.5}", "not a valid name"),
    ],
)
def test_a_bad_entry_is_refused(addresses: str, words: str) -> None:
    (error,) = load_text(text(addresses)).errors
    assert words in str(error)


def test_no_other_vm_gets_the_address_even_if_none_is_left() -> None:
    stored = site("{web1: 10.1.0.12}")
    others = [nic(f"vm{number}", number) for number in range(1, 4)]
    rows = report(stored, "hv1", others, [])
    assert sorted(ipv4(rows).values()) == ["", "10.1.0.10", "10.1.0.13"]
    assert ipv4(report(stored, "hv2", [nic("web1", 9)], rows))[9] == "10.1.0.12"


def test_each_subnet_is_assigned_or_automatic() -> None:
    stored = site('{a: 10.1.0.200, b: "fd00:1::b"}')
    first, second = report(stored, "hv1", [nic("a", 1), nic("b", 2)], [])
    assert first.ip == "10.1.0.200/24 fd00:1::5054:ff:fe00:1/64"
    assert second.ip.startswith("10.1.0.1")
    assert second.ip.endswith(" fd00:1::b/64")


def test_an_address_in_a_second_subnet_is_the_one_that_dhcp_offers() -> None:
    topology = load_text(text("{a: 10.7.0.5}").replace('"fd00:1::/64"', "10.7.0.0/24")).require()
    (row,) = report(Stored(topology, 1, {}), "hv1", [nic("a", 1)], [])
    assert row.ip.startswith("10.7.0.5/24 10.1.0.")


def test_the_nic_that_joined_first_has_the_address_unless_the_entry_names_another() -> None:
    rows = report(site(), "hv1", [nic("web1", 5)], [])
    nics = [nic("web1", 5), nic("web1", 1)]
    rows = report(site(), "hv1", nics, rows)
    assert [number for number, address in ipv4(rows).items() if address == "10.1.0.11"] == [5]
    migrated = [row for row in report(site(), "hv2", nics, rows) if row.host == "hv2"]
    assert ipv4(migrated) == ipv4(rows)

    both = site(f'{{web1: 10.1.0.11, "web1:{mac(5)}": 10.1.0.50}}')
    changed = report(both, "hv1", nics, rows)
    assert ipv4(changed) == {5: "10.1.0.50", 1: "10.1.0.11"}
    assert set(renumbered_joined_nics(with_joined_nics(site(), tuple(rows)), both.topology)) == set(changed)


def test_a_namesake_has_an_automatic_address_until_it_holds_the_name() -> None:
    namesake = [nic("web1", 2, uuid="u-copy")]
    rows = report(site(), "hv2", namesake, report(site(), "hv1", [nic("web1", 1)], []))
    assert ipv4(rows)[1] == "10.1.0.11" != ipv4(rows)[2]
    (fault,) = judge_names(with_joined_nics(site(), tuple(rows)), "hv2")
    assert "2 domains have the name web/web1" in fault.reason
    assert ipv4(report(site(), "hv2", namesake, report(site(), "hv1", [], rows))) == {2: "10.1.0.11"}


def test_the_row_of_a_silent_host_does_not_keep_the_address_from_its_vm() -> None:
    (stale,) = report(site("{other: 10.1.0.11}"), "hv2", [nic("other", 2)], [])
    stored = with_joined_nics(site(), tuple(report(site(), "hv1", [nic("web1", 1)], [stale])))
    assert stored.topology.endpoints()[f"web1:{mac(1)}"].ip[0] == "10.1.0.11/24"
    lost, kept = stale.ip.split()
    assert stored.topology.endpoints()[f"other:{mac(2)}"].ip == (kept,)

    stored = with_joined_nics(site(), (stale._replace(ip=lost),))
    assert "is assigned to VM 'web1'" in str(stored.refused_nics["nodes/other"])


def test_the_target_of_a_forward_can_lack_its_ipv4_address_for_a_moment() -> None:
    rows = report(site(), "hv1", [nic("web1", 1)], [])
    stored = with_joined_nics(allocated(site("{other: 10.1.0.11}").topology), tuple(rows))
    assert not compile_topology(stored, Facts(host="hv1"), load_apps()).faults
    assert [view.state for view in nat_views(stored) if view.kind == "forward"] == ["waiting"]


def test_a_swap_unplugs_no_nic_before_the_rows_follow() -> None:
    nics = [nic("web1", 1), nic("other", 2)]
    rows = report(site("{web1: 10.1.0.11, other: 10.1.0.12}"), "hv1", nics, [])
    swapped = site("{web1: 10.1.0.12, other: 10.1.0.11}")
    early = with_joined_nics(swapped, tuple(rows)).topology.endpoints()
    for row in report(swapped, "hv1", nics, rows):
        assert set(early[f"{row.name}:{row.mac}"].ip) == set(row.ip.split())


def test_the_address_of_an_absent_vm_is_listed_and_its_name_is_noted() -> None:
    stored = site("{web1: 10.1.0.11, db1: 10.1.0.12}")
    listed = {view.address: view.holder for view in address_views(stored, (), ()) if view.kind == "reserved"}
    assert listed == {"10.1.0.11": "web/web1", "10.1.0.12": "web/db1"}
    assert {name.name for name in unmatched_names(stored)} == {"web/web1", "web/db1"}
    (forward,) = (view for view in nat_views(stored) if view.kind == "forward")
    assert (forward.inside, forward.state) == ("10.1.0.11:80", "waiting")


def test_a_forward_to_the_address_is_told_the_name() -> None:
    (error,) = load_text(text(WEB1).replace("web/web1:80", "10.1.0.11:80")).errors
    assert error.remedy == "write the name of the endpoint: 'web/web1'"


@pytest.mark.parametrize(
    ("kind", "assertion"),
    [
        ("always", '{from: {interface: web/web1}, to: {interface: "desk:eth0"}, protocol: icmp}'),
        ("never", '{from: {interface: web/db1}, to: {interface: "desk:eth0"}}'),
        ("never", "{from: outside, to: 10.1.0.12}"),
    ],
)
def test_an_assertion_holds_because_of_the_address_before_the_vm_exists(kind: str, assertion: str) -> None:
    def decide(addresses: str) -> str:
        topology = load_text(f"{text(addresses)}expect: {{{kind}: [{assertion}]}}\n").require()
        (outcome,) = decide_assertions(topology).values()
        return outcome.status

    assert (decide(WEB1), decide("{}")) == ("holds", "broken")


def test_an_absent_vm_can_be_a_next_hop() -> None:
    route = "routes: [{to: 10.9.0.0/24, via: 10.1.0.11}, "
    assert "cannot locate next hop" in str(load_text(text("{}").replace("routes: [", route)).errors[0])
    document = load_text(text(WEB1).replace("routes: [", route))
    assert any("port security drops the replies" in warning.message for warning in document.warnings)
    assert not compile_topology(allocated(document.require()), Facts(host="hv1"), load_apps()).faults


def test_the_remedy_for_an_own_address_keeps_the_other_addresses_and_takes_none_away() -> None:
    stored = site('{web1: [10.1.0.11, "fd00:1::11"], db1: 10.1.0.12}')
    rows = report(stored, "hv1", [nic("web1", 1), nic("web1", 2)], [])
    topology = with_joined_nics(stored, tuple(rows)).topology
    assert describe_assignment(topology, f"web1:{mac(1)}", "10.1.0.77") == (
        "To let the VM keep 10.1.0.77, write 'web1: [\"fd00:1::11\", 10.1.0.77]' under 'addresses' in "
        "network web, or run: vswitchctl vm address site web/web1 fd00:1::11 10.1.0.77"
    )
    assert f"web/web1:{mac(2)} 10.1.0.77" in describe_assignment(topology, f"web1:{mac(2)}", "10.1.0.77")
    for unavailable in ("10.1.0.1", "10.1.0.9", "10.1.0.12", "192.168.1.7"):
        assert describe_assignment(topology, f"web1:{mac(1)}", unavailable) == ""
