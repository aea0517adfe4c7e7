"""Describes a generated topology in the terms that the oracle needs. This module imports no product code."""

from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from typing import Any, Literal

Address = IPv4Address | IPv6Address
Subnet = IPv4Network | IPv6Network

PROBE_PORTS = (7000, 7001)
"""Probes go to these ports, and the generated ACL rules and port forwards name them."""

CHECKED_PORT = PROBE_PORTS[1]
"""The TCP port forward uses this port, so health checks connect to it."""

SFLOW_COLLECTOR = ("127.0.0.1", 6343)
"""Each host sends its samples to itself."""

HOST_NUMBER = 250
"""The last part of the addresses with which a host joins a network."""

CONTROL_PORT = 7999
"""Every generated ACL allows this UDP port, so that positive controls and barriers always arrive."""

TUNNEL_PORTS = {"vxlan": 4789, "geneve": 6081}
"""The UDP ports are assigned in RFC 7348 section 5 and RFC 8926 section 3.3."""


@dataclass(eq=False)
class Network:
    name: str
    tenant: str
    subnets: list[Subnet]
    router: Router | None = None
    has_dhcp: bool = False

    def addresses(self, number: int) -> list[Address]:
        """Return the address with this host number in each subnet. The IPv4 address comes first."""
        return [subnet[number] for subnet in self.subnets]

    @property
    def gateways(self) -> list[Address]:
        return self.addresses(1)


@dataclass(frozen=True)
class Rule:
    """An ACL rule. A field that is None matches every packet."""

    direction: str
    action: str
    protocol: str | None = None
    port: int | None = None
    peers: tuple[Subnet, ...] | None = None


@dataclass(frozen=True)
class Mirror:
    sensor: Station
    direction: str

    def copies(self, direction: str) -> bool:
        return self.direction in {direction, "both"}


@dataclass(eq=False)
class Station:
    """An interface in a network namespace, from which the test sends and at which the test listens.

    The file declares a station of the kind `endpoint` on an Open vSwitch bridge, and a station of the kind
    `bridged` on a Linux bridge. The test creates an `external` station behind `host_device`. A trunk has one
    external station for each VLAN, and these stations share their namespace and device.
    A `sensor` is alone in its network, and receives the copies of mirrors.
    """

    namespace: str
    network: Network
    addresses: list[Address]
    kind: Literal["endpoint", "bridged", "external", "sensor"]
    host: str
    bridge: str = ""
    device: str = "eth0"
    host_device: str = ""
    vlan: int | None = None
    has_port_security: bool = False
    rules: list[Rule] = field(default_factory=list)
    mac: str = ""
    """The test reads this address from the kernel after it has applied the file."""
    mirror: Mirror | None = None
    is_audited: bool = False
    is_checked: bool = False
    """The station is a target of a port forward with a health check."""

    def __str__(self) -> str:
        vlan = f", VLAN {self.vlan}" if self.vlan else ""
        return f"{self.namespace}:{self.device} ({self.kind} in {self.network.name}{vlan})"


@dataclass(frozen=True)
class Translation:
    """A floating IP, or a port forward if `protocol` and `port` are set."""

    address: Address
    target: Station
    protocol: str | None = None
    port: int | None = None


@dataclass(eq=False)
class Router:
    networks: list[Network]
    outside: Network | None = None
    outer_addresses: list[Address] = field(default_factory=list)
    translations: list[Translation] = field(default_factory=list)


@dataclass(frozen=True)
class HostMembership:
    """The host joins a network through a veth pair, as docs/how-to/connect-the-host.md describes."""

    host: str
    network: Network
    device: str = "host0"
    uplink_device: str = "host0-net"


@dataclass
class Example:
    """A topology file, together with the facts from which the generator wrote the file."""

    seed: int
    document: dict[str, Any]
    networks: list[Network] = field(default_factory=list)
    routers: list[Router] = field(default_factory=list)
    stations: list[Station] = field(default_factory=list)
    senders: list[Station] = field(default_factory=list)
    """These stations misbehave, one after the other."""
    host_membership: HostMembership | None = None
    vlans: list[int] = field(default_factory=list)
    vnis: list[int] = field(default_factory=list)
    captured: Station | None = None
    exits: list[Router] = field(default_factory=list)
    """These routers reach the outside through a host."""
    default_gateways: list[Station] = field(default_factory=list)
    """If the example has exits, each host sends their packets to one of these stations."""
    guarded_addresses: dict[str, set[Address]] = field(default_factory=dict)
    """Maps each host to its own addresses, and the tunnel and cluster addresses of all hosts."""

    def sources(self, sensor: Station, direction: str) -> list[Station]:
        """Return the stations whose packets of one direction are mirrored to the sensor."""
        return [
            s for s in self.stations if s.mirror and s.mirror.sensor is sensor and s.mirror.copies(direction)
        ]

    def members(self, network: Network) -> list[Station]:
        return [station for station in self.stations if station.network is network]

    def sharing_device(self, station: Station) -> list[Station]:
        """Return the stations that use the device of this station, including the station itself."""
        device = station.namespace, station.device
        return [other for other in self.stations if (other.namespace, other.device) == device]
