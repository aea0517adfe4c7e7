"""API queries of declared objects and their history: from the database, with statuses of the last pass."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import TypeVar

from vswitchctl.cluster.peers import Peers
from vswitchctl.diagnostics.inventory.endpoints import (
    interface_views,
    node_views,
)
from vswitchctl.diagnostics.inventory.host_parts import RemoteStates, ask_parts, merged_state, own_parts
from vswitchctl.diagnostics.inventory.nouns import (
    StatusOf,
    generation_views,
    host_labels,
    network_views,
)
from vswitchctl.diagnostics.inventory.tenants import layouts, owned_by_tenants, tenant_views
from vswitchctl.diagnostics.inventory.views import (
    State,
    Statuses,
    link_views,
    reported_status,
    topology_view,
)
from vswitchctl.errors import NotFound
from vswitchctl.intent.full_replica import Database
from vswitchctl.memo import Latest
from vswitchctl.model.state.intent import Intent, Stored, entities_at
from vswitchctl.model.topology import Topology, entities
from vswitchctl.model.views.entities import GenerationView, NetworkView
from vswitchctl.model.views.inventory import LinkView, PartView, TenantView, TopologyView
from vswitchctl.model.views.objects import (
    InterfaceView,
    NodeView,
)
from vswitchctl.model.views.topology import TopologyDetail, TopologyDocument
from vswitchctl.reconcile.handle import LoopHandle

AnyView = TypeVar("AnyView")
Placed = TypeVar("Placed", NodeView, InterfaceView)


class DeclaredService:
    """Thread-safe; reads no switch."""

    def __init__(self, store: Database, loop: LoopHandle, peers: Peers | None = None) -> None:
        """peers: the daemons of other hosts, None where there are none."""
        self._declared = store
        self._loop = loop
        self._part_peers = peers
        self._owned = Latest(owned_by_tenants, layouts)

    def topologies(self, *, everywhere: bool = False) -> tuple[TopologyView, ...]:
        """Every stored topology. everywhere: with its state on all its hosts, by their daemons."""
        intent = self._each()
        return self._views(intent, self._elsewhere(intent) if everywhere else None)

    def topology(self, name: str, *, everywhere: bool = False) -> TopologyDetail:
        """One stored topology with its document and the status of each entity.

        They are of this host alone unless everywhere=True. Raises NotFound.
        """
        return self._details([self.stored(name)], everywhere)[0]

    def details(self, *, everywhere: bool = False) -> tuple[TopologyDetail, ...]:
        """Every stored topology, each as of `topology`. Other hosts are asked once for all of them."""
        return self._details(self._each(), everywhere)

    def _details(self, intent: Sequence[Stored], everywhere: bool) -> tuple[TopologyDetail, ...]:
        host = self._loop.host
        elsewhere = self._elsewhere(intent) if everywhere else None
        states = self._statuses(intent, elsewhere)
        found = []
        for stored, view in zip(intent, self._views(intent, elsewhere), strict=True):
            shown = entities(stored.topology)
            if elsewhere is None and stored.hosts - {host}:
                local_entities = entities_at(stored, host)
                shown = tuple(entity for entity in shown if entity in local_entities)
            status = tuple(states.entity(stored, entity) for entity in shown)
            found.append(
                TopologyDetail(view=view, document=stored.topology, tags=dict(stored.tags), entities=status)
            )
        return tuple(found)

    def parts(self) -> tuple[PartView, ...]:
        """The parts of topologies that this host has."""
        return tuple(own_parts(self._each(), self._loop.host, self._loop.snapshot().last_pass))

    def document(self, topology: str) -> Topology:
        """A stored topology as it was applied, without a look at what became of it. Raises NotFound."""
        return self.stored(topology).topology

    def stored(self, topology: str) -> Stored:
        """A topology with its generation and sources, as of one moment. Raises NotFound."""
        return find(self._declared.read(), topology)

    def host_labels(self) -> Mapping[str, dict[str, str]]:
        """Host -> its labels, from topologies."""
        return host_labels(stored.topology for stored in self._each())

    def history(self, topology: str) -> tuple[GenerationView, ...]:
        """The generations that are kept, of a destroyed topology too. Raises NotFound."""
        stored = self._declared.read().get(topology)
        current = stored.generation if stored is not None else 0
        past, waiting = self._declared.history(topology), self._declared.unconfirmed()
        return tuple(generation_views(topology, past, current, waiting))

    def changes(self, latest: int) -> tuple[GenerationView, ...]:
        """The latest generations of all topologies, of destroyed ones too."""
        current = {name: stored.generation for name, stored in self._declared.read().items()}
        found = [(name, one) for name, past in self._declared.histories().items() for one in past]
        found.sort(key=lambda change: change[1].time or datetime.min.replace(tzinfo=UTC))
        waiting = self._declared.unconfirmed()
        return tuple(
            view
            for name, generation in found[-latest:]
            for view in generation_views(name, (generation,), current.get(name, 0), waiting)
        )

    def past(self, topology: str, generation: int) -> TopologyDocument:
        """The document of a generation. Raises NotFound, InvalidTopology where it is not valid any more."""
        found, sources = self._declared.document(topology, generation)
        return TopologyDocument(topology=found, sources=dict(sources), exact=True)

    def links(self) -> tuple[LinkView, ...]:
        """Links of every topology with an end on this host."""
        last = self._loop.snapshot().last_pass
        states = Statuses(last)
        return tuple(view for stored in self._each() for view in link_views(stored, states, self._loop.host))

    def tenants(self, *, everywhere: bool = False) -> tuple[TenantView, ...]:
        """everywhere: as of `topologies`."""
        intent = self._each()
        states = self._statuses(intent, self._elsewhere(intent) if everywhere else None)
        owned = self._owned(*[stored.topology for stored in intent])
        return tuple(view for name, mine in owned.items() for view in tenant_views(name, mine, states))

    def list_views(self, build_views: Callable[[Stored], Iterable[AnyView]]) -> tuple[AnyView, ...]:
        """Return the views that a function builds from each topology."""
        return tuple(view for stored in self._each() for view in build_views(stored))

    def list_with_status(
        self, build_views: Callable[[Stored, StatusOf], Iterable[AnyView]], *, everywhere: bool = False
    ) -> tuple[AnyView, ...]:
        """Return views that have a sync status. If `everywhere` is set, the status covers all hosts."""
        intent = self._each()
        worst = self._statuses(intent, self._elsewhere(intent) if everywhere else None).worst
        return tuple(view for stored in intent for view in build_views(stored, worst))

    def networks(self, *, everywhere: bool = False) -> tuple[NetworkView, ...]:
        """Return all networks. If `everywhere` is set, their status covers all hosts."""
        return self.list_with_status(network_views, everywhere=everywhere)

    def nodes(self, *, everywhere: bool = False) -> tuple[NodeView, ...]:
        """Return the nodes of all hosts if `everywhere` is set, and otherwise the nodes of this host."""
        return self._placed(node_views, everywhere)

    def interfaces(self, *, everywhere: bool = False) -> tuple[InterfaceView, ...]:
        """Return this host's interfaces. If `everywhere` is set, return the interfaces of all hosts."""
        return self._placed(interface_views, everywhere)

    def _placed(
        self, build_views: Callable[[Stored, StatusOf], Iterable[Placed]], everywhere: bool
    ) -> tuple[Placed, ...]:
        views = self.list_with_status(build_views, everywhere=everywhere)
        return tuple(view for view in views if everywhere or view.host in ("", self._loop.host))

    def _elsewhere(self, intent: Collection[Stored]) -> RemoteStates | None:
        """The state of these topologies on other hosts; None where no other host can be asked."""
        if self._part_peers is None:
            return None
        return ask_parts(intent, self._loop.host, self._declared.hosts, self._part_peers)

    def _statuses(self, intent: Collection[Stored], elsewhere: RemoteStates | None) -> Statuses:
        last = self._loop.snapshot().last_pass
        if elsewhere is None:
            return Statuses(last)
        host = self._loop.host
        entities_here = {
            stored.topology.name: entities_at(stored, host) for stored in intent if stored.hosts - {host}
        }
        return Statuses(last, elsewhere.entities, entities_here)

    def _views(self, intent: Sequence[Stored], elsewhere: RemoteStates | None) -> tuple[TopologyView, ...]:
        last = self._loop.snapshot().last_pass
        states: dict[str, State] = {}
        if elsewhere is None:  # a topology with no part here is as its hosts reported last
            absent = [stored for stored in intent if not stored.concerns(self._loop.host)]
            reports = self._declared.all_reports() if absent else {}
            for stored in absent:
                states[stored.topology.name] = reported_status(stored, reports.get(stored.topology.name, {}))
        else:
            for stored in intent:
                view = topology_view(stored, last)
                own_state = [(view.status, view.reason)] if stored.concerns(self._loop.host) else []
                states[view.name] = merged_state(
                    [*own_state, *elsewhere.topologies.get(view.name, {}).values()]
                )
        until = {one[:2]: one.until for one in self._declared.unconfirmed()}
        views = (topology_view(stored, last, states.get(stored.topology.name)) for stored in intent)
        return tuple(
            view.model_copy(update={"confirm_by": until.get((view.name, view.generation))}) for view in views
        )

    def _each(self) -> list[Stored]:
        return [stored for _, stored in sorted(self._declared.read().items())]


def find(intent: Intent, name: str) -> Stored:
    if name not in intent:
        raise NotFound(
            f"topology '{name}' does not exist",
            f"the existing topologies are: {', '.join(sorted(intent)) or 'none'}",
        )
    return intent[name]
