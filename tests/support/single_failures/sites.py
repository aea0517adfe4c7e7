"""A lab for each template of `init`, with a guest on each host and a router outside."""

from ipaddress import ip_network
from pathlib import Path
from typing import Any

import yaml

from tests.support.api.command_line import CommandLine
from tests.support.api.rest import rest
from tests.support.lab.nat_site import SERVER, NatSite
from tests.support.waiting import until_no_problems
from vswitchctl.features.lan.shared_routers import shared_routers
from vswitchctl.lab.lab import API_SOCKET
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.load import load

ROUTER = "198.51.100.1"
NAT_ADDRESS = "198.51.100.10"

_OUTSIDE = f"--outside-address {NAT_ADDRESS}/24 --next-hop {ROUTER}"
_TWO_HOSTS = "--underlay eth1 --hosts hv1=192.0.2.1/24,hv2=192.0.2.2/24"
_TUNNELS = f"{_TWO_HOSTS},hv3=192.0.2.3/24"

OPTIONS = {
    "through_host": "--template nat",
    "nat": f"--template nat --interface eth1 {_OUTSIDE}",
    "trunk": f"--template trunk --hosts hv1,hv2,hv3 --interface eno2 {_OUTSIDE}",
    "overlay": f"--template overlay {_TUNNELS} --interface eno2 {_OUTSIDE}",
    "two-hosts": f"--template overlay {_TWO_HOSTS} --interface eno2 {_OUTSIDE}",
    "wireguard": f"--template overlay {_TUNNELS} --interface eno2 {_OUTSIDE}",
}
"""The options of `init` for each kind of site."""

_ROUTER_SETUP = f"""
ip netns add router
ip link add router type veth peer name eth0 netns router
ip link set router master $1 up
ip -n router link set eth0 up
ip netns exec router ethtool -K eth0 tx off
ip -n router address add {ROUTER}/24 dev eth0
ip -n router address add {SERVER}/32 dev eth0
"""


def guest_of(host: str) -> str:
    return f"guest-{host}"


def _write_template(kind: str, directory: Path) -> dict[str, Any]:
    result = CommandLine(directory / "api.sock", directory).run("init", "site.yaml", *OPTIONS[kind].split())
    assert result.code == 0, result
    document = yaml.safe_load((directory / "site.yaml").read_text())
    assert ("through_host" in document["routers"]["edge"]) == (kind == "through_host")
    if kind == "wireguard":
        document["nodes"]["fabric"]["encryption"] = "wireguard"
    return document


class TemplateSite(NatSite):
    """`gateway` is the preferred gateway host, `other` its first standby host, and `witness` never fails."""

    def __init__(self, kind: str, directory: Path) -> None:
        self.kind = kind
        self.document = _write_template(kind, directory)
        routers = shared_routers(load(directory / "site.yaml").require())
        self.hosts = [candidate.host for candidate in routers[0].order] if routers else ["hv1"]
        self.gateway = self.hosts[0]
        self.other = self.hosts[len(self.hosts) // 2]
        self.witness = self.hosts[-1]
        network = next(iter(self.document["networks"]))
        self.addresses = {host: self._add_guest(guest_of(host), host, network) for host in self.hosts}
        if routers:
            # The other hosts lose this guest whenever the gateway host is cut off, but must take over.
            self._add_guest("loner", self.gateway, "db")
        super().__init__(directory, yaml.safe_dump(self.document), self.hosts if routers else ())

    def up(self, *options: str) -> None:
        super().up("--libvirt", *options)

    def _add_guest(self, name: str, host: str, network: str) -> str:
        nodes = self.document["nodes"]
        (subnet,) = self.document["networks"][network]["subnets"]
        address = str(ip_network(subnet)[10 + int(host[-1])])
        bridge = nodes["host"]["bridge"] if "host" in nodes else f"br-{host}"
        interface = {"network": network, "ip": f"{address}/24", "acls": network}
        nodes[name] = {"kind": "namespace", "bridge": bridge, "interfaces": {"eth0": interface}}
        return address

    def connect_router(self) -> None:
        if self.kind == "trunk":
            self.site.start()
            self.site.machine("router", 100, f"{ROUTER}/24", f"{SERVER}/32")
        else:
            self.site.run("sh", "-ec", _ROUTER_SETUP, "sh", "switch0" if self.order else "underlay0")
        # Like a hardware router, this one does not ask for an address again by itself.
        timeout = "net.ipv4.neigh.eth0.base_reachable_time_ms=7200000"
        self.site.run("ip", "netns", "exec", "router", "sysctl", "-qw", timeout)
        if self.kind == "through_host":
            self.run("hv1", "ip", "address", "add", f"{NAT_ADDRESS}/24", "dev", "eth1")
            self.run("hv1", "ip", "route", "add", "default", "via", ROUTER)
        self.wait_until_well()

    def guest(self, host: str) -> Path:
        return self.machine(host).path(f"/run/netns/{guest_of(host)}")

    def reaches_outside(self, host: str) -> bool:
        return self.succeeds(host, "ip", "netns", "exec", guest_of(host), "ping", "-c1", "-W1", SERVER)

    def answering_host(self) -> str:
        """Return the host whose MAC address the router has for the gateway."""
        if not self.order:
            return self.gateway
        entry = self.site.run("ip", "-n", "router", "neigh", "show", NAT_ADDRESS)
        topology = load(self.file).require()
        lan = "rack" if self.kind == "trunk" else "wan"
        macs = {host: topology.lan_gateway_mac("outside", f"{lan}-br-{host}") for host in self.hosts}
        return next((host for host, mac in macs.items() if mac in entry), "")

    def problems(self) -> list[str]:
        """Return the sentences of `status`, including the consequences."""
        sentences = []
        for problem in self.api(self.witness, "/status")["problems"]:
            sentences += [problem["reason"], *problem["consequences"]]
        return sentences

    def trace(self, host: str, to: str = SERVER, **fields: object) -> tuple[bool | None, str]:
        """Return whether a guest's packet and its reply arrive, or None if the trace cannot tell, and why."""
        with rest(self.machine(self.witness).path(API_SOCKET)) as http:
            reply = http.post("/trace", json={"source": guest_of(host), "to": to, **fields})
        if reply.is_error:
            return None, reply.text
        view = reply.json()
        is_unknown = (view.get("back") or view["forth"])["verdict"] == "unknown"
        return None if is_unknown else view["delivered"], view["sentence"]

    def wait_until_well(self) -> None:
        if self.order:
            self.wait_for_active(self.gateway)
        until_no_problems(self.problems, "all is well", scaled(45))
