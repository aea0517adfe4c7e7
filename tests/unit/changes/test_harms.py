"""A plan and a write agree on the harm that needs consent, also if only another host can see it."""

from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest

from tests.support.api.planning_cluster import PlanningHost, planning_cluster
from tests.support.samples.changed_shop import stored
from tests.support.samples.prepared import basis_of, prepared
from vswitchctl.api.harms import ask_other_hosts
from vswitchctl.changes.harms.guard import HarmGuard
from vswitchctl.changes.requests import AddressRequest, ChangeRequest, DocumentRequest
from vswitchctl.errors import ConsentRequired, Outdated
from vswitchctl.model.consent import Consent, exact_values
from vswitchctl.model.state.domains import Domain, DomainInterface, ObservedDomains
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.views.plan import PlanView
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.address_change import AddressChoice
from vswitchctl.topology.joined_nics import with_joined_nics

MAC = "52:54:00:00:00:01"
NIC = JoinedNic("hv2", "site", "web", "", "uuid-1", "vm1", MAC, "", "10.1.0.50/24", 40000, 9, 1)
SITE = """\
name: site
hosts:
  hv1: {underlay: eth0, address: 192.0.2.1/24}
  hv2: {underlay: eth0, address: 192.0.2.2/24}
networks:
  web: {subnets: 10.1.0.0/24, libvirt: true, dhcp: true, portgroups: {default: {acls: web}}}
acls:
  web: [{direction: in, action: allow, protocol: tcp, ports: 80}]
links: [{ends: [br1, mesh]}, {ends: [br2, mesh]}]
nodes:
  br1: {kind: bridge, host: hv1}
  br2: {kind: bridge, host: hv2}
  mesh: {kind: overlay, encryption: none}
"""
TAKEN = SITE.replace("libvirt: true", "libvirt: true, addresses: {later: 10.1.0.50}")
NAMESPACE = "  ns: {kind: namespace, bridge: br1, interfaces: {eth0: {network: web, ip: 10.1.0.50/24}}}\n"
DECLARED = f"""\
  vm1: {{kind: vm, domain: vm1, bridge: br2, interfaces: {{"{MAC}": {{network: web, ip: auto}}}}}}
"""
SMALLER_UNDERLAY = SITE.replace("underlay: eth0,", "underlay: eth0, mtu: 1400,")


def request(text: str, **options) -> DocumentRequest:
    return DocumentRequest(TopologyDocument(topology=stored(text).topology), **options)


def cluster(*, is_running: bool = True) -> dict[str, PlanningHost]:
    """Return two hosts. The second has a VM that has joined by name."""
    hosts = planning_cluster(with_joined_nics(prepared(request(SITE)), (NIC,)))
    nic = DomainInterface(MAC, "network", device="vnet0" if is_running else "", source="web")
    domain = Domain("qemu:///system", "vm1", "uuid-1", "", active=is_running, interfaces=(nic,))
    hosts["hv2"].loop.domains = SimpleNamespace(read=lambda: ObservedDomains((domain,)), uris=())
    return hosts


def plan(host: PlanningHost, text: str) -> PlanView:
    body = request(text).document.model_dump_json().encode()
    headers = {"content-type": "application/json"}
    response = host.receive(PeerRequest("/api/v1/topologies:plan", (), "POST", headers, body))
    assert response.is_success, response.text
    return PlanView.model_validate_json(response.content)


def guard(host: PlanningHost, asked: ChangeRequest, *accept: str) -> HarmGuard:
    return HarmGuard(host.planner, asked, Consent(accept), partial(ask_other_hosts, host))


def refused(host: PlanningHost, asked: ChangeRequest, *accept: str) -> list[str]:
    try:
        guard(host, asked, *accept).check(None)
    except ConsentRequired as error:
        return [harm.code for harm in error.harms]
    return []


@pytest.mark.parametrize("receiver", ["hv1", "hv2"])
@pytest.mark.parametrize(
    ("text", "codes"),
    [
        pytest.param(TAKEN, ["vm-renumbered"], id="address for another VM"),
        pytest.param(SITE + NAMESPACE, ["vm-renumbered"], id="address for a namespace"),
        pytest.param(SITE + DECLARED, ["acls-dropped"], id="declared without ACLs"),
        pytest.param(SITE.replace(" web: {", " shop: {"), ["vm-disconnected"], id="renamed network"),
        pytest.param(SITE.replace("true, d", "shop, d"), ["vm-disconnected"], id="renamed in libvirt"),
        pytest.param(SMALLER_UNDERLAY, ["vm-mtu-changes"], id="smaller underlay"),
        pytest.param(SITE, [], id="unchanged"),
        pytest.param(TAKEN.replace("later: 10.1.0.50", "vm1: 10.1.0.60"), [], id="its own address"),
        pytest.param(SITE.replace("10.1.0.", "10.7.0."), [], id="new subnet"),
        pytest.param(SITE + DECLARED.replace("auto", "auto, acls: web"), [], id="declared with ACLs"),
        pytest.param(SITE.replace("{acls: web}", "{}"), [], id="port group without ACLs"),
        pytest.param(SITE.replace("libvirt: true", "libvirt: true, mtu: 1300"), [], id="its own MTU"),
    ],
)
def test_a_write_needs_exactly_the_consent_that_its_plan_names(text: str, codes: list, receiver: str) -> None:
    host = cluster()[receiver]
    warnings = plan(host, text).warning_details
    assert [warning.code for warning in warnings if warning.consent] == codes
    assert refused(host, request(text)) == codes
    assert refused(host, request(text), "lan-cut-off") == codes
    assert refused(host, request(text), *exact_values(warnings)) == []
    assert refused(host, request(text), *codes) == []


def test_a_stopped_vm_may_lose_its_address() -> None:
    assert refused(cluster(is_running=False)["hv1"], request(TAKEN)) == []


def test_a_vm_counts_as_running_if_its_host_is_too_old_to_tell() -> None:
    hosts = cluster(is_running=False)
    hosts["hv2"].version = "0.14.0"
    assert refused(hosts["hv1"], request(TAKEN)) == ["vm-renumbered"]
    values = exact_values(plan(hosts["hv1"], TAKEN).warning_details)
    assert refused(hosts["hv1"], request(TAKEN), *values) == []


def test_a_write_of_one_address_is_covered() -> None:
    asked = AddressRequest("site", AddressChoice("web", "later", ("10.1.0.50",)))
    assert refused(cluster()["hv1"], asked) == ["vm-renumbered"]


def test_an_ordinary_write_asks_no_other_host() -> None:
    hosts = cluster()
    assert refused(hosts["hv1"], request(SITE + NAMESPACE.replace(".50", ".51"))) == []
    assert hosts["hv2"].received == []


def test_a_rollback_needs_no_consent() -> None:
    asked = request(TAKEN, older_versions=lambda: [stored(TAKEN).topology])
    assert refused(cluster()["hv1"], asked) == []


def test_an_outdated_write_is_told_so_first() -> None:
    with pytest.raises(Outdated):
        guard(cluster()["hv1"], request(TAKEN)).check(expected_generation=7)


def test_the_transaction_looks_again_if_another_write_has_come_first() -> None:
    host, other = cluster().values()
    filtered = host.intent["site"]
    unfiltered = SITE.replace("{acls: web}", "{}")
    host.intent["site"] = other.intent["site"] = with_joined_nics(prepared(request(unfiltered)), (NIC,))
    write = guard(host, request(unfiltered + DECLARED))
    write.check(None)
    basis = basis_of("site", replace(filtered, generation=2))
    with pytest.raises(ConsentRequired, match="acls-dropped"):
        write.check_prepared(basis, host.planner.prepare(write.request, basis))
