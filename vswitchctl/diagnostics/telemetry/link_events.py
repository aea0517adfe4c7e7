"""Derive the events about links between bridges that fail, recover, or are held down."""

from collections.abc import Iterator

from vswitchctl.model.state.resources import DesiredState
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.topology.graph.failed_tunnels import FailedLinks, held_links, without_holds
from vswitchctl.topology.queries.bridge_links import find_link_ports


def failover_events(before: DesiredState, after: DesiredState) -> Iterator[NewEvent]:
    """Yield an event for each link of this host that the paths have begun or ceased to avoid."""
    for topology, trees in after.trees.items():
        former = before.trees.get(topology)
        if former is None or former.failed == trees.failed:
            continue
        old_states = _states(former.failed)
        new_states = _states(trees.failed)
        for link in sorted(old_states.keys() | new_states.keys()):
            ports = find_link_ports(after, topology, *link)
            if not ports or old_states.get(link) == new_states.get(link):
                continue
            name = "--".join(link)
            port = ports[0]
            yield NewEvent(
                EventKind.LINK_DOWN if link in new_states else EventKind.LINK_UP,
                f"link {name} {new_states.get(link, 'is up again')}",
                topology,
                after.ovs.ports[port].owner.entity,
                {"bridge": port.bridge, "port": port.name, "link": name},
            )


def _states(failed: FailedLinks) -> dict[tuple[str, str], str]:
    states = dict.fromkeys(without_holds(failed), "has failed")
    return states | dict.fromkeys(held_links(failed), "is held down for a rehearsal")
