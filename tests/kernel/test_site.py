"""Hosts of a lab on a physical LAN, on the datapath of the kernel. Importing one that is there already."""

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.lab.labs import Lab
from tests.support.lab.site import Site
from tests.support.paths import TOPOLOGIES
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

PAIRS = {
    "hv1": ("web-1", ("10.1.0.13", "10.2.0.12", "fd00:2::13")),
    "hv2": ("db-2", ("10.1.0.11", "10.2.0.13", "fd00:1::13")),
    "hv3": ("db-3", ("10.1.0.13", "10.1.0.11", "fd00:1::11")),
}
"""Host -> a machine there, and addresses on its own network and the other one."""


def test_three_hosts_on_a_lan_route_and_outlive_a_power_cut() -> None:
    lab = Lab(TOPOLOGIES / "site.yaml")
    site = Site(lab)
    patience = f"{scaled(2):.0f}"
    with lab.running():
        assert {host["datapath"] for host in lab.api("hv1", "/hosts")} == {"system"}

        def pings(host: str, node: str, address: str) -> bool:
            return lab.succeeds(host, "ip", "netns", "exec", node, "ping", "-c1", "-W", patience, address)

        for host, (node, addresses) in PAIRS.items():
            for address in addresses:
                until(lambda host=host, node=node, address=address: pings(host, node, address), address)  # type: ignore[misc]
        assert not pings("hv1", "lab-1", "10.1.0.1"), "another tenant with the same addresses"
        site.run("ip", "link", "add", "link", "switch0", "name", "web", "type", "vlan", "id", "101")
        site.run("ip", "address", "add", "10.1.0.254/24", "dev", "web")
        site.run("ip", "link", "set", "web", "up")
        for host in ("hv1", "hv2"):
            until(
                lambda: "1 received" in site.run("ping", "-c1", "-W1", "10.1.0.1", check=False), "a gateway"
            )
            lab.ok("fail", "host", host)
        until(lambda: "1 received" in site.run("ping", "-c1", "-W1", "10.1.0.1", check=False), "the last one")


def test_vlans_of_a_host_are_imported_as_a_physical_lan(stack: Stack) -> None:
    run("ip", "link", "add", "lan0", "type", "bridge")
    run("ip", "link", "add", "eno1", "type", "veth", "peer", "name", "rack1")
    run("ip", "link", "add", "link", "eno1", "name", "eno1.101", "type", "vlan", "id", "101")
    run("ip", "link", "set", "eno1.101", "master", "lan0")
    try:
        until(lambda: "lan0:" in stack.cli("import", "libvirt"), "the bridge was seen")
        assert "interface: eno1" in (text := stack.cli("import", "libvirt")) and "trunk: {lan0: 101}" in text
    finally:
        for device in ("eno1", "lan0"):
            run("ip", "link", "del", device)
