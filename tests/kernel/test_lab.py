"""Hosts of a lab, each with the datapath of the kernel, joined by tunnels."""

from itertools import permutations

from tests.support.api.rest import rest
from tests.support.lab.labs import Lab
from tests.support.paths import TOPOLOGIES
from tests.support.waiting import until
from vswitchctl.lab.lab import API_SOCKET
from vswitchctl.runtime.time_scale import scaled

HOSTS = {"hv1": ("red-1", "10.30.1.11"), "hv2": ("red-2", "10.30.1.12"), "hv3": ("red-3", "10.30.1.13")}


SITE = {
    "name": "site",
    "hosts": {"hv2": {}},
    "tenants": {"red": {}},
    "networks": {"lan": {"tenant": "red"}},
    "nodes": {
        "br-site": {"kind": "bridge", "host": "hv2"},
        "wan": {"kind": "uplink", "interface": "site0", "network": "lan"},
    },
    "links": [{"ends": ["wan", "br-site"]}],
}


def keeps_its_address(lab: Lab) -> None:
    """hv2 does not take the device of its own address, which the host that is asked cannot see."""
    lab.run("hv2", "ip", "link", "add", "site0", "type", "veth", "peer", "name", "site0-far")
    lab.run("hv2", "ip", "address", "add", "198.51.100.9/24", "dev", "site0")
    with rest(lab.machine("hv1").path(API_SOCKET)) as http:
        http.put("/topologies/site", json={"topology": SITE}).raise_for_status()

    def wan() -> tuple[str, str]:
        entities = lab.api("hv2", "/topologies/site")["entities"]
        return next((one["status"], one["reason"]) for one in entities if one["entity"] == "nodes/wan")

    def is_port() -> bool:
        return "master ovs-system" in lab.run("hv2", "ip", "-o", "link", "show", "site0")

    reason = (
        "this host uses interface 'site0' for its own traffic (the interface has the IP address "
        "198.51.100.9/24"
    )
    until(lambda: reason in wan()[1], "hv2 says why")
    assert wan()[0] == "pending" and not is_port()
    lab.run("hv2", "ip", "address", "del", "198.51.100.9/24", "dev", "site0")
    until(lambda: wan() == ("in-sync", "") and is_port(), "it is taken once hv2 does not need it")


def test_three_hosts_exchange_packets_of_full_size_through_their_tunnels() -> None:
    lab = Lab(TOPOLOGIES / "three-hosts.yaml")
    patience = f"{scaled(2):.0f}"
    with lab.running():
        assert {host["datapath"] for host in lab.api("hv1", "/hosts")} == {"system"}
        for (host, (namespace, _)), (_, (_, address)) in permutations(HOSTS.items(), 2):
            ping = (
                "ip",
                "netns",
                "exec",
                namespace,
                "ping",
                "-c",
                "1",
                "-W",
                patience,
                "-M",
                "do",
                "-s",
                "1400",
            )
            until(
                lambda host=host, ping=(*ping, address): lab.succeeds(host, *ping), f"{namespace} {address}"
            )  # type: ignore[misc]
        keeps_its_address(lab)
