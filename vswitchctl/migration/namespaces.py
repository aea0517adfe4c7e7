"""Migration of network namespaces between hosts, as guests of `state_machine.py`. Pure.

No libvirt reports where one runs: it is on the host that it was handed over to, on request.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Set
from functools import cache

from vswitchctl.migration.state_machine import Guest, GuestState
from vswitchctl.model.document.placement import placement
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.migrated_vms import Arrival, Move
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import Namespace, Topology, link_name, links_of
from vswitchctl.topology.queries.current_hosts import bases, whereabouts


def namespaces(
    host: str,
    sent: Mapping[tuple[str, str], str],
    moves: Collection[Move],
    coming: Set[tuple[str, str]],
    documents: Mapping[str, Topology],
    intent: Intent,
    made: Collection[Owner],
) -> Iterator[Guest]:
    """Namespaces that migrated, or are to. sent: topology and node -> destination host.

    coming: topology and node of those on their way here. One that is back home has no `Move` any more.
    documents: as files declare them. intent: with migrations. made: links that have ports here.
    """
    bases_of = cache(lambda name: bases(documents[name]))
    for name, node in sorted({(move.topology, move.node) for move in moves} | sent.keys() | coming):
        topology = documents.get(name)
        if topology is None or not isinstance(topology.nodes.get(node), Namespace):
            continue
        own = tuple(move for move in moves if (move.topology, move.node) == (name, node))
        home, base = placement(topology).get(node, ""), bases_of(name).get(node, "")
        state, arrivals = GuestState.ABSENT, tuple[Arrival, ...]()
        if whereabouts(own, home, base) == host:
            to = sent.get((name, node), host)
            arrivals = (Arrival(to, name, node, ported=True, running=True),) if to != host else ()
            state = GuestState.LEAVING if arrivals else GuestState.RUNNING
        now = intent[name].topology
        links = (link for end, _, link in links_of(now, node) if now.interface(end) is not None)
        ported = all(Owner(name, f"links/{link_name(link)}") in made for link in links)
        yield Guest(name, node, home, base, state, ported, own, arrivals)
