"""What a topology's bridges have whatever the numbers of ports are: paths, memberships, known MACs. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from vswitchctl.compiler.endpoints import End, port_security, shared_ranges
from vswitchctl.compiler.kept_ends import KeptEnds
from vswitchctl.compiler.kept_macs import KeptMacs, Macs, Seen, Way
from vswitchctl.compiler.kept_ports import Kept
from vswitchctl.compiler.learning import learn_limit, network_limits
from vswitchctl.compiler.wiring import HOST_END
from vswitchctl.features.lan.compile import LanPlan, heartbeat_end
from vswitchctl.features.nat.compile import NatPlan
from vswitchctl.features.qos.compile import limits_what_comes_in, port_limits
from vswitchctl.features.routing.compile import narrowed, switch_routers
from vswitchctl.model.device_names import service_end
from vswitchctl.model.document.derived_macs import vlan_probe_station
from vswitchctl.model.document.placement import HOME, placement
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import (
    SERVICE,
    Coverage,
    Membership,
    PortAcl,
    SwitchPort,
    SwitchRouter,
    VlanHandover,
    VlanResponder,
)
from vswitchctl.model.topology import LinuxBridge, Overlay, Topology, Uplink
from vswitchctl.topology.graph.failed_tunnels import Failed
from vswitchctl.topology.graph.mtu import narrow_networks
from vswitchctl.topology.graph.paths import Forwarding, forwarding, wires
from vswitchctl.topology.queries.hashed_numbers import Names

UNKNOWN = Coverage(covers_in=True, covers_out=True, rejects_in=True, rejects_out=True)
"""Coverage of a set before its rules are compiled."""


def learning_networks(topology: Topology) -> frozenset[str]:
    """Networks that reach undeclared devices: behind a Linux bridge or an uplink."""
    found = set[str]()
    for node in topology.nodes.values():
        if type(node) is LinuxBridge:  # `isinstance` is slow for others
            found.add(node.network)
        elif type(node) is Uplink:
            found.update(node.trunk, [node.network] if node.network else [])
    return frozenset(found)


class Site(NamedTuple):
    """The part of a topology on this host: its Open vSwitch bridges. vnis: network -> its VNI.

    failed: tunnels, on any host, that carry nothing. between: (end, bridge) of VMs in live migration: bridges
    that send to or receive from them without having them.
    """

    bridges: frozenset[str]
    vnis: Mapping[str, int]
    failed: Failed = frozenset()
    between: frozenset[tuple[str, str]] = frozenset()


class Numbered(NamedTuple):
    """A port with a number. towards: the end or switch that it leads to. owner: the link.

    vlan: of a VLAN interface, the ports that its frames come and go by.
    """

    bridge: str
    towards: str
    ofport: int
    owner: Owner
    vlan: VlanHandover | None = None


class KeptLayout(NamedTuple):
    """The ports of a layout, and its interfaces as each bridge reaches them."""

    ports: Kept[SwitchPort]
    macs: KeptMacs


class _View(NamedTuple):
    """A network's interfaces, seen from a bridge. asks: whether some are there.

    towards, own: what the ports lead to by which it reaches each of them, and to which it is linked.
    """

    asks: bool
    ways: tuple[Way, ...]
    towards: list[tuple[str, str]]
    own: list[tuple[str, str]]


class SwitchPlan:
    """What does not depend on port numbers, and a cache of ports and MACs with their last numbers."""

    def __init__(
        self,
        ends: KeptEnds,
        kept: KeptLayout,
        topology: Topology,
        tags: Mapping[str, int],
        zones: Mapping[str, int],
        meters: Mapping[str, int],
        acl_sets: Mapping[Names, int],
        site: Site,
    ) -> None:
        self._kept = kept
        kept.ports.begin(topology.networks, topology.qos)
        kept.macs.begin()
        self.topology = topology
        self.ends = ends(topology)
        self.site = site
        self.places = placement(topology)
        overlays = sorted(name for name, node in topology.nodes.items() if type(node) is Overlay)
        self.meshes = {name: number for number, name in enumerate(overlays, 1)}
        self.tags = tags
        self.zones = zones
        self.meters = meters
        self.acl_sets = acl_sets
        limited = self.ends if topology.qos else ()
        self.limited_to = [end for end in limited if limits_what_comes_in(topology, end)]
        uplinks = {name: node for name, node in topology.nodes.items() if type(node) is Uplink}
        self.shared = {name: HOST_END.format(name) for name, node in uplinks.items() if node.shared_with_host}
        trunks = [(end, host) for end, host in self.shared.items() if uplinks[end].trunk]
        self.natives = dict(trunks) | {host: end for end, host in trunks}
        self.reach_unknown = learning_networks(topology) | {
            end.interface.network for end in self.ends.values() if end.any_mac
        }
        self.learn_limits = network_limits(topology, self.ends)
        self.shared_ranges = shared_ranges((end, one.interface) for end, one in self.ends.items())
        self.links = links = wires(topology, site.failed)
        self.routers = switch_routers(topology, tags, links)
        self.gateways = {net.tag: net.mac for _, router in self.routers for net in router.networks}
        self.memberships: dict[tuple[str, str], list[Membership]] = defaultdict(list)
        self._members: dict[tuple[str, int], Membership] = {}
        further = defaultdict[str, set[str]](set)
        for end, bridge in site.between:
            if end in self.ends:
                further[self.ends[end].interface.network].add(bridge)
        self.paths = {
            network: forwarding(topology, network, links, further.get(network, ()))
            for network in topology.networks
        }
        self.nats = NatPlan(topology, tags, zones, links, self.paths, site.bridges)
        self.lans = LanPlan(topology, links, tags, self.paths, site.bridges, self.nats)
        for network, paths in self.paths.items():
            self._memberships(network, paths)
        for uplink, (bridge, network) in self.lans.watched.items():
            part = Membership(tags[network], None, flood=False, learn=False, gateway=True)
            self.memberships[bridge, heartbeat_end(uplink)].append(part)
        self._views: dict[tuple[str, str], _View] = {}
        self._narrow = narrow_networks(topology)
        self._routers: dict[str, tuple[SwitchRouter, ...]] = {}
        self._ports: dict[tuple[str, str], SwitchPort] = {}

    def routers_of(self, bridge: str) -> tuple[SwitchRouter, ...]:
        """Routers of a bridge, cached."""
        if bridge not in self._routers:
            mtus = self._narrow(self.places.get(bridge, HOME))
            by_tag = {self.tags[network]: mtu for network, mtu in mtus.items()}
            self._routers[bridge] = tuple(
                narrowed(router, by_tag) for entries, router in self.routers if bridge in entries
            )
        return self._routers[bridge]

    def port(self, at: Numbered) -> SwitchPort:
        """The switch port, cached while its number is the same."""
        place = at.bridge, at.towards
        known = self._ports.get(place)
        port = self._made(at) if known is None else known
        if port.ofport != at.ofport or port.vlan != at.vlan:
            port = port._replace(ofport=at.ofport, vlan=at.vlan)
        if port is not known:
            self._ports[place] = port
        return port

    def _made(self, at: Numbered) -> SwitchPort:
        """The port, kept from the former layout where it is the same."""
        place, towards = (at.bridge, at.towards), at.towards
        memberships = tuple(self.memberships.get(place) or self._expected(towards))
        end = self.ends.get(towards)
        own = self.topology.nodes.get(towards) if end is None else end.interface
        acls = None if end is None else self._acls(towards, end)
        responder = self._responder(towards, own) if type(own) is Uplink else None
        inputs = at.owner, own, memberships, acls, self.meters.get(towards), responder
        known = self._kept.ports.get(place, inputs)
        if known is not None:
            return known
        port = SwitchPort(
            at.ofport,
            at.owner,
            memberships,
            endpoint=end is not None,
            security=None if end is None else port_security(end),
            acl=None if end is None or acls is None else PortAcl(end.owner, *acls, UNKNOWN),
            limits=port_limits(self.topology, self.meters, towards),
            vlan=at.vlan,
            outside=isinstance(own, Uplink),
            responder=responder,
        )
        return self._kept.ports.keep(place, inputs, port)

    def _responder(self, name: str, uplink: Uplink) -> VlanResponder | None:
        """Return the VLANs that an uplink shares with other uplinks, or None if it shares no VLAN."""
        vids = tuple(
            uplink.trunk.get(network)
            for network, lans in sorted(self.links.lans.items())
            if name in lans and any(other != name and lan == lans[name] for other, lan in lans.items())
        )
        return VlanResponder(vlan_probe_station(self.topology.name, name), vids) if vids else None

    def _expected(self, end: str) -> Iterator[Membership]:
        """Membership of a VM at another bridge: so its port is ready before it migrates here."""
        if end in self.ends:
            yield self._membership(end, self.ends[end].interface.network)

    def _membership(self, end: str, network: str) -> Membership:
        known = self.ends.get(end)
        if known is not None:
            return self._of_interfaces(network, known.learned)
        node = self.topology.nodes.get(end)
        vid = node.trunk.get(network) if isinstance(node, Uplink) else None
        limit = learn_limit(self.topology, end)
        return Membership(
            *(self.tags[network], vid),
            flood=True,
            learn=limit > 0,
            limit=limit,
            gateway=self.lans.leads(end, network),
        )

    def _of_interfaces(self, network: str, limit: int) -> Membership:
        """That of all interfaces of a network with the same limit."""
        found = self._members.get((network, limit))
        if found is None:
            found = Membership(self.tags[network], None, flood=True, learn=limit > 0, limit=limit)
            self._members[network, limit] = found
        return found

    def macs(self, network: str, bridge: str, ofports: Mapping[tuple[str, str], int]) -> Macs:
        """The interfaces of a network as a bridge reaches them. ofports: by bridge, and what they lead to."""
        at = network, bridge
        if at not in self._views:
            self._views[at] = self._view(network, bridge)
        asks, ways, towards, own = self._views[at]
        numbers = tuple(map(ofports.get, towards)), tuple(map(ofports.get, own))
        shared = self.shared_ranges.get(network, ())
        return self._kept.macs(network, bridge, Seen(self.tags[network], asks, shared, ways, *numbers))

    def _view(self, network: str, bridge: str) -> _View:
        paths = self.paths[network]
        found = [
            (end, known, switch)
            for end, switch in paths.attached.items()
            if (known := self.ends.get(end)) is not None
        ]
        hops = {switch: paths.next_hop.get((bridge, switch), "") for switch in {one[2] for one in found}}
        return _View(
            bridge in hops,
            tuple([Way(end, known, switch == bridge) for end, known, switch in found]),
            [(bridge, end if switch == bridge else hops[switch]) for end, _, switch in found],
            [(bridge, end) for end, _, _ in found],
        )

    def owner(self, entity: str) -> Owner:
        return Owner(self.topology.name, entity)

    def _acls(self, towards: str, end: End) -> tuple[int, int] | None:
        """Conntrack zone and set of ACLs of a port that leads to an interface with any."""
        if not end.interface.acls:
            return None
        return self.zones[towards], self.acl_sets[end.interface.acls]

    def _memberships(self, network: str, paths: Forwarding) -> None:
        tag = self.tags[network]
        if self.topology.networks[network].dhcp is not None:
            part = Membership(tag, None, flood=False, learn=False, mesh=SERVICE)
            for bridge in self.site.bridges:
                self.memberships[bridge, service_end(network)].append(part)
        for end, switch in paths.attached.items():
            if switch in self.site.bridges:
                found = self._membership(end, network)
                self.memberships[switch, end].append(found)
                if found.vid is None and end in self.shared:
                    self.memberships[switch, self.shared[end]].append(found)
        for at in paths.switches & self.site.bridges:
            for towards, mesh, flood in paths.around(at):
                linux = isinstance(self.topology.nodes[towards], LinuxBridge)
                tunnelled = self.places.get(at) != self.places.get(towards)
                vid = None if linux or tunnelled else tag
                limit = learn_limit(self.topology, towards) if linux else self.learn_limits[network]
                learn = flood and limit > 0
                self.memberships[at, towards].append(
                    Membership(
                        tag, vid, flood, learn, limit if learn else 0,
                        vni=self.site.vnis[network] if tunnelled else None,
                        mesh=self.meshes.get(mesh, 0),
                    )
                )  # fmt: skip
