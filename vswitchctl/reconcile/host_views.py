"""Keep a view of each topology that stays the same object while changes do not concern this host."""

from __future__ import annotations

from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.resources import DesiredState
from vswitchctl.model.topology import Topology
from vswitchctl.runtime.memo import with_only_fields


class HostView(Stored):
    """A stored topology without its ACLs, its groups and most remote endpoints. It is equal only to itself.

    It has the fields of `_select_fields`, and the `generation` in which one of them last changed. Reading any
    other field raises AttributeError. `zones` has only the zones of routers.
    """

    __slots__ = ()
    __eq__ = object.__eq__
    __hash__ = object.__hash__
    __repr__ = object.__repr__


def _select_fields(stored: Stored, layout: Topology) -> dict[str, object]:
    routers = map(Section.ROUTERS.id, layout.routers)
    return {
        "topology": layout,
        "tags": stored.tags,
        "zones": {router: stored.zones[router] for router in routers if router in stored.zones},
        "home": stored.home,
        "failed": stored.failed,
        "maintenance": stored.maintenance,
        "missed_uplinks": stored.missed_uplinks,
    }


def layout_view(stored: Stored, desired: DesiredState) -> Topology:
    """Return the compiler's view of a topology, or the whole topology if it has not been compiled."""
    return desired.views.get(stored.topology.name, stored.topology)


def select_views(intent: Intent, desired: DesiredState, former: Intent) -> Intent:
    """Return the view of each topology, and reuse the `former` views that are still right."""
    views = {}
    for name, stored in intent.items():
        fields = _select_fields(stored, layout_view(stored, desired))
        view = former.get(name)
        if view is None or fields != {field: getattr(view, field) for field in fields}:
            view = with_only_fields(HostView, {**fields, "generation": stored.generation})
        views[name] = view
    return views
