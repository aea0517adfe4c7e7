"""One bridge as the apps compile it to flows: numbered ports, MACs, flood sets, ACLs, routers. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Any, NamedTuple

from vswitchctl.model.document.acl import UNFOLLOWED
from vswitchctl.model.document.nat import Range
from vswitchctl.model.state.owner import Owner
from vswitchctl.model.topology import Interface

__all__ = [
    "CONNECTED_ROUTE",
    "SERVICE",
    "UNFOLLOWED",
    "AclRule",
    "AclSet",
    "AddressTerm",
    "AllowedSource",
    "Coverage",
    "FloatingNat",
    "FloatingRange",
    "FloatingSource",
    "ForwardNat",
    "KnownAddress",
    "KnownMac",
    "LanGateway",
    "LanWatch",
    "Limit",
    "Membership",
    "NatHop",
    "Neighbour",
    "NextHop",
    "NextHopProbe",
    "PortAcl",
    "PortLimits",
    "PortSecurity",
    "Prefix",
    "RoutedNetwork",
    "SentOn",
    "ServedAddress",
    "Switch",
    "SwitchNat",
    "SwitchNetwork",
    "SwitchPort",
    "SwitchRoute",
    "SwitchRouter",
    "SwitchService",
    "TunnelGuard",
    "TunnelPacket",
    "Underlay",
    "VlanHandover",
    "VlanResponder",
]


class Membership(NamedTuple):
    """A port's membership in one network.

    tag: the network's number in our registers. vid: the VLAN tag on the wire, None where untagged.
    flood: the port is in the network's broadcast tree. learn: sources seen here may be learned.
    limit: how many of them at most. vni: the network's number in a tunnel, None where the port is none.
    mesh: the overlay that the port belongs to, from 1; 0 for none.
    gateway: the port leads to a physical LAN with a gateway of ours, see `LanGateway`.
    """

    tag: int
    vid: int | None
    flood: bool
    learn: bool
    limit: int = 0
    vni: int | None = None
    mesh: int = 0
    gateway: bool = False


SERVICE = 0xFF
"""`mesh` of frames between endpoints and their network's DHCP and DNS service, which leave by no link."""

Prefix = tuple[int, int]
"""An address as an integer, and how many of its leading bits count."""


class AllowedSource(NamedTuple):
    """A MAC that an endpoint may send from, and the addresses that go with it; none overlaps another.

    any_address: nothing was declared, so any address goes with it, and ipv4 and ipv6 are empty.
    routers: IP version and address that VRRP advertises from with this MAC: the interface's own.
    """

    mac: int
    ipv4: tuple[Prefix, ...]
    ipv6: tuple[Prefix, ...]
    any_address: bool
    routers: tuple[tuple[int, int], ...] = ()


class PortSecurity(NamedTuple):
    """Port security: the sources that a port's endpoint may use. owner: its interface. sources: by MAC."""

    owner: Owner
    sources: tuple[AllowedSource, ...]
    dhcp_server: bool
    router: bool


@dataclass(frozen=True, slots=True)
class AddressTerm:
    """A peer by address. family: 4 or 6, and value and mask of that many bits; 0: a MAC of 48 bits."""

    family: int
    value: int
    mask: int


@dataclass(frozen=True, slots=True)
class AclRule:
    """An ACL rule, as it is compiled to flows.

    place: in its ACL, see `intent.rule_places`. position: the same among all rules of its set, 0 first.
    families: the IP versions it can match. peers, ports: None for any. protocol: None for any.
    conjunction: a number that no other rule of the topology has; used where both lists are long.
    reject: denied, with a TCP reset or ICMP error to the sender. log: the daemon gets a copy.
    """

    owner: Owner
    place: int
    position: int
    inbound: bool
    allow: bool
    stateful: bool
    families: tuple[int, ...]
    protocol: int | None
    icmp_type: int | None
    peers: tuple[AddressTerm, ...] | None
    ports: tuple[tuple[int, int], ...] | None
    conjunction: int
    reject: bool = False
    log: bool = False

    @property
    def of_connections(self) -> bool:
        """Whether it is about connections, which conntrack tracks."""
        return self.stateful and self.icmp_type not in UNFOLLOWED.get(self.protocol or 0, ())

    @property
    def logs_opening(self) -> bool:
        """Whether it logs only those packets of an allowed connection that open it."""
        return self.log and self.allow and self.of_connections

    @property
    def families_apart(self) -> tuple[int, ...]:
        """IP versions that need flows of their own; (0,) where one flow is for both."""
        addressed = self.peers is not None and any(term.family for term in self.peers)
        return self.families if addressed or self.protocol is not None else (0,)


class Coverage(NamedTuple):
    """The effect of a set of rules on a port, whatever the rules are in detail.

    covers_in, covers_out: directions with default deny. rejects_in, rejects_out: directions in which a rule
    rejects.
    """

    covers_in: bool
    covers_out: bool
    rejects_in: bool
    rejects_out: bool


@dataclass(frozen=True, slots=True)
class AclSet:
    """The ACLs of an interface, in order. number: 32 bits, made of their names alone. owner: the first."""

    number: int
    owner: Owner
    rules: tuple[AclRule, ...]

    def covers(self, inbound: bool) -> bool:
        return any(rule.inbound == inbound for rule in self.rules)

    @property
    def coverage(self) -> Coverage:
        """The effect of its rules on every port that has it."""
        rejecting = [rule.inbound for rule in self.rules if rule.reject]
        return Coverage(
            self.covers(inbound=True), self.covers(inbound=False), True in rejecting, False in rejecting
        )


class PortAcl(NamedTuple):
    """The ACLs of a port: its conntrack zone, the number of its set, and the effect of that set."""

    owner: Owner
    zone: int
    set: int
    coverage: Coverage


class Limit(NamedTuple):
    """A rate limit in kilobits (of 1000 bits) or packets: so many per second, and the burst."""

    rate: int
    burst: int


@dataclass(frozen=True, slots=True)
class PortLimits:
    """The rate limits of a port. Each is a meter; None: no limit. to: towards the port's device.

    number: of the port among those with limits, from which its meters have their ids. dscp: 0 to 63, None
    where packets keep theirs. Rates in kilobits, all others in packets. queue: by which what it sends leaves
    the ports that have it, 0 for the default one.
    """

    owner: Owner
    number: int
    rate_from: Limit | None = None
    packets_from: Limit | None = None
    rate_to: Limit | None = None
    packets_to: Limit | None = None
    broadcast: Limit | None = None
    multicast: Limit | None = None
    unknown_unicast: Limit | None = None
    dscp: int | None = None
    queue: int = 0

    @property
    def limits_to(self) -> bool:
        return self.rate_to is not None or self.packets_to is not None

    @property
    def limits_groups(self) -> bool:
        return self.broadcast is not None or self.multicast is not None


class VlanHandover(NamedTuple):
    """Numbers of the ports by which a VLAN interface's frames come and go.

    device: the port with the tagged frames, of a TAP or veth. far: the other end of the interface's patch
    port, on the same bridge.
    """

    device: int
    far: int
    vid: int


class VlanResponder(NamedTuple):
    """The VLANs in which an uplink replies to the probes of the other hosts on its physical LAN.

    `station` identifies the uplink in the MAC addresses of probes. In `vids`, None stands for no tag.
    """

    station: int
    vids: tuple[int | None, ...]


class SwitchPort(NamedTuple):
    """A port with an OpenFlow number, and the networks that the port belongs to.

    `endpoint` is set if exactly one declared endpoint is behind the port. `security` says what the port may
    send, and None allows everything. `vlan` is the VLAN of a VLAN interface. `native` is the only port to
    which untagged frames are forwarded, or None if these frames belong to a network. `outside` is set for an
    uplink. `responder` is set if the uplink shares a physical LAN with another uplink.
    """

    ofport: int
    owner: Owner
    memberships: tuple[Membership, ...]
    endpoint: bool = False
    security: PortSecurity | None = None
    acl: PortAcl | None = None
    limits: PortLimits | None = None
    vlan: VlanHandover | None = None
    native: int | None = None
    outside: bool = False
    responder: VlanResponder | None = None
    interface: Interface | None = None
    """The endpoint's interface as the topology declares it. An app can read any key of the interface."""

    def __hash__(self) -> int:
        """Hash the port without its interface, which may contain dictionaries."""
        return hash((self.ofport, self.owner))


class KnownMac(NamedTuple):
    """A declared endpoint as this bridge reaches it. mac: 48-bit integer."""

    tag: int
    mac: int
    ofport: int
    owner: Owner


@dataclass(frozen=True, slots=True)
class SentOn:
    """A guest in live migration: it has a port here, and still belongs to the source host's bridge.

    link: the port that leads to that bridge. What comes for it from there was sent on, for it is to run here.
    """

    tag: int
    mac: int
    link: int
    ofport: int
    owner: Owner


class KnownAddress(NamedTuple):
    """An address that a declared endpoint alone has. version: 4 or 6.

    ofport: the endpoint's port where it is on this bridge, else None.
    """

    tag: int
    version: int
    address: int
    mac: int
    ofport: int | None
    owner: Owner


@dataclass(frozen=True, slots=True)
class SwitchNetwork:
    """A network on this bridge. learns: somewhere it has undeclared endpoints.

    ageing: seconds until one of them that is silent ages out.
    gateway: the MAC of its gateway, where a router has it.
    apart: ports of the flood with limits at their other end, on another bridge.
    split: overlay, from 1 -> the ports that what came from one of its tunnels is flooded to (split horizon).
    """

    tag: int
    owner: Owner
    learns: bool
    flood: tuple[int, ...]
    ageing: int = 300
    gateway: int | None = None
    apart: tuple[int, ...] = ()
    split: tuple[tuple[int, tuple[int, ...]], ...] = ()
    tenant: str = ""


@dataclass(frozen=True, slots=True)
class RoutedNetwork:
    """A network of a router. mac: its gateway's. gateways: (version, address); subnets: (version, prefix).

    mtu: the largest packet that may be routed into it, 0 where nothing larger comes to the router.
    """

    tag: int
    owner: Owner
    mac: int
    gateways: tuple[tuple[int, int], ...]
    subnets: tuple[tuple[int, Prefix], ...]
    mtu: int = 0


@dataclass(frozen=True, slots=True)
class Neighbour:
    """The MAC of an address in a routed network. version: 4 or 6."""

    tag: int
    version: int
    address: int
    mac: int
    owner: Owner


CONNECTED_ROUTE = 0
"""The number of a NAT router's routes into its outer subnets. The file does not list these routes."""


@dataclass(frozen=True, slots=True)
class SwitchRoute:
    """A static route. number: its place in the file, from 1. tag, gateway, mac: of the next hop's network.

    floating: the next hop's address, where that is a floating one; 0: it is not. mtu: as of `RoutedNetwork`.
    """

    number: int
    version: int
    prefix: Prefix
    tag: int
    gateway: int
    mac: int
    floating: int = 0
    mtu: int = 0


@dataclass(frozen=True, slots=True)
class FloatingRange:
    """Floating addresses of a routed network: the switch learns which MAC has one.

    gateway: the source address of requests. mac: of the interface that declares it, used as long as none was
    learned.
    """

    tag: int
    version: int
    prefix: Prefix
    gateway: int
    mac: int | None
    owner: Owner


@dataclass(frozen=True, slots=True)
class FloatingSource:
    """A MAC that may announce floating addresses. gateway: the MAC of the gateway that learns it."""

    tag: int
    version: int
    prefix: Prefix
    mac: int
    gateway: int
    owner: Owner


@dataclass(frozen=True, slots=True)
class NextHop:
    """A router behind an uplink of this bridge, without a declared MAC: that is asked for, and learned.

    mac: stands for its own in the network, until a packet leaves. gateway: (address, MAC), the source of
    requests.
    """

    tag: int
    version: int
    address: int
    mac: int
    gateway: tuple[int, int]
    ofport: int
    owner: Owner


@dataclass(frozen=True, slots=True)
class NextHopProbe:
    """A next hop of a router, and the port through which this bridge checks that the next hop replies.

    `owner` is the router. `gateway` is the source of the requests, as (address, MAC). `end` is the uplink or
    the endpoint at which the next hop is, and `ofport` is the port that leads there, or 0 if that port does
    not exist. A virtual IP has no `end`, and its requests are flooded. `mac` is the declared MAC, or 0.
    `learned` is set if the bridge learns the MAC from an uplink. `sources` may announce the address.
    """

    bridge: str
    owner: Owner
    network: str
    tag: int
    version: int
    address: int
    gateway: tuple[int, int]
    end: str = ""
    ofport: int = 0
    mac: int = 0
    learned: NextHop | None = None
    sources: tuple[FloatingSource, ...] = ()


@dataclass(frozen=True, slots=True)
class SwitchRouter:
    """A router, where packets enter its networks. number: 32 bits, made of its name alone."""

    number: int
    owner: Owner
    networks: tuple[RoutedNetwork, ...]
    routes: tuple[SwitchRoute, ...]
    neighbours: tuple[Neighbour, ...]
    floating: tuple[FloatingRange, ...] = ()
    sources: tuple[FloatingSource, ...] = ()


@dataclass(frozen=True, slots=True)
class LanGateway:
    """The gateway of a network on a physical LAN, behind the uplink `ofport`.

    gateway: its MAC on all bridges. mac: the one that it has on the LAN at this host. addresses: (version,
    address). answers: whether this host answers for them there. before: marks of the hosts that answer in its
    place while they are there (`features/lan/gateway_hosts.py`). pool: IPv4 addresses of routers (NAT) for
    which the same host answers. own, others: floating ones, for which this host answers, and another one.
    """

    owner: Owner
    tag: int
    ofport: int
    vid: int | None
    gateway: int
    mac: int
    addresses: tuple[tuple[int, int], ...]
    before: frozenset[int] | None
    answers: bool = False
    pool: tuple[int, ...] = ()
    own: tuple[int, ...] = ()
    others: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class LanWatch:
    """The port `ofport` by which Open vSwitch sends and hears heartbeats on the LAN behind `uplink`.

    mac: their source address.
    """

    owner: Owner
    tag: int
    ofport: int
    uplink: int
    mac: int


class ServedAddress(NamedTuple):
    """An address of a network's service. routed: the gateway's, of which the service has some ports alone."""

    version: int
    address: int
    routed: bool


@dataclass(frozen=True, slots=True)
class SwitchService:
    """The DHCP and DNS service of a network, behind the port `ofport` of this bridge.

    link_local: the address that its MAC has, which its router advertisements name as the router.
    gateway: the MAC of the network's gateway, 0 where no router has the network.
    """

    owner: Owner
    tag: int
    ofport: int
    mac: int
    addresses: tuple[ServedAddress, ...]
    link_local: int
    gateway: int = 0


class NatHop(NamedTuple):
    """A next hop of a router with NAT, behind the port `ofport` of this bridge.

    mac: of the router's packets to it that are not translated yet. onward: what they get in its place.
    asked: that is a `NextHop` of this bridge.
    """

    mac: int
    onward: int
    ofport: int
    asked: bool


class FloatingNat(NamedTuple):
    """An outer address of one interface, which is translated where the interface's packets leave.

    elsewhere: the MAC on the physical LAN of the host where that is; 0 at this one. pooled: it is translated
    where the router's pool is, since port forwards lead to the interface, too.
    """

    number: int
    address: int
    inner: int
    elsewhere: int = 0
    pooled: bool = False


class ForwardNat(NamedTuple):
    """A port forward. protocol: its number. ports: (value, mask). targets: (address, port or 0)."""

    number: int
    address: int
    protocol: int
    ports: tuple[tuple[int, int], ...]
    targets: tuple[tuple[int, int], ...]


@dataclass(frozen=True, slots=True)
class SwitchNat:
    """Address translation (NAT) of a router, where packets enter or leave its outer network.

    router, outer: number of the router, and that of the outer network as one. tag, gateway: the network's
    own number, and the MAC of its gateway. zone: the conntrack zone of its translated connections.
    pool: first and last address that all but `floating` have outside. prefixes: all its addresses there.
    single: each of them but the gateway's. lan: whether several hosts are on the physical LAN of the network.
    host: the MAC there of the one that translates by the pool and port forwards, 0 where each does. answers:
    whether that is this host. inside: the prefixes behind the router. They are invalid as outside sources.
    unassigned: the floating IPs that match no VM, each with its position among the floating IPs, from 1.
    missing_modules: the kernel modules of NAT helpers that the datapath lacks.
    """

    router: int
    owner: Owner
    outer: int
    tag: int
    gateway: int
    zone: int
    hops: tuple[NatHop, ...]
    pool: Range | None
    floating: tuple[FloatingNat, ...]
    forwards: tuple[ForwardNat, ...]
    prefixes: tuple[Prefix, ...]
    single: tuple[int, ...]
    lan: bool = False
    host: int = 0
    answers: bool = True
    inside: tuple[Prefix, ...] = ()
    unassigned: tuple[tuple[int, int], ...] = ()
    missing_modules: frozenset[str] = frozenset()


class Underlay(NamedTuple):
    """Of the bridge with the device towards other hosts: that port, IP versions, and tunnels' UDP ports."""

    ofport: int
    versions: tuple[int, ...]
    udp_ports: tuple[int, ...]


class TunnelPacket(NamedTuple):
    """What the userspace datapath decapsulates: by destination MAC, IP version and UDP port."""

    mac: int
    version: int
    udp_port: int


class TunnelGuard(NamedTuple):
    """Packets that no network may carry, except those with the tags in `exempt`."""

    packets: tuple[TunnelPacket, ...]
    exempt: frozenset[int]


NO_FEATURE_RESULTS: Mapping[str, Any] = MappingProxyType({})


@dataclass(frozen=True, slots=True)
class Switch:
    """One bridge. Every tuple is sorted, so that the same intent gives the same flows byte for byte.

    carried: of ports with transferred connections in their zones.
    underlay: None of every bridge that the file names. bond: it has an uplink's bond, and nothing else.
    """

    name: str
    owner: Owner
    ports: tuple[SwitchPort, ...]
    macs: tuple[KnownMac, ...]
    networks: tuple[SwitchNetwork, ...]
    addresses: tuple[KnownAddress, ...] = ()
    acl_sets: tuple[AclSet, ...] = ()
    routers: tuple[SwitchRouter, ...] = ()
    next_hops: tuple[NextHop, ...] = ()
    carried: tuple[PortAcl, ...] = ()
    sent_on: tuple[SentOn, ...] = ()
    underlay: Underlay | None = None
    lan_gateways: tuple[LanGateway, ...] = ()
    lan_watches: tuple[LanWatch, ...] = ()
    bond: bool = False
    services: tuple[SwitchService, ...] = ()
    nats: tuple[SwitchNat, ...] = ()
    tunnel_guard: TunnelGuard | None = None
    next_hop_probes: tuple[NextHopProbe, ...] = ()
    features: Mapping[str, Any] = field(default_factory=lambda: NO_FEATURE_RESULTS, hash=False)
    """The `CompileHooks.result` of each feature that has a result for this bridge, by the feature's name."""
