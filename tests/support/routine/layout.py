"""Describes the topology of the routine work, and the paths on which it carries traffic."""

from dataclasses import dataclass, field
from typing import NamedTuple

TOPOLOGY = "routine"
HOSTS = "hv1", "hv2", "hv3"
SPARE_HOST = "hv4"
"""This host comes and goes. It has no endpoints of its own, but the VM can run on it."""

GUEST = "guest"
TWIN = "twin"
"""This second VM stays on its host, and swaps addresses with the first."""

VMS = GUEST, TWIN
ECHO_PORT = 7
HTTP_PORT = 80
CLOSED_GROUP = "closed"
"""This port group denies HTTP."""

OUTSIDE = "router"
"""This machine is the next hop on the physical LAN, and has the address `INTERNET` too."""

NEXT_HOP = "198.51.100.1"
INTERNET = "203.0.113.1"
NAT_ADDRESS = "198.51.100.10"
FLOATING_ADDRESS = "198.51.100.11"
VISITOR_FLOATING_ADDRESS = "198.51.100.12"
GUEST_FLOATING_ADDRESS = "198.51.100.13"

VLANS = {"web": 101, "db": 102, "pool": 103, "wan": 104, "stage": 110}
OTHER_VLANS = {"web": 121, "db": 122, "pool": 123}
SPARE_VLANS = range(111, 115)
MISTYPED_VLAN = 131
MISSING_VLANS = 111, 112, MISTYPED_VLAN
"""The physical switch carries these VLANs on no port. It also lacks the VLAN of `stage` on one port."""

HOST_WITHOUT_STAGE = "hv3"

SUBNETS = {"web": "10.1.0", "db": "10.2.0", "stage": "10.3.0", "pool": "10.4.0"}


class Place(NamedTuple):
    host: str
    network: str
    address: str


PLACES = {
    "front": Place("hv1", "web", "10.1.0.11"),
    "shop": Place("hv2", "web", "10.1.0.12"),
    "cache": Place("hv2", "db", "10.2.0.12"),
    "store": Place("hv3", "db", "10.2.0.13"),
    "anchor": Place("hv1", "stage", "10.3.0.11"),
    "roamer": Place("hv2", "stage", "10.3.0.12"),
    "visitor": Place("hv3", "web", "10.1.0.13"),
    GUEST: Place(SPARE_HOST, "pool", "10.4.0.100"),
    TWIN: Place("hv1", "pool", "10.4.0.101"),
    "mate": Place("hv2", "pool", "10.4.0.12"),
}


class Path(NamedTuple):
    """The traffic from one role to another, and the address and port that the client uses."""

    client: str
    server: str
    address: str
    port: int
    inside_port: int = 0
    """The port of the server, if a forward translates the port."""

    @property
    def server_port(self) -> int:
        return self.inside_port or self.port

    @property
    def is_tracked(self) -> bool:
        """Check whether NAT or an ACL tracks the connections."""
        return not {OUTSIDE, "store", GUEST}.isdisjoint((self.client, self.server))

    @property
    def uses_nat_address(self) -> bool:
        """Check whether the connections use source NAT or a port forward."""
        return self.server == OUTSIDE or self.address == NAT_ADDRESS

    def __str__(self) -> str:
        return f"{self.client} -> {self.server} at {self.address}:{self.port}"


BYSTANDERS = (
    Path("front", "shop", "10.1.0.12", 5000),
    Path("front", "store", "10.2.0.13", 5001),
    Path("front", OUTSIDE, INTERNET, 5002),
    Path("cache", OUTSIDE, INTERNET, 5003),
    Path("store", OUTSIDE, INTERNET, 5004),
    Path(OUTSIDE, "shop", FLOATING_ADDRESS, 5005),
    Path(OUTSIDE, "store", NAT_ADDRESS, 5006),
    Path(OUTSIDE, GUEST, GUEST_FLOATING_ADDRESS, ECHO_PORT),
)
TO_THE_ANCHOR = Path("roamer", "anchor", "10.3.0.11", 6000)
BY_THE_RULE = Path("front", "store", "10.2.0.13", 6001)
BY_THE_FORWARD = Path(OUTSIDE, "cache", NAT_ADDRESS, 6002, 7002)
BY_THE_SAME_PORT = Path(OUTSIDE, "cache", NAT_ADDRESS, 6005)
"""Without its forward, this connection can continue as an outbound one, which the file allows."""

FROM_THE_VISITOR = Path("visitor", OUTSIDE, INTERNET, 6003)
TO_THE_VISITOR = Path("shop", "visitor", "10.1.0.13", 6004)


@dataclass(frozen=True)
class Layout:
    """One version of the topology. A *role* is the first name of an object, which a rename leaves alone."""

    renamed: dict[str, str] = field(default_factory=dict)
    spare_networks: dict[int, str] = field(default_factory=dict)
    """The name of the empty routed network in each VLAN."""

    vlans: dict[str, int] = field(default_factory=VLANS.copy)
    has_spare_host: bool = True
    has_visitor: bool = True
    has_visitor_floating_ip: bool = False
    has_rule: bool = True
    has_forward: bool = True
    has_swapped_addresses: bool = False

    def name(self, role: str) -> str:
        return self.renamed.get(role, role)

    def address(self, vm: str) -> str:
        other = TWIN if vm == GUEST else GUEST
        return PLACES[other if self.has_swapped_addresses else vm].address

    @property
    def hosts(self) -> tuple[str, ...]:
        return (*HOSTS, SPARE_HOST) if self.has_spare_host else HOSTS

    def paths(self) -> list[Path]:
        """Return the paths that must carry traffic."""
        paths = [*BYSTANDERS, TO_THE_ANCHOR, Path("front", GUEST, self.address(GUEST), ECHO_PORT)]
        if self.has_visitor:
            paths += FROM_THE_VISITOR, TO_THE_VISITOR
        if self.has_rule:
            paths.append(BY_THE_RULE)
        if self.has_forward:
            paths += BY_THE_FORWARD, BY_THE_SAME_PORT
        return paths

    def document(self) -> dict:
        allow = {"direction": "in", "action": "allow"}
        deny_http = {"direction": "in", "action": "deny", "protocol": "tcp", "ports": HTTP_PORT}
        return {
            "name": TOPOLOGY,
            "hosts": list(self.hosts),
            "networks": self._networks(),
            "routers": {self.name("edge"): self._router()},
            "nodes": self._nodes(),
            "acls": {self.name("guard"): self.rules(), "open": [allow], "no-http": [deny_http, allow]},
        }

    def _networks(self) -> dict:
        networks = {self.name("wan"): {"subnets": "198.51.100.0/24", "gateway": NAT_ADDRESS}}
        prefixes = {self.name(role): prefix for role, prefix in SUBNETS.items()}
        for vlan, name in self.spare_networks.items():
            prefixes[name] = f"10.{vlan}.0"
        for name, prefix in prefixes.items():
            networks[name] = {"subnets": f"{prefix}.0/24", "gateway": f"{prefix}.1"}
        networks["pool"].update(
            libvirt=True,
            range="10.4.0.100-10.4.0.109",
            addresses={vm: self.address(vm) for vm in VMS},
            portgroups={"default": {"acls": "open"}, CLOSED_GROUP: {"acls": "no-http"}},
        )
        return networks

    def _router(self) -> dict:
        floating = {FLOATING_ADDRESS: "shop", GUEST_FLOATING_ADDRESS: f"{PLACES[GUEST].network}/{GUEST}"}
        if self.has_visitor and self.has_visitor_floating_ip:
            floating[VISITOR_FLOATING_ADDRESS] = self.name("visitor")
        forwards = []
        for path in self.paths():
            if path.address == NAT_ADDRESS:
                for protocol in ("tcp", "udp"):
                    target = f"{path.server}:{path.server_port}"
                    forwards.append({"protocol": protocol, "port": path.port, "to": target})
        return {
            "networks": [*map(self.name, SUBNETS), *self.spare_networks.values()],
            "outside": self.name("wan"),
            "routes": [{"to": "default", "via": NEXT_HOP}],
            "nat": NAT_ADDRESS,
            "floating": floating,
            "forwards": forwards,
        }

    def _nodes(self) -> dict:
        trunk = {self.name(role): vlan for role, vlan in self.vlans.items()}
        for vlan, name in self.spare_networks.items():
            trunk[name] = vlan
        nodes = {self.name("rack"): {"kind": "lan", "interface": "eno1", "trunk": trunk, "hosts": "all"}}
        for host in self.hosts:
            nodes[self.name(f"br-{host}")] = {"kind": "bridge", "host": host}
        for role, place in PLACES.items():
            if role in VMS or (role == "visitor" and not self.has_visitor):
                continue
            interface = {"network": self.name(place.network), "ip": f"{place.address}/24"}
            if role == "store":
                interface["acls"] = [self.name("guard")]
            nodes[self.name(role)] = {
                "kind": "namespace",
                "bridge": self.name(f"br-{place.host}"),
                "movable": role == "roamer",
                "interfaces": {"eth0": interface},
            }
        return nodes

    def rules(self) -> list[dict]:
        ports = [path.port for path in self.paths() if path.server == "store"]
        rules = [{"direction": "out", "action": "allow"}]
        for protocol in ("tcp", "udp"):
            rules.append({"direction": "in", "action": "allow", "protocol": protocol, "ports": ports})
        return rules
