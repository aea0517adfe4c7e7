"""The description of one bridge from which the OpenFlow apps generate flows.

The description includes the ports, MAC addresses, flood ports, ACLs and routers of the bridge.
"""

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

    - `tag` identifies the network in OpenFlow registers.
    - `vid` is the VLAN ID on the wire, or None for untagged frames.
    - `flood` is true if the port is in the network's broadcast tree.
    - `learn` enables MAC learning on the port, for at most `limit` addresses.
    - `vni` is the network's VNI, or None if the port is not a tunnel.
    - `mesh` is the 1-based number of the port's overlay, or 0 if the port is in no overlay.
    - `gateway` is true if the port leads to a physical LAN on which vswitchctl provides a `LanGateway`.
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
"""The reserved overlay number (`mesh`) for frames to and from a network's DHCP and DNS service.

Such frames are never forwarded to another bridge.
"""

Prefix = tuple[int, int]
"""An IP prefix as (address, prefix length), with the address stored as an integer."""


class AllowedSource(NamedTuple):
    """A source MAC address that port security allows, with the IP prefixes that it may send from.

    The prefixes do not overlap. If no IP address is declared, `any_address` is true, and `ipv4` and `ipv6`
    are empty. `routers` lists the interface's own addresses as (IP version, address), which VRRP
    advertisements may use with this MAC address.
    """

    mac: int
    ipv4: tuple[Prefix, ...]
    ipv6: tuple[Prefix, ...]
    any_address: bool
    routers: tuple[tuple[int, int], ...] = ()


class PortSecurity(NamedTuple):
    """The anti-spoofing settings of the interface `owner`, with a `sources` entry per MAC address."""

    owner: Owner
    sources: tuple[AllowedSource, ...]
    dhcp_server: bool
    router: bool


@dataclass(frozen=True, slots=True)
class AddressTerm:
    """A masked address that an ACL rule matches. `family` is 4 or 6 for IP, and 0 for a MAC address."""

    family: int
    value: int
    mask: int


@dataclass(frozen=True, slots=True)
class AclRule:
    """An ACL rule in the form from which flows are generated.

    - `place` is the rule's sequence number in its ACL (see `intent/rule_places.py`).
    - `position` orders the rule among the rules of all ACLs in its `AclSet`, starting at 0.
    - `families` contains the IP versions that the rule can match.
    - `protocol`, `peers` and `ports` match everything if they are None.
    - `conjunction` is an ID that is unique in the topology. It is used for a conjunctive match if the rule
      has many peers and many ports.
    - `reject` is true if the sender of a denied packet gets a TCP reset or an ICMP error.
    - `log` is true if the daemon receives a copy of matching packets.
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
        """Check whether the ACL rule is stateful and matches traffic that conntrack can track."""
        return self.stateful and self.icmp_type not in UNFOLLOWED.get(self.protocol or 0, ())

    @property
    def logs_opening(self) -> bool:
        """Check whether the ACL rule logs only the packets that open an allowed connection."""
        return self.log and self.allow and self.of_connections

    @property
    def families_apart(self) -> tuple[int, ...]:
        """Return the IP versions for which the rule needs separate flows, or (0,) if one flow covers both."""
        has_ip_peers = self.peers is not None and any(term.family for term in self.peers)
        return self.families if has_ip_peers or self.protocol is not None else (0,)


class Coverage(NamedTuple):
    """A summary of the traffic directions that a port's ACLs filter.

    `covers_in` and `covers_out` are true if the direction has rules, so that unmatched traffic is denied.
    `rejects_in` and `rejects_out` are true if the direction has a rule with the action 'reject'.
    """

    covers_in: bool
    covers_out: bool
    rejects_in: bool
    rejects_out: bool


@dataclass(frozen=True, slots=True)
class AclSet:
    """The combined rules of an interface's ACLs, in evaluation order.

    `number` is a 32-bit ID that depends only on the names of the ACLs. `owner` is the first ACL.
    """

    number: int
    owner: Owner
    rules: tuple[AclRule, ...]

    def covers(self, inbound: bool) -> bool:
        return any(rule.inbound == inbound for rule in self.rules)

    @property
    def coverage(self) -> Coverage:
        """Return the traffic directions that these ACLs filter, and the directions with reject rules."""
        rejecting = [rule.inbound for rule in self.rules if rule.reject]
        return Coverage(
            self.covers(inbound=True), self.covers(inbound=False), True in rejecting, False in rejecting
        )


class PortAcl(NamedTuple):
    """The ACL settings of a port: its conntrack zone, its `AclSet` number and the filtered directions."""

    owner: Owner
    zone: int
    set: int
    coverage: Coverage


class Limit(NamedTuple):
    """A rate per second and a burst size, both in kilobits (1000 bits) or both in packets."""

    rate: int
    burst: int


@dataclass(frozen=True, slots=True)
class PortLimits:
    """The rate limits and QoS settings of a port. Each limit is an OpenFlow meter, or None if unset.

    - `number` determines the IDs of the port's meters.
    - The `_from` limits apply to traffic from the attached device, and the `_to` limits to traffic to it.
    - `rate_from` and `rate_to` are in kilobits. All other limits are in packets.
    - `dscp` is the DSCP value to set (0 to 63), or None to leave packets unchanged.
    - `queue` is the queue that the port's traffic uses on egress ports with queues. 0 is the default queue.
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
    """The OpenFlow ports between which the frames of a VLAN interface are tagged and untagged.

    `device` is the TAP or veth port that carries the tagged frames. `far` is the peer of the VLAN interface's
    patch port, and is on the same bridge.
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
    """The MAC address of a declared endpoint (as an integer), and the port that leads to the endpoint."""

    tag: int
    mac: int
    ofport: int
    owner: Owner


@dataclass(frozen=True, slots=True)
class SentOn:
    """A forwarding entry for a VM that is migrating to this host.

    The VM already has the local port `ofport`, but is still assigned to the source host's bridge. `link` is
    the port that leads to that bridge. Frames for the VM that arrive on `link` go to the local port, because
    the source host has relayed them.
    """

    tag: int
    mac: int
    link: int
    ofport: int
    owner: Owner


class KnownAddress(NamedTuple):
    """An IP address that belongs to exactly one declared endpoint.

    `version` is 4 or 6. `ofport` is the endpoint's port, or None if the endpoint is on another bridge.
    """

    tag: int
    version: int
    address: int
    mac: int
    ofport: int | None
    owner: Owner


@dataclass(frozen=True, slots=True)
class SwitchNetwork:
    """The forwarding settings of a network on one bridge.

    - `learns` is true if the network needs MAC learning, because it may contain undeclared endpoints.
    - `ageing` is the number of seconds after which an idle learned MAC address expires.
    - `gateway` is the MAC address of the gateway, or None if the network has no router.
    - `apart` lists the flood ports that lead to rate limits on another bridge.
    - `split` pairs each overlay number with the flood ports for frames from that overlay (split horizon).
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
    """A network that is connected to a router.

    `mac` is the MAC address of the gateway. `gateways` contains (IP version, address) pairs, and `subnets`
    contains (IP version, prefix) pairs. `mtu` is the size limit for packets that are routed into the network,
    or 0 if no oversized packet can reach the router.
    """

    tag: int
    owner: Owner
    mac: int
    gateways: tuple[tuple[int, int], ...]
    subnets: tuple[tuple[int, Prefix], ...]
    mtu: int = 0


@dataclass(frozen=True, slots=True)
class Neighbour:
    """A router's neighbour entry, which maps an IPv4 or IPv6 address to a MAC address."""

    tag: int
    version: int
    address: int
    mac: int
    owner: Owner


CONNECTED_ROUTE = 0
"""The route number of a NAT router's implicit routes to the subnets of its outside network."""


@dataclass(frozen=True, slots=True)
class SwitchRoute:
    """A static route of a router, in the form from which flows are generated.

    - `number` is the 1-based position of the route in the topology file.
    - `tag` identifies the next hop's network, and `gateway` is the router's MAC address in that network.
    - `mac` is the MAC address of the next hop.
    - `floating` is the next hop's address if that address is a virtual IP, and otherwise 0.
    - `mtu` is the size limit for routed packets, or 0 if no check is needed.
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
    """A range of virtual IPs in a routed network, whose current MAC addresses the switch learns.

    `gateway` is the source IP address of ARP and neighbour discovery requests. `mac` belongs to the interface
    that declares the IP address, and is used until a MAC address is learned.
    """

    tag: int
    version: int
    prefix: Prefix
    gateway: int
    mac: int | None
    owner: Owner


@dataclass(frozen=True, slots=True)
class FloatingSource:
    """A MAC address that is allowed to announce the virtual IPs in `prefix`.

    `gateway` is the MAC address of the gateway that learns from the announcements.
    """

    tag: int
    version: int
    prefix: Prefix
    mac: int
    gateway: int
    owner: Owner


@dataclass(frozen=True, slots=True)
class NextHop:
    """An external router behind an uplink, whose MAC address must be resolved at run time.

    `mac` is a placeholder, which is replaced by the learned MAC address when a packet leaves the uplink.
    `gateway` is the source of the ARP or neighbour discovery requests, as (IP address, MAC address).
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
    """The data that a bridge needs to check whether a next hop of the router `owner` replies.

    - `gateway` is the source of the requests, as (IP address, MAC address).
    - `end` is the uplink or the endpoint at which the next hop is located. For a virtual IP, `end` is empty
      and the requests are flooded.
    - `ofport` is the port that leads to `end`, or 0 if that port does not exist.
    - `mac` is the declared MAC address of the next hop, or 0.
    - `learned` is set if the bridge learns the MAC address from an uplink.
    - `sources` lists the MAC addresses that may announce the next hop's IP address.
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
    """The instance of a distributed router on a bridge where packets enter the router's networks.

    `number` is a 32-bit ID that depends only on the name of the router.
    """

    number: int
    owner: Owner
    networks: tuple[RoutedNetwork, ...]
    routes: tuple[SwitchRoute, ...]
    neighbours: tuple[Neighbour, ...]
    floating: tuple[FloatingRange, ...] = ()
    sources: tuple[FloatingSource, ...] = ()


@dataclass(frozen=True, slots=True)
class LanGateway:
    """The gateway of a network on the physical LAN behind the uplink port `ofport`.

    - `gateway` is the MAC address that the gateway has on all bridges.
    - `mac` is the MAC address that this host uses for the gateway on the LAN.
    - `addresses` contains the gateway's addresses as (IP version, address).
    - `before` contains the heartbeat IDs of the hosts with a higher priority, and is None if this host cannot
      become active (see `features/lan/failover_order.py`).
    - `answers` is true if this host is the active gateway host.
    - `pool` contains the NAT addresses for which the active gateway host also replies.
    - `own` contains the floating IPs that this host serves, and `others` the floating IPs of other hosts.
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
    """The port through which Open vSwitch exchanges heartbeats with other hosts on a physical LAN.

    `uplink` is the port that leads to the LAN. `mac` is the source address of the heartbeats.
    """

    owner: Owner
    tag: int
    ofport: int
    uplink: int
    mac: int


class ServedAddress(NamedTuple):
    """An IP address of a network's DHCP and DNS service.

    `routed` is true if the service shares the gateway's address. The service then receives only the traffic
    for its own TCP and UDP ports.
    """

    version: int
    address: int
    routed: bool


@dataclass(frozen=True, slots=True)
class SwitchService:
    """The DHCP and DNS service of a network, which is attached to the port `ofport` of this bridge.

    `link_local` is the IPv6 link-local address that is derived from `mac`. Router advertisements announce
    this address as the router. `gateway` is the MAC address of the network's gateway, or 0 if the network has
    no router.
    """

    owner: Owner
    tag: int
    ofport: int
    mac: int
    addresses: tuple[ServedAddress, ...]
    link_local: int
    gateway: int = 0


class NatHop(NamedTuple):
    """A next hop of a NAT router, which this bridge reaches through the port `ofport`.

    `mac` is the placeholder destination MAC address of packets that still need translation. `onward` is the
    destination MAC address after translation. `asked` is true if `onward` identifies a `NextHop`, whose real
    MAC address this bridge resolves.
    """

    mac: int
    onward: int
    ofport: int
    asked: bool


class FloatingNat(NamedTuple):
    """A floating IP, which maps the outside address `address` to the inside address `inner`.

    The host through which the interface's packets leave performs the translation. `elsewhere` is that host's
    MAC address on the physical LAN, or 0 for the local host. If the interface is also the target of a port
    forward, `pooled` is true, and the source NAT host performs the translation instead.
    """

    number: int
    address: int
    inner: int
    elsewhere: int = 0
    pooled: bool = False


class ForwardNat(NamedTuple):
    """A port forward in the form from which flows are generated.

    `protocol` is the IP protocol number. `ports` contains (value, mask) pairs. `targets` contains (address,
    port) pairs, in which port 0 leaves the port unchanged.
    """

    number: int
    address: int
    protocol: int
    ports: tuple[tuple[int, int], ...]
    targets: tuple[tuple[int, int], ...]


@dataclass(frozen=True, slots=True)
class SwitchNat:
    """The NAT settings of a router on a bridge where packets enter or leave the outside network.

    - `router` is the router's ID. `outer` is the ID of the pseudo-router for the outside network.
    - `tag` identifies the outside network, and `gateway` is the MAC address of that network's gateway.
    - `zone` is the conntrack zone of the translated connections.
    - `pool` is the source NAT range for interfaces without a floating IP.
    - `prefixes` covers all outside addresses of the router. `single` lists these addresses individually,
      except the gateway addresses.
    - `lan` is true if several hosts are on the physical LAN of the outside network.
    - `host` is the LAN MAC address of the host that performs source NAT and port forwarding, or 0 if every
      host does. `answers` is true if the local host has this role.
    - `inside` lists the prefixes behind the router, which are invalid as source addresses from outside.
    - `unassigned` lists the floating IPs that match no VM, each with its 1-based position in the file.
    - `missing_modules` contains the kernel modules of NAT helpers that the datapath lacks.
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
    """The settings of an underlay bridge: the NIC's port, and the tunnels' IP versions and UDP ports."""

    ofport: int
    versions: tuple[int, ...]
    udp_ports: tuple[int, ...]


class TunnelPacket(NamedTuple):
    """The destination MAC, IP version and UDP port of packets that the userspace datapath decapsulates."""

    mac: int
    version: int
    udp_port: int


class TunnelGuard(NamedTuple):
    """The tunnel packets to block in all networks, except the networks whose tags are in `exempt`."""

    packets: tuple[TunnelPacket, ...]
    exempt: frozenset[int]


NO_FEATURE_RESULTS: Mapping[str, Any] = MappingProxyType({})


@dataclass(frozen=True, slots=True)
class Switch:
    """All data that the OpenFlow apps need to generate the flows of one bridge.

    Every tuple is sorted, so that the same topology always produces identical flows.

    `carried` lists the ports whose conntrack zones contain connections transferred from another host.
    `underlay` is set only for an underlay bridge. `bond` is true for the dedicated bridge of a bonded uplink.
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
