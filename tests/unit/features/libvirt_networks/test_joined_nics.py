"""Members of networks as nodes of their topology, and which NICs of a host are members."""

from types import SimpleNamespace
from typing import Any

from vswitchctl.errors import ApplyError
from vswitchctl.features.libvirt_networks.definitions import NetworkDefinitions
from vswitchctl.features.libvirt_networks.network_state import (
    find_obsolete_networks,
    joining_nics,
)
from vswitchctl.model.state.domains import Domain, DomainInterface, LibvirtNetwork, ObservedDomains
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic, is_ours, network_uuid, node_name
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.host_setting import Problem
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.desired_libvirt_networks import list_desired_libvirt_networks

MAC, URI, WEB = "52:54:00:00:00:01", "qemu:///system", Owner("site", "networks/web")
SITE = """
name: site
hosts: {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}}
tenants: {shop: {}, other: {}}
networks:
  web:
   {tenant: shop, subnets: [10.1.0.0/24], libvirt: true, portgroups: {default: {acls: web}, fw: {trunk: all}}}
  dmz: {tenant: shop, vlan: 102, libvirt: shop-dmz}
  apart: {tenant: other}
nodes:
  first: {kind: bridge, host: hv1}
  br1: {kind: bridge, host: hv1}
  br2: {kind: bridge, host: hv2}
  taken: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
  far: {kind: namespace, tenant: other, interfaces: {eth0: {network: apart, mac: "52:54:00:00:00:09"}}}
links:
  - {ends: [br1, br2], encryption: none}
  - {ends: [first, br1]}
  - {ends: ["taken:eth0", br1]}
  - {ends: ["far:eth0", br1]}
acls: {web: [{direction: out, action: allow}]}
"""


def site() -> Stored:
    document = load_text(SITE)
    assert document.topology is not None, document.findings
    return Stored(document.topology, 1, {"web": 1, "dmz": 102, "apart": 2}, document.sources)


def member(**changes: Any) -> JoinedNic:
    values: dict[str, Any] = {
        "host": "hv1",
        "topology": "site",
        "network": "web",
        "portgroup": "",
        "domain": "u-1",
        "name": "vm1",
        "mac": MAC,
        "problem": "",
        "ip": "10.1.0.5/24",
        "zone": 65535,
        "meter": 16383,
        "since": 1,
    }
    return JoinedNic(**values | changes)


def refusal(**changes: Any) -> str:
    stored = with_joined_nics(site(), (member(**changes),))
    assert stored.topology.endpoints().keys() == site().topology.endpoints().keys()
    return str(stored.refused_nics["nodes/vm1"]).partition("': ")[2]


def test_a_member_is_a_node_at_the_bridge_that_has_its_network() -> None:
    stored = with_joined_nics(site(), (member(),))
    end = f"vm1:{MAC}"
    interface = stored.topology.endpoints()[end]
    assert (interface.ip, interface.acls) == (("10.1.0.5/24",), ("web",))
    assert stored.topology.links[-1].ends == (end, "br1")
    assert (stored.zones[end], stored.topology.nodes["vm1"].host) == (65535, "hv1")
    assert stored.source(f"interfaces/{end}") == stored.source("networks/web/default") == "topology:7"
    assert stored.declared == site().topology


def test_one_of_another_host_and_a_name_that_is_taken() -> None:
    stored = with_joined_nics(site(), (member(host="hv2", name="taken"),))
    assert stored.topology.links[-1].ends == (f"taken-shop:{MAC}", "br2")


def test_a_trunk_has_the_vlans_of_its_tenant() -> None:
    ends = with_joined_nics(site(), (member(portgroup="fw"),)).topology.endpoints()
    assert ends[f"vm1:{MAC}.102"].network == "dmz"


def test_what_is_refused() -> None:
    assert (
        refusal(mac="52:54:00:00:00:09")
        == "another tenant already uses the NIC's MAC address; give the NIC another MAC address"
    )
    assert refusal(portgroup="fww") == "the network has no port group 'fww'; did you mean 'fw'?"
    assert refusal(ip="10.1.0.9/24") == (
        "the NIC's IP address 10.1.0.9/24 is already used by another interface, 'taken:eth0'; wait "
        "until vswitchctl assigns a new address to the NIC"
    )
    assert refusal(problem="no address is left") == "no address is left"


def test_a_name_with_a_semicolon_stays_in_the_reason() -> None:
    refused = with_joined_nics(site(), (member(portgroup="a; b"),)).refused_nics["nodes/vm1"]
    assert refused.reason.endswith("the network has no port group 'a; b'")


def test_the_first_of_two_hosts_counts_and_numbers_stay_apart() -> None:
    later, second = (
        member(host="hv2", since=2),
        member(domain="u-2", name="vm2", mac="52:54:00:00:00:02", ip=""),
    )
    stored = with_joined_nics(site(), (later, member(), second))
    assert stored.topology.nodes["vm1"].host == "hv1"
    assert sorted(stored.zones.values()) == [65534, 65535]


def libvirt(*nics: DomainInterface, networks: tuple[LibvirtNetwork, ...] = ()) -> ObservedDomains:
    return ObservedDomains((Domain(URI, "vm 1", "u-1", "running", active=True, interfaces=nics),), networks)


def test_a_nic_joins_by_the_name_that_is_ours() -> None:
    stored = site()
    wanted = list_desired_libvirt_networks("hv1", stored)
    assert {owner.entity: one.name for owner, one in wanted.items()} == {
        "networks/web": "web",
        "networks/dmz": "shop-dmz",
    }
    nic = DomainInterface(MAC, "network", source="web", portgroup="fw")
    (found,) = joining_nics(wanted, libvirt(nic), [stored.topology])
    assert (found.topology, found.network, found.portgroup, found.name) == ("site", "web", "fw", "vm-1")
    theirs = LibvirtNetwork(URI, "web", "0c8c2e6c-6d6b-4f3f-8c1c-b3b3e3b3e3b3", active=True)
    assert not list(joining_nics(wanted, libvirt(nic, networks=(theirs,)), [stored.topology]))

    def refuse(_uri, _network):
        raise ApplyError("no iptables")

    def problems(domains):
        driver = SimpleNamespace(uris=[URI], read=lambda: domains, define_network=refuse)
        setting, values = NetworkDefinitions(driver), {network.uuid: network for network in wanted.values()}
        assert not setting.read(values, None)
        found = setting.apply(values, None)
        return {owner: found[network.uuid] for owner, network in wanted.items()}

    taken = problems(libvirt(networks=(theirs,)))
    assert taken[Owner("site", "networks/dmz")] == Problem("pending", "no iptables")
    assert "did not create" in taken[WEB].reason
    assert problems(libvirt())[WEB].reason == "no iptables"


def test_a_network_in_use_stays() -> None:
    left = LibvirtNetwork(URI, "web", network_uuid("site", "web"), active=True)
    nic = DomainInterface(MAC, "network", source="web")
    assert list(find_obsolete_networks((), libvirt(nic, networks=(left,)))) == [(left, ["vm 1"])]
    assert is_ours(left.uuid)
    assert not is_ours("0c8c2e6c-6d6b-4f3f-8c1c-b3b3e3b3e3b3")
    assert node_name("-käse vm") == "k-se-vm"
