"""The host's network configuration, from which `vswitchctl init` proposes an uplink and addresses."""

from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Interface, IPv4Network

from vswitchctl.model.state.link_state import LinkState


@dataclass(frozen=True, slots=True)
class HostInterface:
    """A network device of the host."""

    name: str
    kind: str = ""
    """The device type as `ip -d link` shows it, such as 'veth' or 'bond'. Empty for a physical NIC."""
    state: LinkState = LinkState.UP
    ethernet: bool = True
    wireless: bool = False
    owned: bool = False
    """Whether vswitchctl created the device."""
    promiscuous: bool = False
    """Whether the device is in promiscuous mode. The userspace datapath sets this mode on its ports."""
    master: str = ""
    peer: str = ""
    """The other end of a veth pair, if that end is in the host's network namespace."""
    upper_kinds: frozenset[str] = frozenset()
    """The types of the virtual devices that have this device as their parent, such as 'vlan'."""
    addresses: tuple[IPv4Interface, ...] = ()
    has_ipv6: bool = False
    """Whether the device has a global IPv6 address."""
    leased: bool = False
    """Whether the device has a dynamic IP address, for example from DHCP or SLAAC."""
    has_ipv4_lease: bool = False
    filters_vlans: bool = False
    """Whether the device is a Linux bridge whose ports have VLANs."""


@dataclass(frozen=True, slots=True)
class HostRoute:
    """An IPv4 route of the host. `device` is empty for routes without a device, such as blackholes."""

    destination: IPv4Network
    device: str
    next_hop: IPv4Address | None = None


@dataclass(frozen=True, slots=True)
class HostNetwork:
    """The devices, routes and neighbours of a host. The preferred routes come first."""

    interfaces: tuple[HostInterface, ...] = ()
    routes: tuple[HostRoute, ...] = ()
    neighbours: frozenset[IPv4Address] = frozenset()
    """The addresses in the host's ARP cache."""
    has_ipv6_default_route: bool = False

    def interface(self, name: str) -> HostInterface | None:
        return next((interface for interface in self.interfaces if interface.name == name), None)

    @property
    def addresses(self) -> tuple[IPv4Interface, ...]:
        addresses: list[IPv4Interface] = []
        for interface in self.interfaces:
            addresses += interface.addresses
        return tuple(addresses)

    @property
    def default_routes(self) -> tuple[HostRoute, ...]:
        return tuple(route for route in self.routes if route.destination.prefixlen == 0 and route.device)

    def uses(self, interface: HostInterface) -> bool:
        """Check whether the host has an address or a route on the device."""
        routed = any(route.device == interface.name for route in self.routes)
        return bool(interface.addresses) or interface.has_ipv6 or routed
