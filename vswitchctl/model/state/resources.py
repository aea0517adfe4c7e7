"""The immutable data types for the desired and the observed network resources of a host.

The daemon finds changes by comparing `desired[key]` with `observed[key]`. A value therefore contains only the
settings that vswitchctl controls. It omits whatever the system adds, such as the ifindex, counters and
link-local addresses.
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
"""The key in `external_ids` that marks an OVSDB row as owned by vswitchctl.

The value is '<topology>/<entity>'. A kernel device has the ifalias 'vswitchctl:<topology>/<entity>' instead.
"""

ROUTE_PROTOCOL = 0x76
"""The protocol number that marks vswitchctl's routes (rtm_protocol) and addresses (ifa_proto).

The number is ASCII 'v', and lies in the range above RTPROT_STATIC (see rtnetlink(7)).
"""

ROOT = ""
"""The network namespace that the daemon runs in."""


def whole_topology(name: str) -> Owner:
    """Return an `Owner` that stands for a whole topology, for failures that affect all its objects."""
    return Owner(name, "topology")


@lru_cache(maxsize=65536)
def parse_owner(text: str) -> Owner | None:
    """Parse a text such as 'two-tenants/nodes/web1' into an `Owner`, or return None if it is invalid."""
    topology, slash, entity = text.removeprefix(OWNER_PREFIX).partition("/")
    return Owner(topology, entity) if slash and topology and entity else None


def parse_alias(alias: str | None) -> Owner | None:
    """Return the owner in a device's ifalias, or None if vswitchctl has not marked the device."""
    return parse_owner(alias) if alias and alias.startswith(OWNER_PREFIX) else None


@dataclass(frozen=True, slots=True)
class RouteSpec:
    """A route to the CIDR destination `to` through the gateway `via`.

    A directly connected route has an empty `via`, and names a `device` instead. Comparisons ignore `device`,
    because the kernel identifies the device by its index.
    """

    to: str
    via: str
    device: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True)
class NamespaceSpec:
    """A named network namespace (/run/netns/NAME) and its routes.

    The owner is recorded in the ifalias of the namespace's loopback device.
    """

    owner: Owner
    routes: frozenset[RouteSpec] = frozenset()
    loopback_up: bool = True


@dataclass(frozen=True, slots=True)
class LinuxBridgeSpec:
    """A Linux bridge in the root namespace. By default, STP and multicast snooping are disabled.

    `learning` enables MAC learning, and is applied only when the bridge is created.
    """

    owner: Owner
    mtu: int
    up: bool = True
    stp: bool = False
    multicast_snooping: bool = False
    learning: bool = field(default=True, compare=False)


@dataclass(frozen=True, slots=True)
class VethEnd:
    """One device of a veth pair. The device is always up.

    - `namespace` is the name of a network namespace, or '' for the daemon's namespace.
    - `mac` is None if the kernel chooses the MAC address.
    - `master` is the Linux bridge in the root namespace that the device is attached to, if any.
    - `addresses` contains IP addresses in CIDR form.
    - `tx_checksum` is false if the frames enter the userspace datapath, which does not complete offloaded
      checksums.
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
    """A veth pair, with its two devices in a stable order. Both devices have the owner as ifalias."""

    owner: Owner
    a: VethEnd
    b: VethEnd


@dataclass(frozen=True, slots=True)
class TunSpec:
    """A persistent TUN device in a namespace that forwards IPv4 and IPv6 packets.

    The owner is recorded in the device's ifalias. `user` is the ID of the user that may open the device, or
    None if only root may. `kept` is true if the device persists after a program closes it.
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
    """A VM's TAP device that vswitchctl has attached to Open vSwitch or to a Linux bridge.

    `master` is the Linux bridge that vswitchctl attaches the TAP to, if any. `former` is the TAP's original
    Linux bridge, if any, to which vswitchctl later returns the TAP. The device's ifalias records the owner
    and `former`.
    """

    owner: Owner
    former: str = ""
    master: str = ""
    up: bool = True


@dataclass(frozen=True, slots=True)
class HostPortSpec:
    """The device that carries the host's own traffic while its NIC is a port of the kernel datapath.

    `moved` is true if the device has taken over the NIC's MAC address, IP addresses and routes.
    """

    owner: Owner
    port: str
    moved: bool = True


@dataclass(frozen=True, slots=True)
class UnderlaySpec:
    """The configuration of this host's tunnel endpoint (VTEP) on the underlay device `device`.

    The userspace datapath terminates tunnels only at the addresses of its own bridges. The underlay device is
    therefore a port of a dedicated bridge, whose internal device gets the same addresses but stays down. The
    host keeps using the underlay device. The kernel datapath needs no such bridge.

    - `addresses` contains the addresses of the bridge, and is empty if no bridge is needed.
    - `on_device` contains the addresses on the underlay device that the tunnels need.
    - `routes` contains Open vSwitch's route to each tunnel peer. `via` is empty for a peer in the same
      subnet.
    - `kernel_routes` contains the kernel's routes to the peers in other subnets.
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
        """Check whether the underlay has a bridge, which the userspace datapath needs for tunnels."""
        return bool(self.addresses)


def carries_tunnels(owner: Owner) -> bool:
    """Check whether the bridge with this owner is an underlay bridge, which carries a host's tunnels."""
    return owner.entity.startswith("hosts/")


def carries_bond(owner: Owner, bridge: str) -> bool:
    """Check whether a bridge is the dedicated bridge of a bonded uplink.

    Unlike a bridge from the topology file, such a bridge does not have the name of the node that owns it.
    """
    return owner.entity.startswith("nodes/") and owner.entity != f"nodes/{bridge}"


@dataclass(frozen=True, slots=True)
class OvsBridgeSpec:
    """An Open vSwitch bridge with fail_mode=secure that connects to no controller.

    MAC learning is left to the flows that vswitchctl installs.

    - `drift` describes manual changes, such as 'fail_mode=standalone'. It is empty in the desired state.
    - `hwaddr` is the MAC address of an underlay bridge. An empty value allows any address.
    - `listens` is the address for OpenFlow connections from other hosts, if any, such as
      'pssl:6653:198.51.100.7'.
    - `mac_ageing` is the MAC ageing time of a bond's bridge in seconds, and 0 for other bridges.
    """

    owner: Owner
    datapath_type: str
    drift: str = ""
    hwaddr: str = ""
    listens: str = ""
    mac_ageing: int = 0

    @property
    def far(self) -> bool:
        """Check whether the bridge is on a remote switch, which runs no vswitchctl daemon."""
        return bool(self.listens)


class PortKey(NamedTuple):
    bridge: str
    name: str


@dataclass(frozen=True, slots=True)
class VifMarks:
    """The external_ids in the Interface row of a VM's port (see ovs-vswitchd.conf.db(5)).

    `domain` records the VM's name for times when libvirt does not respond. `former` is the Open vSwitch
    bridge and the VLAN that libvirt had given to the port, if any, such as 'br0 tag=5'. vswitchctl later
    returns the port to that bridge.
    """

    iface_id: str
    attached_mac: str
    vm_id: str
    domain: str
    former: str = ""


class TunnelSpec(NamedTuple):
    """The local and the remote IP address of a tunnel, and the UDP port that both sides use.

    See "Tunnel Options" in ovs-vswitchd.conf.db(5).
    """

    local: str
    remote: str
    port: int


class BondSpec(NamedTuple):
    """The settings of an Open vSwitch bond. `lacp` is 'active', 'passive' or 'off'.

    See "Bonding Configuration" in ovs-vswitchd.conf.db(5).
    """

    members: tuple[str, ...]
    mode: str
    lacp: str

    def __str__(self) -> str:
        """Describe the bond for plans and drift reports, as in 'eth1 + eth2, balance-tcp, LACP active'."""
        lacp = "" if self.lacp == "off" else f"LACP {self.lacp or 'altered'}"
        return ", ".join(filter(None, (" + ".join(self.members), self.mode, lacp)))


@dataclass(frozen=True, slots=True)
class OvsPortSpec:
    """An Open vSwitch port. Unless the port is a bond, it has one interface with the same name.

    - `type` is empty for a kernel device. A 'patch' port has a `peer`, and a 'vxlan' or 'geneve' port has a
      `tunnel`.
    - `drift` describes manual changes, such as 'tag=5'. It is empty in the desired state.
    - `vif` is set for the port of a VM, and `bond` is set for a bond.
    - `queues` is None if Open vSwitch must not change the device's qdisc.
    - `heartbeat` is the sender ID in the port's heartbeats, or None if the port sends no heartbeats.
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
        """Return the kernel devices that the port `name` uses. Patch and tunnel ports use no device."""
        if self.type:
            return ()
        return (name,) if self.bond is None else self.bond.members


@dataclass(frozen=True, slots=True)
class NetlinkState:
    """The network resources in the kernel, such as namespaces, Linux bridges and veth pairs.

    Namespaces, bridges and TAPs are indexed by name. `veths` is indexed by `Owner.text`, `tuns` by namespace,
    `underlays` by bridge name, and `host_ports` by uplink device.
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
    """The configuration of the dnsmasq process that provides DHCP and DNS for a network.

    `settings`, `reservations` and `options` are the contents of the files for --conf-file, --dhcp-hostsfile
    and --dhcp-optsfile. `names` holds the DNS names in the format of hosts(5). `resolvers` lists the upstream
    DNS servers, and the entry 'host' stands for the host's own DNS servers.
    """

    owner: Owner
    settings: str
    reservations: str
    options: str
    names: str
    resolvers: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class OvsState:
    """The desired or the observed bridges and ports of Open vSwitch."""

    bridges: dict[str, OvsBridgeSpec] = field(default_factory=dict)
    ports: dict[PortKey, OvsPortSpec] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Foreign:
    """A resource that another program created. vswitchctl reports the resource, but never changes it."""

    kind: str
    name: str
    detail: str = ""


class Device(NamedTuple):
    """The state of a network device that vswitchctl did not create.

    - `tap` is true for a TAP or TUN device.
    - `addresses` contains the global IP addresses with their prefix lengths.
    - `given` contains the addresses that vswitchctl has added to the device.
    - `peers` contains the device's veth peer on this host. For a Linux bridge, it contains the veth peers of
      the bridge's ports.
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
    """The network state that was read from the kernel through netlink.

    - `owned` contains the resources that are marked as owned by vswitchctl.
    - `broken` maps each of vswitchctl's veth pairs that lacks a device to the remaining devices.
    - `namespaces` maps every name in /run/netns to its owner, or to None.

    The other fields describe only the root namespace:

    - `devices` maps every device to its owner, or to None. It is used to find name conflicts and uplinks.
    - `unopened` contains the devices that lack the promiscuous mode of a switch port.
    - `taps` maps every TUN or TAP device to its Linux bridge, or to ''.
    - `foreign_bridges` contains the Linux bridges that vswitchctl did not create.
    - `addressed` holds the devices that vswitchctl did not create, except TUNs and TAPs without an address.
    - `routes` contains vswitchctl's routes, if vswitchctl has added an address to such a device.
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
    """The state that was read from the Open vSwitch database.

    - `owned` contains the bridges and ports that are marked as owned by vswitchctl.
    - `ofports` holds the valid OpenFlow port numbers on vswitchctl's bridges.
    - `errors` holds the `error` column of each failed interface.
    - `names` maps every bridge and port name to its owner, or to None.
    - `datapath_types` contains the datapaths that ovs-vswitchd supports.
    - `foreign` lists the bridges of other programs, and their ports on vswitchctl's bridges.
    - `foreign_ports` maps each port of another program to its bridge and VLAN, such as 'br0 tag=5'.
    - `down` contains the tunnels that BFD reports as down, and the devices and bonds without any link. The
      value is true if the port has worked since ovs-vswitchd added it.
    - `heard` maps each heartbeat port to the IDs of the hosts whose heartbeats arrive.
    - `bonds` holds the state of vswitchctl's bonds.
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
    """The reason why a topology object does not work as declared, although all changes were applied.

    The status 'failed' means that a policy is not enforced. The status 'in-sync' means that the object is
    fully configured, but has a limitation.
    """

    status: Literal["pending", "stale", "bypasses", "failed", "in-sync"]
    reason: str


class TunnelEnds(NamedTuple):
    """The underlay configuration that a topology's tunnels need on the host `owner`.

    - `device` is the underlay device, and is empty if the topology file names no device.
    - `address` is the local tunnel address, and `mtu` is the MTU that the device must support.
    - `routes` and `udp_ports` hold the routes to the peers and the UDP ports of the tunnels on the userspace
      datapath.
    - `kernel_routes` holds the routes to the peers of the tunnels on the kernel datapath.
    """

    owner: Owner
    device: str
    address: str
    mtu: int
    routes: tuple[RouteSpec, ...]
    udp_ports: tuple[int, ...]
    kernel_routes: tuple[RouteSpec, ...] = ()


class AnsweredGateway(NamedTuple):
    """The gateway and NAT addresses for which this host is the active host on a physical LAN.

    `addresses` contains (IP version, address) pairs. `heard` contains the IDs of the other hosts whose
    heartbeats arrive. `macs` lists additional MAC addresses at which only this host receives frames, but from
    which it never sends.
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
    """The complete network configuration that a host should have.

    - `flows` maps each bridge to its flow table.
    - `cookies` maps flow cookies to topology objects (see `pipeline.cookies.owners_of`).
    - `pending` maps each incomplete object to the reason, such as a missing OpenFlow port number.
    - `meters` holds the encoded meters (see `model/meter.py`), and `meter_owners` holds their owners. Both
      are indexed by bridge and meter ID.
    - `remarks` describes conditions that an apply does not wait for, such as a VM that is not running.
    - `tunnels` maps each tunnel port to its topology and the sorted names of its two bridges.
    - `ends` lists the underlay configuration that the tunnels of each topology need.
    - `uplinks` contains the uplink devices on the kernel datapath.
    - `answered` contains the gateways on physical LANs for which this host is the active host.
    - `lan_uplinks` maps each uplink port on a multi-host LAN to its topology and the sorted names of its
      bridge and uplink.
    - `services` maps each namespace to the DHCP and DNS service that runs in it.
    - `faults` maps each topology that does not compile to the error (see `reconcile/faulty_topologies.py`).
    - `next_hop_probes` lists the next hops that the health monitor of this host probes.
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
        """Check whether this host is the active gateway host of a network on its physical LAN."""
        owner = Owner(topology, f"networks/{network}")
        return any(gateway.owner == owner for gateway in self.answered)

    @property
    def towards(self) -> Mapping[PortKey, str]:
        """Return a mapping from each tunnel port to the bridge at the remote end of the tunnel."""
        return {key: b if a == key.bridge else a for key, (_, a, b) in self.tunnels.items()}


@dataclass(frozen=True, slots=True)
class Facts:
    """The observed state of the host. The compiler reads only this state and the stored topologies.

    - `ofports` maps (bridge, port) to the OpenFlow port number.
    - `system_datapath` is true if the openvswitch kernel module is usable.
    - `vms` describes the VMs and their NICs.
    - `linux_bridges` and `devices` hold the Linux bridges and devices that vswitchctl did not create.
    - `host` is the host's name, which selects the local part of each topology.
    - `carried` contains the conntrack zones that have connections transferred from another host. Such
      connections have the mark CARRIED or RENEWED (see `model/state/conntrack.py`).
    - `used` describes how the host uses the devices that are about to become ports of the kernel datapath.
    - `heard` maps each heartbeat port to the IDs of the hosts whose heartbeats arrive.
    - `moved` contains the uplink devices for which the host uses a substitute device, such as 'eth0-host'.
    - `missing_modules` contains the NAT helper modules that the kernel cannot load.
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
    """A Queue row or the QoS row of a port in the Open vSwitch database.

    `qos` is the QoS type. `ours` is true if vswitchctl created the row. `number` is the queue ID, and is None
    for the QoS row. `config` is the row's other_config column. `owner` is the interface for which vswitchctl
    created the queue.
    """

    port: PortKey
    qos: str
    ours: bool
    number: int | None = None
    config: Mapping[str, str] = field(default_factory=dict)
    owner: Owner | None = None
