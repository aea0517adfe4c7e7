"""Compiles a topology's devices: bridges, namespaces, veth pairs and ports that a host should have. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from copy import copy
from dataclasses import dataclass, field, replace
from functools import partial
from ipaddress import ip_network
from typing import NamedTuple

from vswitchctl.compiler.checksum_detour import Detour, detour, needs_detour
from vswitchctl.compiler.kept_pairs import KeptPairs, Pair
from vswitchctl.compiler.protection import UNPLUGGED, join_sentences, lost_protection, said
from vswitchctl.compiler.used_uplinks import Hindrance, KernelUplink, abandoned, hindrance
from vswitchctl.compiler.vifs import ENFORCEABLE, names_other_network, unenforced
from vswitchctl.features.bonds.compile import add_bond
from vswitchctl.features.dhcp.compile import DEVICE, ServicePlace, service_places
from vswitchctl.features.lan.compile import heartbeat_end, heartbeats
from vswitchctl.features.lan.gateway_hosts import mark
from vswitchctl.features.tunnels.compile import Tunnel, tunnel_ends_of, tunnels
from vswitchctl.memo import Latest, Steady
from vswitchctl.model.device_names import service_end
from vswitchctl.model.document.ovsdb_addresses import parse_server_address
from vswitchctl.model.document.placement import HOME, local_part
from vswitchctl.model.document.vlan_interfaces import carrier_of, tag_of
from vswitchctl.model.state.bond_ports import bond_ports
from vswitchctl.model.state.domains import Vif, VifKey, VmFacts
from vswitchctl.model.state.host_device import DeviceUse, host_port, host_port_peer
from vswitchctl.model.state.resources import (
    ROOT,
    Device,
    Facts,
    HostPortSpec,
    LinuxBridgeSpec,
    NamespaceSpec,
    NetlinkState,
    OvsBridgeSpec,
    OvsPortSpec,
    OvsState,
    Owner,
    PortKey,
    Remark,
    RouteSpec,
    TapSpec,
    TunnelEnds,
    TunSpec,
    VethEnd,
    VethSpec,
    VifMarks,
)
from vswitchctl.model.topology import (
    Bridge,
    Interface,
    Link,
    LinuxBridge,
    Namespace,
    Node,
    Topology,
    Tun,
    Uplink,
    Vm,
    device_name,
    link_name,
    split_end,
)
from vswitchctl.topology.graph.mtu import longest, network_mtus, too_long
from vswitchctl.topology.queries.current_hosts import expected
from vswitchctl.topology.queries.dhcp import service_addresses
from vswitchctl.topology.queries.routing import default_gateways, lone_gateways

HOST_END = "{} host"
"""What the port leads to that the host uses in place of an uplink: a name that no node has."""

VLAN_HEADER = 4
"""IEEE 802.1Q: octets a tag adds, so links between bridges carry the network's MTU and its tag."""


class VlanPorts(NamedTuple):
    """Ports that hand frames of one tag over between a device and a VLAN interface, which has a patch port.

    device: the port with tagged frames. far: the other end of the patch, on the same bridge.
    """

    device: PortKey
    far: PortKey
    vid: int


@dataclass(frozen=True, slots=True)
class Wiring:
    """netlink and ovs: the resources. ports: (bridge, the end or switch a port leads to) -> port key.

    vlans: (bridge, VLAN interface) -> how its frames come and go, tagged.
    remarks: of virtual machines with NICs that have no port now, or bypass the switch.
    ends: what tunnels need of the host, None where there are none, or nothing is needed.
    refused: uplinks and NICs -> what the host or guest would lose if they became ports, so they do not.
    uplinks: those on bridges of the kernel's datapath, refused ones too.
    bonds: (bridge, uplink) -> the port with its devices, where they are a bond; on a bridge of its own.
    services: of networks with `dhcp`, at the bridges of this host.
    """

    netlink: NetlinkState
    ovs: OvsState
    ports: Mapping[tuple[str, str], PortKey]
    remarks: Mapping[Owner, Remark]
    vlans: Mapping[tuple[str, str], VlanPorts] = field(default_factory=dict)
    ends: TunnelEnds | None = None
    refused: Mapping[Owner, str] = field(default_factory=dict)
    uplinks: tuple[KernelUplink, ...] = ()
    bonds: Mapping[tuple[str, str], PortKey] = field(default_factory=dict)
    services: tuple[ServicePlace, ...] = ()


def datapath_type(bridge: Bridge, facts: Facts) -> str:
    """Datapath type of a bridge, 'system' or 'netdev'; 'auto' is the kernel's where its module is usable."""
    if bridge.datapath != "auto":
        return bridge.datapath
    return "system" if facts.system_datapath else "netdev"


def link_kind(topology: Topology, link: Link, facts: Facts) -> str:
    """'veth', 'patch', 'uplink', 'tap' or 'vlan': what joins the two ends.

    'auto' is a patch on equal datapaths. A VLAN interface of a namespace has a veth pair of its own: so the
    kernel needs no 8021q.
    """
    a, b = (topology.nodes[split_end(end)[0]] for end in link.ends)
    if link.kind == "vlan":
        return "vlan" if isinstance(a, Vm) or isinstance(b, Vm) else "veth"
    if isinstance(a, Uplink) or isinstance(b, Uplink):
        return "uplink"
    if isinstance(a, Vm) or isinstance(b, Vm):
        return "tap"
    if link.kind != "auto":
        return link.kind
    alike = (
        isinstance(a, Bridge) and isinstance(b, Bridge) and datapath_type(a, facts) == datapath_type(b, facts)
    )
    return "patch" if alike else "veth"


def compile_wiring(topology: Topology, facts: Facts, home: str = HOME) -> Wiring:
    """Every device of a valid topology on this host. home: that of nodes that name none; HOME: here."""
    return WiringCompiler().compile(topology, facts, home)


def outer_wiring(
    topology: Topology, facts: Facts, home: str
) -> tuple[TunnelEnds | None, tuple[KernelUplink, ...]]:
    """`ends` and `uplinks` of its `Wiring`. Without hosts and uplinks no device is compiled for that."""
    if not topology.hosts and Uplink not in set(map(type, topology.nodes.values())):
        return None, ()
    wiring = compile_wiring(topology, facts, home)
    return wiring.ends, wiring.uplinks


class WiringCompiler:
    """Incremental compiler of one topology's devices: what does not depend on TAPs is cached."""

    def __init__(self) -> None:
        self._here, self._whole = Latest(local_part), Latest(_with_taps)
        self._fixed = Latest(partial(_fixed, KeptPairs()))
        self._same_bridges, self._same_vms = Steady[frozenset[str]](), Steady[VmFacts]()
        self._same_used = Steady[Mapping[str, DeviceUse]]()
        self._same_devices = Steady[Mapping[str, Device]]()
        self._same_moved = Steady[frozenset[str]]()

    def compile(self, topology: Topology, facts: Facts, home: str) -> Wiring:
        """See `compile_wiring`."""
        here = self._here(topology, facts.host, home)
        bridges = self._same_bridges(facts.linux_bridges)
        used = self._same_used(facts.used)
        devices, moved = self._same_devices(facts.devices), self._same_moved(facts.moved)
        fixed = self._fixed(here, topology, facts.host, facts.system_datapath, bridges, used, devices, moved)
        return self._whole(fixed, self._same_vms(facts.vms))


def _fixed(
    pairs: KeptPairs,
    here: Topology,
    topology: Topology,
    host: str,
    system_datapath: bool,
    linux_bridges: frozenset[str],
    used: Mapping[str, DeviceUse],
    devices: Mapping[str, Device],
    moved: frozenset[str],
) -> _Wiring:
    """All devices except those for virtual machines. here: the part of the topology on this host."""
    facts = Facts(
        system_datapath=system_datapath,
        linux_bridges=linux_bridges,
        host=host,
        used=used,
        devices=devices,
        moved=moved,
    )
    with_guests, coming = expected(topology, here, host)
    build = _Wiring(with_guests, facts, network_mtus(topology), coming)
    pairs.begin(topology.name, build.mtus, build.tx_checksum, system_datapath)
    for name, node in here.nodes.items():
        build.node(name, node)
    for link in with_guests.links:
        pair = pairs.get(link, with_guests.nodes)
        if pair is None:
            pair = build.pair(link)
            if pair is None:
                build.link(link)
                continue
            pairs.keep(link, with_guests.nodes, pair)
        build.add(pair)
    for uplink, bridge in heartbeats(topology, here):
        build.heartbeat(uplink, bridge)
    build.services = tuple(service_places(topology, here))
    for place in build.services:
        build.service(place)
    leading = list(tunnels(topology, here, host))
    for tunnel in leading:
        build.tunnel(tunnel)
    if leading and host in topology.hosts:
        in_userspace = {name for name, spec in build.ovs.bridges.items() if spec.datapath_type == "netdev"}
        build.ends = tunnel_ends_of(topology, host, leading, in_userspace)
    return build


def _with_taps(fixed: _Wiring, vms: VmFacts) -> Wiring:
    """`fixed` with the TAPs of virtual machines. The rest is shared with it, so it must not change."""
    build = copy(fixed)
    build.facts = replace(fixed.facts, vms=vms)
    build.netlink = replace(fixed.netlink, taps={})
    build.ovs = replace(fixed.ovs, ports=dict(fixed.ovs.ports))
    build.detours = []
    build.ports, build.remarks, build.refused = dict(fixed.ports), dict(fixed.remarks), dict(fixed.refused)
    for link, owner in fixed.tap_links:
        build.tap(link, owner)
    if build.detours:
        build.netlink = replace(
            build.netlink,
            linux_bridges=fixed.netlink.linux_bridges
            | {way.bridge: way.bridge_spec for way in build.detours},
            veths=fixed.netlink.veths | {way.pair.owner.text: way.pair for way in build.detours},
        )
    build.vlans = {}
    for link, owner in fixed.vlan_links:
        build.vlan(link, owner)
    return Wiring(
        build.netlink,
        build.ovs,
        build.ports,
        build.remarks,
        build.vlans,
        build.ends,
        build.refused,
        tuple(fixed.uplinks),
        bonds=build.bonds,
        services=build.services,
    )


def _former(vif: Vif, wanted: str) -> str:
    """The Linux bridge that a TAP is returned to.

    That is the former one, or another that libvirt has put it into since we took it.
    """
    same = vif.master in ("", wanted, vif.linux_bridge.partition(" ")[0])
    return vif.linux_bridge if same else vif.master


class _Wiring:
    """Collects resources while it walks the topology once."""

    def __init__(
        self, topology: Topology, facts: Facts, mtus: Mapping[str, int], coming: frozenset[str]
    ) -> None:
        """coming: NICs of VMs that are on other hosts, and may migrate here."""
        self.topology = topology
        self.facts = facts
        self.mtus = mtus
        self.coming = coming
        self.netlink = NetlinkState()
        self.ovs = OvsState()
        self.ports: dict[tuple[str, str], PortKey] = {}
        self.remarks: dict[Owner, Remark] = {}
        self.refused: dict[Owner, str] = {}
        self.uplinks: list[KernelUplink] = []
        self.bonds: dict[tuple[str, str], PortKey] = {}
        self.services: tuple[ServicePlace, ...] = ()
        self.ends: TunnelEnds | None = None
        self.tap_links: list[tuple[Link, Owner]] = []
        self.detours: list[Detour] = []
        self.vlan_links: list[tuple[Link, Owner]] = []
        self.vlans: dict[tuple[str, str], VlanPorts] = {}
        self.tagged = defaultdict[str, list[str]](list)
        for end in (end for link in topology.links if link.kind == "vlan" for end in link.ends):
            if topology.interface(end) is not None:
                self.tagged[carrier_of(end)].append(end)
        # A userspace datapath treats a partial checksum as a wrong one, wherever the frame entered.
        self.tx_checksum = all(
            datapath_type(node, facts) == "system" for node in topology.nodes.values() if type(node) is Bridge
        )
        self.trunk_mtu = VLAN_HEADER + max(mtus.values(), default=1500)
        self.has_gateways = any(network.gateway for network in topology.networks.values())

    def node(self, name: str, node: Node) -> None:
        owner = Owner(self.topology.name, f"nodes/{name}")
        if isinstance(node, Namespace):  # most are, and `isinstance` is slow for others
            self._namespace(name, node, owner)
        elif isinstance(node, Bridge):
            listens = parse_server_address(node.openflow).passive if node.openflow is not None else ""
            self.ovs.bridges[name] = OvsBridgeSpec(owner, datapath_type(node, self.facts), listens=listens)
        elif isinstance(node, LinuxBridge):
            self._linux_bridge(name, node, owner)

    def _namespace(self, name: str, node: Namespace, owner: Owner) -> None:
        routes = {RouteSpec(route.to, route.via) for route in node.routes}
        if self.has_gateways:
            routes |= {RouteSpec(to, via) for _, to, via in default_gateways(self.topology, node)}
            routes |= {
                RouteSpec(str(ip_network(gateway)), "", device)
                for device, gateway in lone_gateways(self.topology, node)
            }
        self.netlink.namespaces[name] = NamespaceSpec(owner, frozenset(routes))
        if type(node) is Tun:
            addresses = frozenset(node.ip)
            self.netlink.tuns[name] = TunSpec(owner, node.device, node.mtu, addresses, node.user)

    def _linux_bridge(self, name: str, node: LinuxBridge, owner: Owner) -> None:
        if not node.external:
            self.netlink.linux_bridges[name] = LinuxBridgeSpec(owner, self.mtus[node.network])
        elif name not in self.facts.linux_bridges:
            self.remarks[owner] = Remark("pending", f"Linux bridge '{name}' does not exist yet")

    def link(self, link: Link) -> None:
        owner = Owner(self.topology.name, f"links/{link_name(link)}")
        for end in link.ends if self.remarks else ():
            missing = self.remarks.get(Owner(self.topology.name, f"nodes/{end}"))
            if missing is not None:
                self._wait_for(link, owner, missing)
                return
        if any(self._is_nothing(end) for end in link.ends):
            return
        kind = link_kind(self.topology, link, self.facts)
        if kind == "uplink":
            self._uplink(link, owner)
        elif kind == "tap":
            self.tap_links.append((link, owner))
        elif kind == "vlan":
            self.vlan_links.append((link, owner))
        elif kind == "patch":
            self._patch(link, owner)
        else:
            self._veth(link, owner)

    def pair(self, link: Link) -> Pair | None:
        """The veth pair of a link from a namespace's interface to a bridge; None for any other link."""
        for end, bridge in link.ways:
            name, _, interface_name = end.partition(":")
            node = self.topology.nodes[name]
            interface = node.interfaces.get(interface_name) if isinstance(node, Namespace) else None
            if interface is not None and isinstance(self.topology.nodes.get(bridge), Bridge):
                owner, device = (
                    Owner(self.topology.name, f"links/{link_name(link)}"),
                    self._device(bridge, end),
                )
                outside = VethEnd(ROOT, device, self._endpoint_mtu(interface))
                veth = VethSpec(owner, outside, self._inside(end, interface))
                return Pair(owner.text, veth, (bridge, end), PortKey(bridge, device), OvsPortSpec(owner))
        return None

    def add(self, pair: Pair) -> None:
        owner, veth, at, key, port = pair
        self.netlink.veths[owner] = veth
        self.ovs.ports[key] = port
        self.ports[at] = key

    def _is_nothing(self, end: str) -> bool:
        """Whether it names an interface of a namespace that only has VLAN interfaces."""
        node = self.topology.nodes[split_end(end)[0]]
        return isinstance(node, Namespace) and self.topology.interface(end) is None

    def _wait_for(self, link: Link, owner: Owner, missing: Remark) -> None:
        """Report a link to a missing device, and the interface at its other end."""
        self.remarks[owner] = missing
        for end in link.ends:
            if self.topology.interface(end) is not None:
                self.remarks[Owner(self.topology.name, f"interfaces/{end}")] = missing

    def _port(self, bridge: str, towards: str, name: str, spec: OvsPortSpec) -> None:
        key = PortKey(bridge, name)
        self.ovs.ports[key] = spec
        self.ports[bridge, towards] = key

    def _uplink(self, link: Link, owner: Owner) -> None:
        for end, other in link.ways:
            node = self.topology.nodes.get(end)
            if not isinstance(node, Uplink):
                continue
            bridge = self.topology.nodes[other]
            datapath = datapath_type(bridge, self.facts) if isinstance(bridge, Bridge) else ""
            members = node.interfaces
            if datapath == "system":
                devices = [KernelUplink(end, node, other, device) for device in node.interfaces]
                self.uplinks += devices
                left = {one.device: why for one in devices if (why := self._hindrance(one)) is not None}
                if left:
                    self._refuse(f"nodes/{end}", owner, "; ".join(next(iter(left.values()))))
                members = tuple(device for device in node.interfaces if device not in left)
                if not members:
                    continue
                if node.shared_with_host:
                    self._host_port(devices[0])
            if node.bonded:
                ports = bond_ports(self.topology.name, end, other)
                entity = Owner(self.topology.name, f"nodes/{end}")
                add_bond(self.ovs, ports, members, node.bond, datapath, entity, owner)
                self.ports[other, end], self.bonds[other, end] = ports.patch, ports.port
            else:
                self._port(other, end, members[0], OvsPortSpec(owner))

    def _hindrance(self, at: KernelUplink) -> Hindrance | None:
        use = self.facts.used.get(at.device)
        return abandoned(at, self.facts.moved) or (None if use is None else hindrance(at, use))

    def _host_port(self, at: KernelUplink) -> None:
        """Give the host a port of the bridge in place of the uplink's device, with the same MTU.

        A veth pair, and no internal port: that would go with the bridge, and the host's addresses with it.
        """
        device, owner = at.device, Owner(self.topology.name, f"nodes/{at.name}")
        mtu = self.facts.devices[device].mtu if device in self.facts.devices else 1500
        names = host_port(device), host_port_peer(device)
        first, second = (VethEnd(ROOT, name, mtu) for name in sorted(names))
        self.netlink.veths[owner.text] = VethSpec(owner, first, second)
        self.netlink.host_ports[device] = HostPortSpec(owner, names[0])
        self._port(at.bridge, HOST_END.format(at.name), names[1], OvsPortSpec(owner))

    def _refuse(self, entity: str, link: Owner, why: str) -> None:
        """Leave the device of an uplink or NIC as it is: `plan` refuses it, but runs on one host alone."""
        self.refused[Owner(self.topology.name, entity)] = why
        self.remarks[link] = Remark("pending", why)

    def tap(self, link: Link, owner: Owner) -> None:
        """Make libvirt's TAP our port, and take it out of the bridge that libvirt put it in."""
        for end, other in link.ways:
            name, mac = split_end(end)
            node = self.topology.nodes[name]
            if not isinstance(node, Vm):
                continue
            vif = self.facts.vms.vif(VifKey(node.domain, mac))
            if end in self.coming and not vif.ours:
                continue  # it is not on this host, or another domain of that name is
            in_linux = isinstance(self.topology.nodes[other], LinuxBridge)
            if in_linux and not vif.device:
                vif = self.facts.vms.held.get(owner.text, vif)
            lost = "" if in_linux else self._lost(end, vif)
            if lost and vif.device and not vif.ours:
                self._refuse(f"interfaces/{end}", owner, lost)
                continue
            if names_other_network(self.topology, self.topology.interface(end), vif.network):
                # The NIC has no port until the intent database has recorded the move.
                self.netlink.taps[vif.device] = TapSpec(owner, _former(vif, ""))
                vif = replace(vif, status="pending", reason="libvirt has moved the NIC to another network")
            elif vif.device and not in_linux:
                marks = VifMarks(vif.interface_id, mac, vif.vm, node.domain, vif.ovs_bridge)
                port, master = vif.device, ""
                if needs_detour(vif) and not self.tx_checksum:
                    mtu = max(vif.mtu, self._mtu(end, other))
                    self.detours.append(detour(self.topology.name, end, other, owner, mtu))
                    port, master = self.detours[-1].port, self.detours[-1].bridge
                self.netlink.taps[vif.device] = TapSpec(owner, _former(vif, master), master)
                self._port(other, end, port, OvsPortSpec(owner, vif=marks))
            elif vif.device:
                vif = self._tap_in_linux_bridge(vif, other, owner)
            self._remark(end, owner, vif, lost)

    def _lost(self, end: str, vif: Vif) -> str:
        """Protection that a NIC loses on Open vSwitch, and that of its VLAN interfaces."""
        found = (said(lost_protection(self.topology, one, vif)) for one in (end, *self.tagged[end]))
        return next(filter(None, found), "")

    def vlan(self, link: Link, owner: Owner) -> None:
        """Give a guest's VLAN interface a port of its own, to which the TAP's port hands its frames over."""
        for end, other in link.ways:
            name, interface = split_end(end)
            node = self.topology.nodes[name]
            if not isinstance(node, Vm):
                continue
            vif = self.facts.vms.vif(VifKey(node.domain, interface))
            if end in self.coming and not vif.ours:
                continue
            self._remark(end, owner, vif, "")
            device = self.ports.get((other, carrier_of(end)))
            if device is None:
                continue
            near, far = self._device(other, end), self._device(end, other)
            self._port(other, end, near, OvsPortSpec(owner, "patch", far))
            tagged = Owner(self.topology.name, f"interfaces/{end}")
            self.ovs.ports[PortKey(other, far)] = OvsPortSpec(tagged, "patch", near)
            self.vlans[other, end] = VlanPorts(device, PortKey(other, far), tag_of(interface))

    def _remark(self, end: str, link: Owner, vif: Vif, lost: str) -> None:
        """Remark on the link and the interface of a NIC that has no port now, or bypasses the switch."""
        if vif.status != "in-sync":
            self.remarks[link] = Remark(vif.status, vif.reason)
        interface = self.topology.interface(end)
        node, name = self.topology.nodes[split_end(end)[0]], split_end(end)[1]
        if interface is None or not isinstance(node, Vm):
            return
        remark = self._nic_remark(end, longest(node, name, self.mtus), vif, lost)
        if remark is not None:
            self.remarks[Owner(self.topology.name, f"interfaces/{end}")] = remark

    def _nic_remark(self, end: str, network: str, vif: Vif, lost: str) -> Remark | None:
        """lost: protection that it has lost, or would lose, as `said`."""
        unprotected = unenforced(self.topology, end, vif)
        if unprotected:
            return Remark("failed", f"{unprotected}; {ENFORCEABLE}")
        if vif.status != "in-sync":
            return Remark(vif.status, vif.reason if vif.device else join_sentences((vif.reason, lost)))
        long = "; ".join(too_long(vif.mtu, network, self.mtus[network]) or ())
        reason = join_sentences((long, f"{lost} ({UNPLUGGED})" if lost else ""))
        return Remark("in-sync", reason) if reason else None

    def _tap_in_linux_bridge(self, vif: Vif, bridge: str, owner: Owner) -> Vif:
        """A TAP that libvirt itself puts there is left as it is, without a mark."""
        if vif.ovs_bridge:
            where = vif.ovs_bridge.partition(" ")[0]
            reason = (
                f"libvirt has attached the NIC's TAP device to Open vSwitch bridge '{where}'; link the "
                "interface to an Open vSwitch bridge instead of a Linux bridge"
            )
            return replace(vif, status="pending", reason=reason)
        former = _former(vif, bridge)
        if not former.partition(" ")[0] == bridge == vif.master:
            self.netlink.taps[vif.device] = TapSpec(owner, former, master=bridge)
        return vif

    def _patch(self, link: Link, owner: Owner) -> None:
        name = {end: self._device(end, other) for end, other in link.ways}
        for end, other in link.ways:
            self._port(end, other, name[end], OvsPortSpec(owner, "patch", name[other]))

    def _veth(self, link: Link, owner: Owner) -> None:
        ends = [self._veth_end(end, other) for end, other in link.ways]
        first, second = sorted(ends, key=lambda end: (end.namespace, end.name))
        self.netlink.veths[owner.text] = VethSpec(owner, first, second)
        for end, other in link.ways:
            if isinstance(self.topology.nodes.get(end), Bridge):
                self._port(end, other, self._device(end, other), OvsPortSpec(owner))

    def _veth_end(self, end: str, other: str) -> VethEnd:
        interface = self.topology.interface(end)
        if interface is None:
            linux = isinstance(self.topology.nodes[end], LinuxBridge)
            # Packets from the host or a guest through a Linux bridge may lack a checksum, too.
            leaves = linux and isinstance(self.topology.nodes.get(other), Bridge)
            return VethEnd(
                ROOT,
                self._device(end, other),
                self._mtu(end, other),
                master=end if linux else None,
                tx_checksum=self.tx_checksum or not leaves,
            )
        return self._inside(end, interface)

    def _inside(self, end: str, interface: Interface) -> VethEnd:
        """The end of a veth pair that is an interface of a namespace."""
        namespace, name = split_end(end)
        return VethEnd(
            namespace,
            name,
            self._endpoint_mtu(interface),
            mac=self.topology.endpoint_mac(end),
            addresses=frozenset(interface.ip),
            tx_checksum=self.tx_checksum,
        )

    def _mtu(self, end: str, other: str) -> int:
        """MTU of both ends: the endpoint's, the Linux bridge's network's, or a tagged trunk's."""
        for name in (end, other):
            interface = self.topology.interface(name)
            if interface is not None:
                return self._endpoint_mtu(interface)
        for name in (end, other):
            node = self.topology.nodes[name]
            if isinstance(node, LinuxBridge):
                return self.mtus[node.network]
        return self.trunk_mtu

    def _endpoint_mtu(self, interface: Interface) -> int:
        return interface.mtu or self.mtus[interface.network]

    def heartbeat(self, uplink: str, bridge: str) -> None:
        """Add the ports of an uplink's heartbeats: the two ends of a patch on one bridge.

        Open vSwitch sends and hears them at the first, and the flows of the second lead to the uplink, which
        may be a bond.
        """
        if (bridge, uplink) not in self.ports:
            return
        owner = Owner(self.topology.name, f"nodes/{uplink}")
        first, second = (device_name(self.topology.name, uplink, f"{bridge}::{end}") for end in "ab")
        number = mark(self.topology.name, uplink)
        self._port(bridge, heartbeat_end(uplink), second, OvsPortSpec(owner, "patch", first))
        self.ovs.ports[PortKey(bridge, first)] = OvsPortSpec(owner, "patch", second, heartbeat=number)

    def service(self, place: ServicePlace) -> None:
        """Add the namespace of a network's DHCP and DNS service, and its link to the bridge."""
        owner = Owner(self.topology.name, f"networks/{place.network}")
        link = Owner(self.topology.name, f"networks/{place.network}/{place.bridge}")  # pairs differ by owner
        addresses = frozenset(map(str, service_addresses(self.topology, place.network)))
        mtu, mac = self.mtus[place.network], self.topology.service_mac(place.network)
        inside = VethEnd(
            place.namespace, DEVICE, mtu, mac=mac, addresses=addresses, tx_checksum=self.tx_checksum
        )
        self.netlink.namespaces[place.namespace] = NamespaceSpec(owner, frozenset())
        self.netlink.veths[link.text] = VethSpec(link, VethEnd(ROOT, place.namespace, mtu), inside)
        self._port(place.bridge, service_end(place.network), place.namespace, OvsPortSpec(owner))

    def tunnel(self, tunnel: Tunnel) -> None:
        name = device_name(self.topology.name, tunnel.towards, tunnel.bridge)
        spec = OvsPortSpec(tunnel.owner, tunnel.kind, tunnel=tunnel.spec)
        self._port(tunnel.bridge, tunnel.towards, name, spec)

    def _device(self, end: str, other: str) -> str:
        """The name of the device at `end`, derived from what it leads to."""
        return device_name(self.topology.name, other, end)
