"""List the open connections that a change would cut, and report the cases that cannot be predicted.

A host reads its conntrack entries unless the change is an addition that takes nothing away. It examines at
most 50,000 entries, and lists at most 2,000 connections. For ACLs and NAT, it asks the code that ends
connections after a change. It asks the model in `reachability/` about all others, before and after the
change, so a key that the model learns needs no check here. Beyond 200 questions, a connection is listed as
unknown if `losses.py` or a changed path concerns it.

If a new route diverts only traffic that NAT tracks, the plan lists just the connections with its destination.

A connection is identified by the addresses of its two sockets, so it counts once although several zones and
hosts track it. If a NAT router loses its zone, a connection may survive when its client sends first, and is
therefore listed as unknown. Outbound UDP only pauses, as after any timeout of NAT, and a translation that
either side restores is not listed. A connection of a removed port forward that did not translate the port is
unknown too, because the server's next packet restores it as an outbound connection.

Changed paths
-------------
A connection is at risk if it loses a path, or if it will cross a part that its network has not used, namely a
VLAN ID, a NIC, a bond or the end of a tunnel. No probe can decide that, because a host sends nothing in a
VLAN before it has it. A detour across known parts does not count, and neither does a gateway that moves to
another host.

Replies from a LAN are routed on the active gateway host, so only the host that translates a connection judges
it. If an endpoint may forward the packets, their course is unknown and any changed part counts.

Dead connections
----------------
The plan leaves a conntrack entry out if the present ACLs of the other end deny it, if a FIN has no answer, if
its VM on this host is stopped, or if nothing can have its peer's address. Anything else would take a probe,
and a plan sends no packets to endpoints. A host knows only its own entries, so it still lists a connection
whose FIN has not reached it.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Final

from vswitchctl.changes.feature_hooks import Cuts, HostChange, PlanHooks
from vswitchctl.changes.rewiring import Rewiring
from vswitchctl.errors import VswitchctlError
from vswitchctl.features.conntrack.changed_paths import ChangedPaths
from vswitchctl.features.conntrack.connection_paths import ConnectionPaths, read_gateway_host
from vswitchctl.features.conntrack.dead_connections import find_stopped_vms, without_dead
from vswitchctl.features.conntrack.losses import Losses
from vswitchctl.features.conntrack.open_connections import OpenConnection, OpenConnections
from vswitchctl.features.conntrack.outdated_translations import translations
from vswitchctl.features.conntrack.plan_connections import Verdicts, find_abandoned_networks, keeps_zone
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.interruptions import (
    CutConnection,
    InterruptionKind,
    InterruptionView,
    describe_cut,
)
from vswitchctl.runtime.plurals import counted
from vswitchctl.topology.queries.emulated_links import links_with_total_loss
from vswitchctl.topology.queries.routing import next_hop_network
from vswitchctl.topology.similar_names import list_some

MAX_LISTED: Final = 2_000
"""A host lists at most this many connections, and only counts the others."""


class _Risks:
    """The interfaces and the routers whose connections a change may cut, on all hosts."""

    def __init__(self, change: HostChange) -> None:
        before = change.before
        after = change.after
        self.rewiring = change.rewiring
        self.losses = Losses(self.rewiring)
        # These interfaces lose their conntrack entries in the change.
        self.forgetful = set[str]()
        self.changed_nat_routers = set[str]()
        self.abandoned = find_abandoned_networks(self.rewiring)
        self.paths = ChangedPaths(change)
        if after is None or self.rewiring.is_unchanged:
            return
        for end in self.rewiring.touched:
            successor = self.rewiring.successor(end) or ""
            if _is_tracked(after, successor) and not keeps_zone(before, after, end, successor):
                self.forgetful.add(end)
        for name in before.topology.routers:
            if _changes_nat(self.rewiring, before, after, name):
                self.changed_nat_routers.add(name)

    def __bool__(self) -> bool:
        return bool(self.losses.rules or self.concern_peers)

    @property
    def concern_peers(self) -> bool:
        """Check whether a connection may be cut that only the zone of its other end knows."""
        changes_paths = self.rewiring.disturbed or self.rewiring.rerouted or self.paths
        loses_peers = self.abandoned or self.losses.are_beyond_rules or any(self.rewiring.diverted.values())
        return bool(self.forgetful or self.changed_nat_routers or changes_paths or loses_peers)


def _is_tracked(stored: Stored, end: str) -> bool:
    """Check whether an interface uses a zone. A declared one has it even if its ACLs are not attached."""
    interface = stored.topology.interface(end)
    return end in stored.zones and interface is not None and bool(interface.acls)


def _changes_nat(rewiring: Rewiring, before: Stored, after: Stored, router: str) -> bool:
    """Check whether a router with NAT rules gets other rules, is removed or loses its entries."""
    rules = translations(before.topology, router)
    if rules is None:
        return False
    successor = rewiring.router_after(router)
    if successor is None or rules != translations(after.topology, successor):
        return True
    return not keeps_zone(before, after, Section.ROUTERS.id(router), Section.ROUTERS.id(successor))


def find_cuts(change: HostChange) -> Cuts:
    risks = _Risks(change)
    if risks:
        return Cuts(are_possible=True, interruptions=list(_list_interruptions(change, risks)))
    if not _may_worsen(risks.rewiring):
        return Cuts()
    # No known loss is involved, so only the model's own findings are worth a line.
    found = [entry for entry in _open_connections_at_risk(change, risks) if entry.connections]
    return Cuts(are_possible=bool(found), interruptions=found)


def _may_worsen(rewiring: Rewiring) -> bool:
    """Check whether a change alters an existing part of the layout."""
    has_other_losses = links_with_total_loss(rewiring.old) != links_with_total_loss(rewiring.new)
    return not rewiring.is_unchanged or has_other_losses


def _list_interruptions(change: HostChange, risks: _Risks) -> Iterator[InterruptionView]:
    yield from _untried_parts(risks.paths)
    yield from _untracked(change.before, risks)
    for network, risk in risks.paths.of_exits.items():
        if risk.is_lost:
            yield InterruptionView(
                kind=InterruptionKind.UNKNOWN,
                entity=Section.NETWORKS.id(network),
                message=f"may cut connections of undeclared machines in network '{network}', because a way "
                "to them goes away",
            )
    for network in risks.abandoned:
        yield InterruptionView(
            kind=InterruptionKind.UNKNOWN,
            entity=Section.NETWORKS.id(network),
            message=f"may cut connections of undeclared machines in the removed network '{network}'",
        )
    for network in _networks_with_next_hops_at_risk(risks):
        yield InterruptionView(
            kind=InterruptionKind.UNKNOWN,
            entity=Section.NETWORKS.id(network),
            message=f"may cut connections of undeclared machines behind a next hop in network '{network}'",
        )
    yield from _open_connections_at_risk(change, risks)


def _untried_parts(paths: ChangedPaths) -> Iterator[InterruptionView]:
    """Name the VLANs, uplinks and tunnels that traffic will cross for the first time."""
    networks_by_parts = defaultdict[frozenset[str], list[str]](list)
    for network, risk in sorted(paths.of_networks.items()):
        if risk.untried:
            networks_by_parts[risk.untried].append(network)
    for parts, networks in networks_by_parts.items():
        is_single = len(networks) == 1
        names = list_some([f"'{network}'" for network in networks])
        effect = (
            f"may cut the traffic of {'network' if is_single else 'networks'} {names} across "
            f"{list_some(sorted(parts))} if the physical network does not carry it"
        )
        yield InterruptionView(
            kind=InterruptionKind.UNKNOWN,
            entity=Section.NETWORKS.id(networks[0]) if is_single else "",
            message=f"{effect}, so apply this change with --confirm",
            effect=effect,
        )


def _networks_with_next_hops_at_risk(risks: _Risks) -> Iterator[str]:
    """Yield the inside networks with a next hop whose router changes its paths or its NAT."""
    old = risks.rewiring.old
    for name, router in old.routers.items():
        with_next_hops = {next_hop_network(old, router, route) for route in router.routes}
        with_next_hops -= risks.rewiring.returned_networks
        for network in router.networks:
            is_changed = name in risks.changed_nat_routers or network in risks.rewiring.rerouted
            if is_changed and network in with_next_hops and network not in risks.abandoned:
                yield network


def _open_connections_at_risk(change: HostChange, risks: _Risks) -> Iterator[InterruptionView]:
    """Read this host's connections, and name those that the change cuts or may cut."""
    host = change.loop.host
    if change.switch is None or not change.before.concerns(host):
        return
    try:
        names = change.switch.read_names()
        connections = OpenConnections(
            risks.rewiring,
            names,
            change.switch.appctl,
            change.loop.snapshot().last_pass.desired.answers_for,
            None if risks.concern_peers or _may_worsen(risks.rewiring) else risks.losses.rules,
        )
    except VswitchctlError as error:
        yield _unknown(f"may cut connections on host '{host}', which cannot list them: {error.message}", host)
        return
    live = without_dead(risks.rewiring, connections, find_stopped_vms(risks.rewiring, names))
    paths = ConnectionPaths(risks.paths, host, partial(read_gateway_host, change))
    verdicts = Verdicts(change, risks.losses, paths.risk, live)
    cut = list(verdicts.cut.values())
    yield from _describe(risks.rewiring, cut[:MAX_LISTED], host, InterruptionKind.CONNECTIONS)
    if len(cut) > MAX_LISTED:
        yield _unknown(f"cuts {counted(len(cut) - MAX_LISTED, 'more connection')} on host '{host}'", host)
    doubtful = list(verdicts.doubtful.values())
    yield from _describe(risks.rewiring, doubtful[:MAX_LISTED], host, InterruptionKind.UNKNOWN)
    paused = list(verdicts.paused.values())
    yield from _describe(risks.rewiring, paused[:MAX_LISTED], host, InterruptionKind.PAUSED)
    if not connections.is_complete or max(len(doubtful), len(paused)) > MAX_LISTED:
        yield _unknown(f"may cut more connections on host '{host}', which has too many to examine", host)


def _unknown(message: str, host: str) -> InterruptionView:
    return InterruptionView(kind=InterruptionKind.UNKNOWN, hosts=(host,), message=message)


def _untracked(before: Stored, risks: _Risks) -> Iterator[InterruptionView]:
    """Name the interfaces at risk whose connections the switch does not track, or not all."""
    rewiring = risks.rewiring
    stateless = {
        name
        for name, rules in rewiring.old.acls.items()
        if any(rule.action == "allow" and not rule.stateful for rule in rules)
    }
    ends = []
    may_lose_path = {*rewiring.disturbed, *risks.paths.of_interfaces}
    for end in sorted({*risks.losses.list_untracked(), *risks.forgetful, *may_lose_path}):
        interface = rewiring.interfaces.get(end)
        if interface is not None and (not _is_tracked(before, end) or stateless.intersection(interface.acls)):
            ends.append(end)
    if ends:
        names = list_some([rewiring.label(end) for end in ends])
        yield InterruptionView(
            kind=InterruptionKind.UNKNOWN,
            endpoints=tuple(ends),
            message=f"may cut connections of {names}, which cannot be listed, because only stateful ACLs and "
            "NAT track connections",
        )


def _describe(
    rewiring: Rewiring, connections: Iterable[OpenConnection], host: str, kind: InterruptionKind
) -> Iterator[InterruptionView]:
    """Yield an entry for each client, server and service."""
    groups = defaultdict[tuple[str, tuple[str, ...]], list[OpenConnection]](list)
    for connection in connections:
        ends = tuple(filter(None, (connection.client or connection.hidden_client, connection.server)))
        groups[_route(rewiring, connection), ends].append(connection)
    alphabetical = sorted(groups)  # Groups of the same size keep this order.
    largest_first = sorted(alphabetical, key=lambda key: len(groups[key]), reverse=True)
    for route, ends in largest_first:
        found = groups[route, ends]
        yield InterruptionView(
            kind=kind,
            endpoints=ends,
            hosts=(host,),
            route=route,
            count=len(found),
            connections=tuple(CutConnection(**connection.sockets._asdict()) for connection in found),
            message=describe_cut(kind, len(found), route),
        )


def _route(rewiring: Rewiring, connection: OpenConnection) -> str:
    sockets = connection.sockets
    end = connection.client or connection.hidden_client
    client = rewiring.label(end) if end else sockets.source
    server = f"[{sockets.destination}]" if ":" in sockets.destination else sockets.destination
    if connection.server:
        server = rewiring.label(connection.server)
    protocol = "" if sockets.protocol == "tcp" else f" ({sockets.protocol})"
    return f"from {client} to {server}:{sockets.destination_port}{protocol}"


HOOKS = PlanHooks(cuts=find_cuts)
