"""A file is warned about if a VM could join on a host from which it has no path to its peers."""

import pytest

from vswitchctl.topology.load import load_text

WEB = "web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, range: 10.1.0.10-10.1.0.99, mtu: 1450, libvirt: true}"
BRIDGES = "br1: {kind: bridge, host: hv1}, br2: {kind: bridge, host: hv2}"
OVERLAY = "fabric: {kind: overlay, hosts: all, encryption: none}"
VLAN = "rack: {kind: lan, hosts: all, interface: eth1, trunk: {web: 101}}"


def warnings(networks: str, nodes: str, routers: str = "core: {networks: [web]}") -> dict[str, str]:
    document = load_text(f"""
name: site
hosts: {{hv1: {{address: 192.0.2.1}}, hv2: {{address: 192.0.2.2}}}}
networks: {{{networks}}}
nodes: {{{nodes}}}
routers: {{{routers}}}
""")
    document.require()
    return {warning.path: warning.message for warning in document.warnings}


@pytest.mark.parametrize("nodes", [OVERLAY, VLAN, "br1: {kind: bridge, host: hv1}"])
def test_a_network_that_is_connected_wherever_vms_can_join_gets_no_warning(nodes: str) -> None:
    assert warnings(WEB, nodes) == {}


def test_hosts_without_a_path_between_them_are_reported() -> None:
    assert warnings(WEB, BRIDGES) == {
        "networks.web.libvirt": (
            "VMs can join network 'web' on bridges that have no path to bridge 'br1' in that network: br2"
        )
    }
    assert warnings("web: {}", BRIDGES, "") == {}


def test_a_network_that_the_vlan_trunk_lacks_is_reported() -> None:
    assert list(warnings(f"{WEB}, db: {{libvirt: true}}", VLAN)) == ["networks.db.libvirt"]


def test_external_linux_bridges_count_as_connected() -> None:
    external = "kind: linux-bridge, network: web, external: true"
    nodes = f"{BRIDGES}, lan1: {{{external}, host: hv1, bridge: br1}}"
    assert "networks.web.libvirt" in warnings(WEB, nodes)
    assert warnings(WEB, f"{nodes}, lan2: {{{external}, host: hv2, bridge: br2}}") == {}


def test_a_routed_network_that_one_host_cannot_reach_is_reported() -> None:
    networks = f"{WEB}, db: {{subnets: 10.2.0.0/24, gateway: 10.2.0.1, mtu: 1450}}"
    server = "db1: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: db, ip: auto}}}"
    router = "core: {networks: [web, db]}"
    assert warnings(networks, f"{OVERLAY}, {server}", router) == {}
    (path,) = warnings(networks, f"{BRIDGES}, {server.replace('br-hv1', 'br1')}", router).keys() - {
        "networks.web.libvirt"
    }
    assert path.startswith("routers.core.networks")


def test_a_host_without_a_path_to_the_exit_of_a_router_is_reported() -> None:
    router = "edge: {networks: [web], through_host: hv1}"
    assert warnings(WEB, OVERLAY, router) == {}
    (path,) = warnings(WEB, BRIDGES, router).keys() - {"networks.web.libvirt"}
    assert path.startswith("routers.edge")


def test_an_outside_network_that_vms_join_needs_an_uplink_on_each_host() -> None:
    wan = "wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2, range: 198.51.100.50, libvirt: true}"
    nodes = f"{OVERLAY}, up: {{kind: uplink, bridge: br-hv1, interface: eth1, network: wan}}"
    router = "edge: {networks: [web], outside: wan, nat: 198.51.100.2,"
    router += " routes: {to: default, via: 198.51.100.1}}"
    found = warnings(f"{WEB}, {wan}", nodes, router)
    assert found["networks.wan.libvirt"].endswith("without an uplink to it: hv2")
