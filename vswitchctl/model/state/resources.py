"""Resources on a host, desired or observed: one frozen value per resource, keyed. No I/O.

The keyed diff compares `desired[key] == observed[key]`, so a value holds exactly what we set and nothing
that the system adds by itself (ifindex, counters, link-local addresses, ...).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import TYPE_CHECKING, Literal, NamedTuple

from vswitchctl.model.flow import PartedTable
from vswitchctl.model.state.bond import BondState
from vswitchctl.model.state.domains import VmFacts
from vswitchctl.model.state.host_device import DeviceUse
from vswitchctl.model.state.owner import OWNER_PREFIX as OWNER_PREFIX  # noqa: PLC0414
from vswitchctl.model.state.owner import Owner as Owner  # noqa: PLC0414
from vswitchctl.model.state.queue import QueuesSpec

if TYPE_CHECKING:
    from vswitchctl.model.switch import NextHopProbe

OWNER_KEY = "vswitchctl"
"""`external_ids:vswitchctl=<topology>/<entity>` in OVSDB; `vswitchctl:<topology>/<entity>` as ifalias."""

ROUTE_PROTOCOL = 0x76
"""'v': rtm_protocol and ifa_proto of routes and addresses we set; rtnetlink(7), above RTPROT_STATIC."""

ROOT = ""
"""The network namespace that the daemon runs in."""


def whole_topology(name: str) -> Owner:
    """Return the owner of a failure that concerns all entities of a topology."""
    return Owner(name, "topology")


@lru_cache(maxsize=65536)
def parse_owner(text: str) -> Owner | None:
    """'two-tenants/nodes/web1' -> Owner('two-tenants', 'nodes/web1'); None where it is not such a text."""
    topology, slash, entity = text.removeprefix(OWNER_PREFIX).partition("/")
    return Owner(topology, entity) if slash and topology and entity else None


def parse_alias(alias: str | None) -> Owner | None:
    """The owner an ifalias names, or None where the link is not ours."""
    return parse_owner(alias) if alias and alias.startswith(OWNER_PREFIX) else None


@dataclass(frozen=True, slots=True)
class RouteSpec:
    """A route inside a namespace: destination in CIDR form and gateway address.

    device: of a destination that is on the link, where `via` is ''. The kernel names it by another number.
    """

    to: str
    via: str
    device: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True)
class NamespaceSpec:
    """A named network namespace (/run/netns/NAME), loopback up, with its routes. The mark is lo's ifalias."""

    owner: Owner
    routes: frozenset[RouteSpec] = frozenset()
    loopback_up: bool = True


@dataclass(frozen=True, slots=True)
class LinuxBridgeSpec:
    """A Linux bridge in the root namespace, up; without STP, and flooding multicast (no snooping).

    learning: it learns MAC addresses; set when it is made.
    """

    owner: Owner
    mtu: int
    up: bool = True
    stp: bool = False
    multicast_snooping: bool = False
    learning: bool = field(default=True, compare=False)


@dataclass(frozen=True, slots=True)
class VethEnd:
    """One end of a veth pair, up. `namespace` is ROOT ('') or a namespace name.

    mac:  None where the kernel chooses. addresses: CIDR texts. master: a Linux bridge in the root namespace.
    tx_checksum: False where frames enter a userspace datapath (which takes the partial checksum as it is).
    """

    namespace: str
    name: str
    mtu: int
    mac: str | None = None
    master: str | None = None
    addresses: frozenset[str] = frozenset()
    tx_checksum: bool = True


@dataclass(frozen=True, slots=True)
class VethSpec:
    """A veth pair. Both ends carry the owner as ifalias; ends are in a stable order."""

    owner: Owner
    a: VethEnd
    b: VethEnd


@dataclass(frozen=True, slots=True)
class TunSpec:
    """A persistent TUN device in a namespace of ours, up, which forwards IPv4 and IPv6.

    The mark is its ifalias. user: the user id that may open it, None for root alone. kept: it stays when the
    program closes it.
    """

    owner: Owner
    name: str
    mtu: int
    addresses: frozenset[str] = frozenset()
    user: int | None = None
    up: bool = True
    kept: bool = True
    forwarding: bool = True


@dataclass(frozen=True, slots=True)
class TapSpec:
    """A virtual machine's TAP, up, that is our port, or one of a Linux bridge that we put it into.

    master: that Linux bridge, '' for none. The mark is its ifalias, with `former`: the Linux bridge it was
    taken from and goes back to, '' for none.
    """

    owner: Owner
    former: str = ""
    master: str = ""
    up: bool = True


@dataclass(frozen=True, slots=True)
class HostPortSpec:
    """The device that the host uses in place of an uplink's, which is a port of the kernel's datapath.

    moved: it has the uplink's MAC address, and the host's IP addresses and routes are on it.
    """

    owner: Owner
    port: str
    moved: bool = True


@dataclass(frozen=True, slots=True)
class UnderlaySpec:
    """This host's tunnel endpoint (VTEP): the addresses of a `device`, which is `up`, and of its bridge.

    A userspace datapath ends tunnels only at addresses of its own bridges, so there is one with the device as
    a port, and its own device, which is down, has the same `addresses`; the host goes on using the first. The
    kernel's datapath needs no bridge: then there are none. on_device: those that the device has, and that
    tunnels need. routes: Open vSwitch's, to each other end; `via` '' where that is in the subnet.
    kernel_routes: the kernel's, likewise, to those outside the subnet.
    """

    owner: Owner = field(compare=False)
    device: str
    addresses: frozenset[str]
    on_device: frozenset[str]
    routes: frozenset[RouteSpec] = frozenset()
    up: bool = True
    kernel_routes: frozenset[RouteSpec] = frozenset()

    @property
    def has_bridge(self) -> bool:
        """Whether Open vSwitch ends tunnels itself."""
        return bool(self.addresses)


def carries_tunnels(owner: Owner) -> bool:
    """Whether a bridge is a host's underlay."""
    return owner.entity.startswith("hosts/")


def carries_bond(owner: Owner, bridge: str) -> bool:
    """Whether a bridge is that of an uplink's bond: those that the file names have the name of their node."""
    return owner.entity.startswith("nodes/") and owner.entity != f"nodes/{bridge}"


@dataclass(frozen=True, slots=True)
class OvsBridgeSpec:
    """An Open vSwitch bridge: fail_mode=secure, no controller, MAC learning by our flows alone.

    hwaddr: the MAC of its own device, where it `carries_tunnels`; '' for any.

    drift: what was altered by hand, e.g. 'fail_mode=standalone'; '' in every desired bridge.
    listens: where it takes OpenFlow sessions from other machines, 'pssl:6653:198.51.100.7'; '' for nowhere.
    mac_ageing: seconds that it remembers a MAC, where it `carries_bond`; 0 elsewhere.
    """

    owner: Owner
    datapath_type: str
    drift: str = ""
    hwaddr: str = ""
    listens: str = ""
    mac_ageing: int = 0

    @property
    def far(self) -> bool:
        """Whether it is on a machine without a daemon."""
        return bool(self.listens)


class PortKey(NamedTuple):
    bridge: str
    name: str


@dataclass(frozen=True, slots=True)
class VifMarks:
    """The external_ids of a virtual machine's port, in its Interface (ovs-vswitchd.conf.db(5)).

    domain: its name, for when libvirt does not answer.
    former: the Open vSwitch bridge, and VLAN, where libvirt had put the port, and where it goes back, 'theirs
    tag=5'; '' for none.
    """

    iface_id: str
    attached_mac: str
    vm_id: str
    domain: str
    former: str = ""


class TunnelSpec(NamedTuple):
    """The ends of a tunnel, ovs-vswitchd.conf.db(5) "Tunnel Options". port: UDP, at both."""

    local: str
    remote: str
    port: int


class BondSpec(NamedTuple):
    """A bond, ovs-vswitchd.conf.db(5) "Bonding Configuration". lacp: 'active', 'passive' or 'off'."""

    members: tuple[str, ...]
    mode: str
    lacp: str

    def __str__(self) -> str:
        """As plans and drift show it: 'eth1 + eth2, balance-tcp, LACP active'."""
        lacp = "" if self.lacp == "off" else f"LACP {self.lacp or 'altered'}"
        return ", ".join(filter(None, (" + ".join(self.members), self.mode, lacp)))


@dataclass(frozen=True, slots=True)
class OvsPortSpec:
    """A port with one interface of the same name.

    type: '' for a device of the system; 'patch' has a `peer`, 'vxlan' and 'geneve' a `tunnel`. vif: of a
    virtual machine's port. queues: None where Open vSwitch leaves the device's qdisc alone. heartbeat: the
    number with which Open vSwitch sends heartbeats there, None where it sends none. drift: what was altered
    by hand, e.g. 'tag=5'; '' in every desired port. bond: it has these devices, and none of its own name.
    """

    owner: Owner
    type: str = ""
    peer: str | None = None
    drift: str = ""
    vif: VifMarks | None = None
    tunnel: TunnelSpec | None = None
    queues: QueuesSpec | None = None
    heartbeat: int | None = None
    bond: BondSpec | None = None

    def devices(self, name: str) -> tuple[str, ...]:
        """The system's devices that the port of that name has."""
        if self.type:
            return ()
        return (name,) if self.bond is None else self.bond.members


@dataclass(frozen=True, slots=True)
class NetlinkState:
    """What the kernel holds.

    Keys: namespace, bridge or TAP name; of a TUN its namespace, of a veth pair the owner's text, of an
    underlay its bridge, of a host's port the uplink's device.
    """

    namespaces: dict[str, NamespaceSpec] = field(default_factory=dict)
    linux_bridges: dict[str, LinuxBridgeSpec] = field(default_factory=dict)
    veths: dict[str, VethSpec] = field(default_factory=dict)
    taps: dict[str, TapSpec] = field(default_factory=dict)
    tuns: dict[str, TunSpec] = field(default_factory=dict)
    underlays: dict[str, UnderlaySpec] = field(default_factory=dict)
    host_ports: dict[str, HostPortSpec] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ServiceSpec:
    """The files of a network's DHCP and DNS service, a dnsmasq in a namespace of ours.

    settings: of --conf-file. reservations: of --dhcp-hostsfile. options: of --dhcp-optsfile. names: as
    hosts(5). resolvers: addresses that queries for other names are passed on to; 'host': those of this host.
    """

    owner: Owner
    settings: str
    reservations: str
    options: str
    names: str
    resolvers: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class OvsState:
    """What Open vSwitch holds."""

    bridges: dict[str, OvsBridgeSpec] = field(default_factory=dict)
    ports: dict[PortKey, OvsPortSpec] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Foreign:
    """Something on the host that is not ours: reported, never touched."""

    kind: str
    name: str
    detail: str = ""


class Device(NamedTuple):
    """What we need to know of a device that is not ours. tap: or TUN.

    addresses: global ones, with their prefixes. given: those of them that it has from us.
    peers: the other ends on this host of veth pairs that end at it, or at its ports if it is a Linux bridge.
    """

    tap: bool
    mac: str
    mtu: int
    up: bool
    addresses: frozenset[str]
    given: frozenset[str] = frozenset()
    peers: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class ObservedNetlink:
    """`owned` carries our mark. `broken` are veth pairs of ours with an end missing: key -> surviving ends.

    devices: every device name in the root namespace -> owner or None (for conflicts and for uplinks).
    namespaces: every name under /run/netns -> owner or None.
    unopened: devices in the root namespace without the promiscuous mode that a switch's ports have.
    taps: every TUN or TAP device in the root namespace -> the Linux bridge it is a port of, '' for none.
    foreign_bridges: Linux bridges in the root namespace that are not ours.
    addressed: devices there that are not ours; of TUN and TAP devices only those with an address.
    routes: ours there, where a device of others has an address from us.
    """

    owned: NetlinkState
    broken: dict[str, tuple[VethEnd, ...]]
    devices: dict[str, Owner | None]
    namespaces: dict[str, Owner | None]
    unopened: frozenset[str] = frozenset()
    taps: Mapping[str, str] = field(default_factory=dict)
    foreign_bridges: frozenset[str] = frozenset()
    addressed: Mapping[str, Device] = field(default_factory=dict)
    routes: frozenset[RouteSpec] = frozenset()


@dataclass(frozen=True, slots=True)
class ObservedOvs:
    """`owned` carries our mark. ofports: of every port of an owned bridge that has one (> 0).

    errors: Interface.error texts. names: every bridge and port name -> owner or None.
    datapath_types: what this vswitchd offers. foreign: bridges, and ports on our bridges, of others.
    foreign_ports: foreign port -> its bridge and VLAN, 'theirs tag=5'. down: tunnels that carry nothing (BFD)
    -> whether they did since ovs-vswitchd has them; likewise devices without a link, and bonds of such alone.
    heard: port with heartbeats -> the numbers of other hosts that it hears. bonds: the state of
    those that are ours.
    """

    owned: OvsState
    ofports: dict[PortKey, int]
    errors: dict[PortKey, str]
    names: dict[str, Owner | None]
    datapath_types: frozenset[str]
    foreign: tuple[Foreign, ...]
    foreign_ports: Mapping[str, str] = field(default_factory=dict)
    down: Mapping[PortKey, bool] = field(default_factory=dict)
    heard: Mapping[PortKey, frozenset[int]] = field(default_factory=dict)
    bonds: Mapping[PortKey, BondState] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Remark:
    """Why an entity is not as declared, where no change failed and none is pending.

    status: 'failed' where policy is not enforced. 'in-sync' where all is set up, and yet not all will work.
    """

    status: Literal["pending", "stale", "bypasses", "failed", "in-sync"]
    reason: str


class TunnelEnds(NamedTuple):
    """What a topology's tunnels need of a host's underlay. owner: the host.

    device: towards the others, '' where the file names none. address: theirs, on that device, and mtu what it
    has to carry. routes, udp_ports: to the other ends of tunnels of the userspace datapath, and where those
    listen; none where there are none. kernel_routes: to the other ends of the kernel's.
    """

    owner: Owner
    device: str
    address: str
    mtu: int
    routes: tuple[RouteSpec, ...]
    udp_ports: tuple[int, ...]
    kernel_routes: tuple[RouteSpec, ...] = ()


class AnsweredGateway(NamedTuple):
    """Addresses on the physical LAN behind a port, that this host answers for: a gateway's, and those of NAT.

    addresses: (version, address). heard: which other hosts are there. macs: further MACs that this host alone
    has there, though it never sends from them.
    """

    owner: Owner
    bridge: str
    ofport: int
    tag: int
    mac: int
    addresses: tuple[tuple[int, int], ...]
    heard: frozenset[int]
    macs: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class DesiredState:
    """Everything a host should hold. `flows`: bridge name -> its flow table.

    cookies: as `pipeline.cookies.owners_of` gives them, so that every flow explains itself.
    pending: owner -> why something of it is not there yet (an ofport not assigned, ...).
    meters: bridge name -> meter id -> its value (`model/meter.py`). meter_owners: (bridge, id) -> owner.
    remarks: of virtual machines that do not run, ...: nothing waits for these.
    tunnels: port -> the pair of bridges, in order, that it joins, and their topology.
    ends: what the tunnels of each topology need here. uplinks: devices on bridges of the kernel's datapath.
    services: namespace -> the DHCP and DNS service that runs there.
    answered: gateways on physical LANs that this host answers for. lan_uplinks: port -> bridge and uplink, in
    order, and their topology, of uplinks to LANs of several hosts.
    faults: topology -> why it does not compile. See `reconcile/faulty_topologies.py`.
    `next_hop_probes` lists the next hops that the health monitor of this host probes.
    """

    netlink: NetlinkState = field(default_factory=NetlinkState)
    ovs: OvsState = field(default_factory=OvsState)
    flows: dict[str, PartedTable] = field(default_factory=dict)
    cookies: Mapping[int, Owner] = field(default_factory=dict)
    pending: dict[Owner, str] = field(default_factory=dict)
    meters: dict[str, dict[int, bytes]] = field(default_factory=dict)
    meter_owners: dict[tuple[str, int], Owner] = field(default_factory=dict)
    remarks: dict[Owner, Remark] = field(default_factory=dict)
    tunnels: dict[PortKey, tuple[str, str, str]] = field(default_factory=dict)
    ends: tuple[TunnelEnds, ...] = ()
    uplinks: frozenset[str] = frozenset()
    answered: frozenset[AnsweredGateway] = frozenset()
    lan_uplinks: dict[PortKey, tuple[str, str, str]] = field(default_factory=dict)
    services: Mapping[str, ServiceSpec] = field(default_factory=dict)
    faults: Mapping[str, str] = field(default_factory=dict)
    next_hop_probes: tuple[NextHopProbe, ...] = ()

    def answers_for(self, topology: str, network: str) -> bool:
        """Whether this host answers for a network's gateway on its physical LAN."""
        owner = Owner(topology, f"networks/{network}")
        return any(gateway.owner == owner for gateway in self.answered)

    @property
    def towards(self) -> Mapping[PortKey, str]:
        """Port of a tunnel -> the bridge at its other end."""
        return {key: b if a == key.bridge else a for key, (_, a, b) in self.tunnels.items()}


@dataclass(frozen=True, slots=True)
class Facts:
    """Facts about the host, the compiler's only input beside the intent.

    ofports: (bridge, port) -> OpenFlow port number. system_datapath: the openvswitch kernel module is usable.
    vms: virtual machines, and where their NICs are. linux_bridges: those of others. host: its name, which
    decides what of a topology is here. devices: those that are not ours. carried: zones with transferred
    connections, which have the mark CARRIED or RENEWED (`model.conntrack`). used: how the host itself uses
    devices that are no ports of the kernel's datapath yet, and are to become some. heard: see `ObservedOvs`.
    moved: devices with a port that the host uses in their place.
    missing_modules: the modules of NAT helpers that the kernel cannot load.
    """

    ofports: Mapping[PortKey, int] = field(default_factory=dict)
    system_datapath: bool = False
    vms: VmFacts = field(default_factory=VmFacts)
    linux_bridges: frozenset[str] = frozenset()
    host: str = ""
    devices: Mapping[str, Device] = field(default_factory=dict)
    carried: frozenset[int] = frozenset()
    used: Mapping[str, DeviceUse] = field(default_factory=dict)
    heard: Mapping[PortKey, frozenset[int]] = field(default_factory=dict)
    moved: frozenset[str] = frozenset()
    missing_modules: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class PortQueue:
    """A queue of a port's QoS. qos: its type. ours: it carries our mark. number: None of the QoS itself.

    config: other_config of the queue, or of the QoS. owner: the interface that sends by it, of ours.
    """

    port: PortKey
    qos: str
    ours: bool
    number: int | None = None
    config: Mapping[str, str] = field(default_factory=dict)
    owner: Owner | None = None
