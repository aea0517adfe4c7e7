"""A network can leave the addresses of its joined VMs to another DHCP server."""

import pytest

from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology.addresses.reservations import JoinedAddresses
from vswitchctl.topology.graph.mtu import describe_mtu_problem
from vswitchctl.topology.load import load_text

SITE = """\
name: site
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, libvirt: true, portgroups: {default: {acls: web}}}
  office:
    subnets: [10.2.0.0/24, "fd00:2::/64"]
    gateway: 10.2.0.1
    libvirt: true
    external_dhcp: true
    addresses: {dc: 10.2.0.5}
routers: {edge: {networks: [web, office], through_host: true, forwards: [{port: 80, to: "office/dc:80"}]}}
nodes: {br0: {kind: bridge}}
acls:
  web: [{direction: in, action: allow, from: {interface: office/dc}}]
"""
MAC = "52:54:00:00:00:01"


def test_a_joined_nic_gets_only_the_addresses_that_the_file_assigns_to_it() -> None:
    pool = JoinedAddresses(load_text(SITE).require(), "office")
    former = ["10.2.0.2/24", "fd00:2::2/64"]
    pool.hold("pc", former)
    assert not pool.keeps("pc", MAC, " ".join(former))
    assert pool.assign("pc", MAC, current=former) == ()
    assert pool.assign("dc", MAC, current=(), assigned=["10.2.0.5"]) == ("10.2.0.5/24",)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("{interface: office/dc}", "{interface: office/pc}", "VM 'office/pc' has no known address"),
        ("{interface: office/dc}", "{portgroup: office/default}", "have no known addresses"),
        ("office/dc:80", "office/pc:80", "VM 'office/pc' has no known address"),
        ("acls:\n", "groups: {some: {members: [office/pc]}}\nacls:\n", "has no known address"),
        ("external_dhcp: true", "external_dhcp: true\n    dhcp: true", "from the other server"),
    ],
)
def test_nothing_may_depend_on_an_address_that_the_file_lacks(old: str, new: str, message: str) -> None:
    (error,) = load_text(SITE.replace(old, new)).errors
    assert message in error.message


@pytest.mark.parametrize(
    ("value", "source", "status"),
    [
        ("true", "10.1.0.0/24", "holds"),
        ("true\n    any_source: true", "10.1.0.0/24", "broken"),
        ("false\n    any_source: true", "10.1.0.0/24", "holds"),
        ("true", "10.2.0.99", "broken"),
    ],
)
def test_assertions_let_such_a_vm_use_the_free_addresses(value: str, source: str, status: str) -> None:
    text = SITE.replace("external_dhcp: true", f"external_dhcp: {value}")
    text = text.replace("{interface: office/dc}", source)
    text += "expect: {never: [{from: {network: office}, to: {network: web}}]}\n"
    (outcome,) = decide_assertions(load_text(text).require()).values()
    assert outcome.status == status


@pytest.mark.parametrize(("xml_mtu", "warns"), [(0, False), (1500, True)])
def test_the_other_server_may_announce_the_mtu_unless_the_nic_sets_one(xml_mtu: int, warns: bool) -> None:
    vm = f'pc: {{kind: vm, domain: pc, bridge: br0, interfaces: {{"{MAC}": {{network: office}}}}}}'
    topology = load_text(SITE.replace("{kind: bridge}", f"{{kind: bridge}}, {vm}")).require()
    assert bool(describe_mtu_problem(topology, f"pc:{MAC}", xml_mtu, {"office": 1450})) is warns


def test_a_forward_to_a_physical_machine_is_not_told_to_reserve_its_address() -> None:
    uplink = "rack: {kind: uplink, bridge: br0, interface: eno2, network: office}"
    text = SITE.replace("{kind: bridge}", f"{{kind: bridge}}, {uplink}").replace(
        "office/dc:80", "10.2.0.200:80"
    )
    (error,) = load_text(text).errors
    assert error.remedy.startswith("NAT cannot lead to a physical machine")
