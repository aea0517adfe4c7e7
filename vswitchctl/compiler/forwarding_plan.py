"""Calculate the forwarding paths between switches, and the networks that each port carries.

The results do not depend on OpenFlow port numbers.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

from vswitchctl.compiler.cache import Step, step
from vswitchctl.compiler.endpoints import Endpoint, all_endpoints
from vswitchctl.compiler.feature_hooks import Amendments, Memberships, amend, collect_amendments
from vswitchctl.compiler.inputs import FAILED_TUNNELS, FORMER_BRIDGES, LAYOUT, TAGS, VNIS, uplink_nodes
from vswitchctl.compiler.learning import learn_limit, learning_networks, network_limits
from vswitchctl.compiler.migration_ports import find_migration_bridges
from vswitchctl.compiler.wiring import host_wiring
from vswitchctl.compiler.wiring_builder import HOST_END, Wiring
from vswitchctl.model.document.placement import placement
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import Membership
from vswitchctl.model.topology import LinuxBridge, Overlay, Topology, Uplink
from vswitchctl.topology.graph.failed_tunnels import FailedLinks
from vswitchctl.topology.graph.paths import Neighbour, forwarding, wires


class Site(NamedTuple):
    """The runtime data that this host needs to calculate the forwarding paths of a topology.

    - `bridges` names this host's Open vSwitch bridges.
    - `failed` contains the broken tunnels of all hosts.
    - `between` pairs each interface of a migrating VM with its bridge on the VM's previous or next host.
    """

    bridges: frozenset[str]
    vnis: Mapping[str, int]
    failed: FailedLinks = frozenset()
    between: frozenset[tuple[str, str]] = frozenset()


@step(LAYOUT, host_wiring, VNIS, FAILED_TUNNELS, FORMER_BRIDGES, compare=True)
def _site(
    layout: Topology,
    wiring: Wiring,
    vnis: Mapping[str, int],
    failed: FailedLinks,
    former: frozenset[tuple[str, str]],
) -> Site:
    bridges = frozenset(name for name in wiring.ovs.bridges if name in layout.nodes)
    return Site(bridges, vnis, failed, find_migration_bridges(layout, wiring, former))


class ForwardingPlan:
    """The forwarding paths between the switches of a topology, for each network.

    `bridges` lists this host's bridges in the order of the topology file.
    """

    def __init__(
        self,
        topology: Topology,
        ends: Mapping[str, Endpoint],
        uplinks: Mapping[str, Uplink],
        tags: Mapping[str, int],
        site: Site,
    ) -> None:
        self.topology = topology
        self.ends = ends
        self.tags = tags
        self.site = site
        self.bridges = tuple(filter(site.bridges.__contains__, topology.nodes))
        self.places = placement(topology)
        overlays = sorted(name for name, node in topology.nodes.items() if type(node) is Overlay)
        self.meshes = {name: number for number, name in enumerate(overlays, 1)}
        self.host_ends = {
            name: HOST_END.format(name) for name, node in uplinks.items() if node.shared_with_host
        }
        trunks = [(end, host) for end, host in self.host_ends.items() if uplinks[end].trunk]
        self.natives = dict(trunks) | {host: end for end, host in trunks}
        self.learning_networks = learning_networks(topology) | {
            end.interface.network for end in ends.values() if end.any_mac
        }
        self.links = wires(topology, site.failed)
        migration_bridges = defaultdict[str, set[str]](set)
        for end, bridge in site.between:
            if end in ends:
                migration_bridges[ends[end].interface.network].add(bridge)
        self.paths = {
            network: forwarding(topology, network, self.links, migration_bridges.get(network, ()))
            for network in topology.networks
        }

    def owner(self, entity: str) -> Owner:
        return Owner(self.topology.name, entity)

    def bridges_of(self, network: str) -> list[str]:
        """Return the bridges of this host that carry a network."""
        return sorted(self.paths[network].switches & self.site.bridges)

    def branches(self, network: str, bridge: str) -> list[Neighbour]:
        """Return the neighbours of a bridge in the broadcast tree of a network."""
        return [neighbour for neighbour in self.paths[network].around(bridge) if neighbour.flood]

    def attached_ends(self, network: str, bridge: str) -> list[str]:
        """Return the interfaces and uplinks of a network that are linked to a bridge."""
        return [end for end, switch in self.paths[network].attached.items() if switch == bridge]


forwarding_plan = Step(ForwardingPlan, LAYOUT, all_endpoints, uplink_nodes, TAGS, _site)


@step(forwarding_plan, collect_amendments(lambda hooks: hooks.memberships))
def port_memberships(
    plan: ForwardingPlan, amendments: Amendments[Memberships]
) -> dict[tuple[str, str], tuple[Membership, ...]]:
    """Return the networks that each port carries, keyed by (bridge, connected interface or switch)."""
    memberships: Memberships = defaultdict(list)
    learn_limits = network_limits(plan.topology, plan.ends)
    for network, paths in plan.paths.items():
        for end, switch in paths.attached.items():
            if switch in plan.site.bridges:
                membership = end_membership(plan, end, network)
                memberships[switch, end].append(membership)
                if membership.vid is None and end in plan.host_ends:
                    memberships[switch, plan.host_ends[end]].append(membership)
        for bridge in plan.bridges_of(network):
            for neighbour in paths.around(bridge):
                membership = _link_membership(plan, network, bridge, neighbour, learn_limits[network])
                memberships[bridge, neighbour.switch].append(membership)
    amend(memberships, amendments)
    return {place: tuple(networks) for place, networks in memberships.items()}


def end_membership(plan: ForwardingPlan, end: str, network: str) -> Membership:
    """Return the VLAN and MAC learning settings of an edge port for one network.

    `end` names the interface or uplink that is connected to the port.
    """
    endpoint = plan.ends.get(end)
    if endpoint is not None:
        return _edge_membership(plan.tags[network], None, endpoint.learned)
    node = plan.topology.nodes.get(end)
    vid = node.trunk.get(network) if isinstance(node, Uplink) else None
    return _edge_membership(plan.tags[network], vid, learn_limit(plan.topology, end))


@lru_cache(maxsize=4096)  # Ports with equal settings share one cached `Membership` object.
def _edge_membership(tag: int, vid: int | None, limit: int) -> Membership:
    return Membership(tag, vid, flood=True, learn=limit > 0, limit=limit)


def _link_membership(
    plan: ForwardingPlan, network: str, bridge: str, neighbour: Neighbour, network_limit: int
) -> Membership:
    """Return the VLAN, flooding and MAC learning settings of an inter-switch port for one network."""
    peer, mesh, flood = neighbour
    tag = plan.tags[network]
    is_linux = isinstance(plan.topology.nodes[peer], LinuxBridge)
    is_tunnel = plan.places.get(bridge) != plan.places.get(peer)
    limit = learn_limit(plan.topology, peer) if is_linux else network_limit
    learn = flood and limit > 0
    return Membership(
        tag,
        None if is_linux or is_tunnel else tag,
        flood,
        learn,
        limit if learn else 0,
        vni=plan.site.vnis[network] if is_tunnel else None,
        mesh=plan.meshes.get(mesh, 0),
    )
