"""Plans, assertions and checks know that the host is the gateway of an adopted libvirt network."""

import re
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.samples.adoption import DEFAULT, adopt_network, completed
from tests.support.samples.changed_shop import stored
from vswitchctl.changes.assertions import assertion_issues
from vswitchctl.changes.declared.view import declared_plan
from vswitchctl.changes.feature_hooks import HostChange
from vswitchctl.changes.prepare import prepare
from vswitchctl.changes.requests import DocumentRequest
from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.nat_paths import find_nat_paths
from vswitchctl.errors import InvalidTopology
from vswitchctl.features.acl.compile_rules import AclSets
from vswitchctl.features.acl.hidden_rules import hidden_rules
from vswitchctl.features.adoption.health import check_adopted
from vswitchctl.features.adoption.static_hosts import StaticHosts
from vswitchctl.features.dhcp.stale_settings import stale_settings
from vswitchctl.intent.topologies.prepared import Basis
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.reachability.check import stored_assertion_views
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.queries.traffic_classes import Addressing, list_traffic_classes, with_other_ways

PLAIN = adopt_network().text
FORWARDING = PLAIN.replace("  edge:\n", "  edge:\n    forwards: {port: 8080, to: 'default/web:80'}\n")


def with_web(text, forward="nat", ip="192.168.122.10/24", network=DEFAULT):
    nic = JoinedNic("", "default", "default", "", "uuid", "web", "52:54:00:00:00:01", "", ip, 1, 1, 1)
    return with_joined_nics(completed(text, replace(network, forward=forward)), (nic,))


@pytest.mark.parametrize("ip", ["192.168.122.10/24", ""])
def test_the_gateway_outlasts_the_last_forward(ip):
    change = HostChange(with_web(FORWARDING, ip=ip), with_web(PLAIN, ip=ip), loop=None)
    assert not list(stale_settings(change))


def test_an_isolated_network_loses_its_way_out_with_the_router():
    without_router = PLAIN.replace("routers:\n  edge:\n    networks: [default]\n    through_host: true\n", "")
    change = HostChange(with_web(PLAIN, forward=""), with_web(without_router, forward=""), loop=None)
    assert {loss.addresses for loss in stale_settings(change)} == {("192.168.122.1",)}


def test_a_forward_to_an_address_is_told_to_name_the_vm():
    with pytest.raises(InvalidTopology) as refusal:
        with_web(FORWARDING.replace("default/web:80", "192.168.122.10:80"))
    (finding,) = refusal.value.findings
    assert "must be an endpoint name" in finding.message


def test_a_forward_has_replies():
    paths = find_nat_paths(Expectations(with_web(FORWARDING).topology))
    assert [(path.service, path.has_reply) for path in paths] == [("tcp 8080", True), ("", True)]


@pytest.mark.parametrize(
    ("text", "forward", "status"),
    [
        (PLAIN, "route", "holds"),
        (PLAIN, "open", "holds"),
        (PLAIN.replace("in, action: allow", "in, action: allow, protocol: udp"), "route", "broken"),
        (PLAIN, "nat", "broken"),
        (PLAIN, "", "broken"),
    ],
    ids=["routed", "open", "filtered", "nat", "isolated"],
)
def test_the_outside_reaches_only_a_routed_network(text, forward, status):
    always = "expect: {always: [{from: outside, to: {network: default}, protocol: tcp, ports: 80}]}"
    stored = with_web(text + always, forward)
    assert [view.status for view in stored_assertion_views(stored)] == [status]
    issues = assertion_issues(stored.declared, {}, stored, bool, is_valid=True, adopted=stored.adopted)
    assert bool(list(issues)) == (status == "broken")


@pytest.mark.parametrize("forward", ["nat", "route"])
def test_the_vms_reach_the_outside_through_the_host(forward):
    always = "expect: {always: [{from: {network: default}, to: outside, protocol: tcp, ports: 80}]}"
    assert [view.status for view in stored_assertion_views(with_web(PLAIN + always, forward))] == ["holds"]


def test_a_forward_to_a_vm_without_a_known_address_is_reported():
    assert not list(check_adopted(SimpleNamespace(topologies=[with_web(FORWARDING)])))
    (fault,) = check_adopted(SimpleNamespace(topologies=[with_web(FORWARDING, ip="")]))
    assert "vswitchctl vm address default default/web ADDRESS" in fault.remedy


@pytest.mark.parametrize("forward", ["nat", "route"])
def test_a_forward_changes_no_other_traffic(forward):
    plan = declared_plan(with_web(FORWARDING, forward), with_web(PLAIN, forward))
    assert [(change.gained, change.traffic) for change in plan.traffic] == [(False, "tcp 8080")]


def test_a_stopped_network_causes_no_advice_about_its_vms():
    stored = with_web(FORWARDING, ip="", network=replace(DEFAULT, active=False, bridge=""))
    assert not [
        fault for fault in check_adopted(SimpleNamespace(topologies=[stored])) if "lease" in fault.reason
    ]


@pytest.mark.parametrize(("direction", "side", "pair"), [("in", "from", (1, 0)), ("out", "to", (0, 1))])
def test_a_denial_covers_the_other_addresses_of_a_vm(direction, side, pair):
    rule = f"- {{direction: {direction}, action: deny, protocol: tcp, {side}: {{interface: default/db}}}}\n"
    text = re.sub(r"(?m)^( *)(?=- \{direction: in)", rf"\1{rule}\1", PLAIN, count=1)
    nics = [
        JoinedNic(
            "",
            "default",
            "default",
            "",
            name,
            name,
            f"52:54:00:00:00:0{n}",
            "",
            f"192.168.122.1{n}/24",
            n,
            n,
            n,
        )
        for n, name in enumerate(("web", "db"), 1)
    ]
    topology = with_joined_nics(completed(text), tuple(nics)).topology
    (acl_set,) = AclSets()(topology, {("vms",): 1})
    assert 0x525400000002 in {term.value for term in acl_set.rules[0].peers if term.family == 0}
    expected = Expectations(topology, with_other_ways(list_traffic_classes(topology), topology))
    ends = list(expected.endpoints)
    verdicts = zip(expected.traffic, expected.verdicts(*(ends[index] for index in pair)), strict=True)
    tcp = {kind.way: verdict.reaches for kind, verdict in verdicts if (kind.version, kind.protocol) == (4, 6)}
    assert not tcp[Addressing.OTHER_ADDRESS] and not tcp[Addressing.DIRECT]


def with_address(address):
    return PLAIN.replace("    portgroups:", f"    addresses: {{db: {address}}}\n    portgroups:")


@pytest.mark.parametrize(
    ("address", "words"),
    [
        ("192.168.122.10", "to VM 'web'"),
        ("192.168.122.1", "of the host"),
        ("10.0.0.1", "not in libvirt's"),
        ("192.168.122.0", "first or last"),
        ("192.168.122.255", "first or last"),
    ],
)
def test_a_fixed_address_must_be_free_in_libvirts_subnet(address, words):
    nics = {"default": with_web(PLAIN).joined_nics}
    basis = Basis(stored(PLAIN), joined_nics=nics, libvirt_networks=(DEFAULT,))

    def change(text):
        prepare(DocumentRequest(TopologyDocument(topology=stored(text).topology)), basis)

    change(with_address("192.168.122.77"))
    with pytest.raises(InvalidTopology, match=words):
        change(with_address(address))


def test_a_vm_whose_address_the_file_gives_away_keeps_its_rules():
    assert not with_web(with_address("192.168.122.10")).refused_nics
    assert not with_web(with_declared("db", "52:54:00:00:00:02", "192.168.122.10/24")).refused_nics


def with_declared(name, mac, ip):
    nic = f"'{mac}': {{network: default, ip: [{ip}]}}"
    node = f"  {name}: {{kind: vm, domain: {name}, bridge: ovs-default, interfaces: {{{nic}}}}}\n"
    return PLAIN.replace("\nnodes:\n", f"\nnodes:\n{node}")


@pytest.mark.parametrize(
    ("ip", "reserved"), [("192.168.122.10/24", ["192.168.122.10"]), ("192.168.122.11/24", []), ("", [])]
)
def test_libvirt_reserves_the_lease_that_a_declared_nic_has_as_its_address(ip, reserved):
    intent = {"default": with_web(with_declared("web", "52:54:00:00:00:01", ip))}
    inputs = SimpleNamespace(intent=intent, domains=ObservedDomains(networks=(DEFAULT,)))
    addresses = [fixed for one in StaticHosts(list).desired(inputs).values() for fixed in one.value.addresses]
    assert [fixed.ip for fixed in addresses if fixed.is_needed] == reserved


@pytest.mark.parametrize(
    ("peer", "is_hidden"), [("192.168.122.1/32", False), ("any", False), ("outside", True)]
)
def test_the_outside_hides_no_rule_for_libvirts_subnet(peer, is_hidden):
    rules = f"out, action: allow, to: outside}}\n{{indent}}- {{direction: out, action: allow, to: {peer}}}"
    indent = re.search(r"(?m)^ *(?=- \{direction: out)", PLAIN)[0]
    text = PLAIN.replace("out, action: allow}", rules.replace("{indent}", indent)).replace(", to: any", "")
    assert bool(list(hidden_rules(stored(text).topology, [("vms",)]))) == is_hidden


@pytest.mark.parametrize(
    "ends", ["from: outside, to: {network: default}", "from: {network: default}, to: outside"]
)
def test_never_gives_a_plausible_packet_and_says_why_libvirts_firewall_does_not_count(ends):
    text = PLAIN.replace("in, action: allow", "in, action: allow, protocol: tcp")
    stored = with_web(f"{text}expect: {{never: [{{{ends}, protocol: tcp, ports: 22}}]}}")
    (issue,) = assertion_issues(stored.declared, {}, stored, bool, is_valid=True, adopted=stored.adopted)
    assert "203.0.113.5" in issue.message and "libvirt's firewall" in issue.message
    assert "reserved" not in issue.remedy


def test_a_plan_names_the_host_as_the_other_side():
    narrowed = PLAIN.replace("out, action: allow}", "out, action: allow, to: outside}")
    plan = declared_plan(with_web(PLAIN), with_web(narrowed))
    assert "the host's side of network default" in {change.to for change in plan.traffic}


@pytest.mark.parametrize(
    ("rule", "cause"),
    [
        ("in, action: deny, from: {interface: default/db}", "can forge its addresses"),
        ("out, action: deny, to: {interface: default/web}", "can send the packet to another address"),
    ],
)
def test_never_says_how_a_packet_passes_a_rule_that_denies_a_vm(rule, cause):
    indent = re.search(r"(?m)^ *(?=- \{direction: in)", PLAIN)[0]
    text = PLAIN.replace("- {direction: in", f"- {{direction: {rule}}}\n{indent}- {{direction: in", 1)
    ends = "from: {interface: default/db}, to: {interface: default/web}"
    stored = with_web(f"{text}expect: {{never: [{{{ends}, protocol: tcp, ports: 80}}]}}")
    (issue,) = assertion_issues(stored.declared, {}, stored, bool, is_valid=True, adopted=stored.adopted)
    assert "rule 1 of ACL 'vms'" in issue.message and cause in issue.message


def test_a_declared_nic_cannot_take_the_lease_of_another_vm():
    basis = Basis(
        stored(PLAIN), joined_nics={"default": with_web(PLAIN).joined_nics}, libvirt_networks=(DEFAULT,)
    )

    def declare(name, mac):
        topology = stored(with_declared(name, mac, "192.168.122.10/24")).topology
        prepare(DocumentRequest(TopologyDocument(topology=topology)), basis)

    declare("web", "52:54:00:00:00:01")
    with pytest.raises(InvalidTopology, match="to VM 'web'"):
        declare("db", "52:54:00:00:00:02")
