"""Combine the statuses, the health and the port counters of a running topology for its graph or drawing."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any

lazy import networkx as nx

from vswitchctl.model.document.links import Link, link_id
from vswitchctl.model.entity_id import Section
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.health import FAULTS, Health
from vswitchctl.model.views.object_health import SiteHealth
from vswitchctl.model.views.switch_stats import PortCountersView
from vswitchctl.model.views.topology import TopologyDetail
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.formats.joined_vertices import MIGRATED_TO

_UNITS = ("bytes", "packets")


class LiveState:
    def __init__(self, detail: TopologyDetail, health: SiteHealth, ports: Iterable[PortCountersView]) -> None:
        name = detail.view.name
        self._links = detail.document.links
        self._states = {state.entity: state for state in detail.entities}
        self._health = {one.entity: one.health for one in health.objects if one.topology == name}
        faults = (report for report in health.reports if report.is_fault and report.topology == name)
        self._faults = group_by(faults, lambda fault: fault.entity)
        self._ports = group_by((port for port in ports if port.topology == name), lambda port: port.entity)

    def marks(self) -> dict[str, str]:
        """Return the word that a drawing shows for each object: a fault, or else the status."""
        marks = {entity: state.status.value for entity, state in self._states.items()}
        for entity, health in self._health.items():
            if health in FAULTS and marks.get(entity) == Status.IN_SYNC:
                marks[entity] = health.value
        for link in self._links:
            if self._is_down(link):
                marks[link_id(link)] = Health.DOWN.value
        return marks

    def annotate(self, graph: nx.MultiGraph) -> None:
        """Add the attributes of `own_attributes.STATE` to each vertex and edge."""
        for name, vertex in graph.nodes(data=True):
            interfaces = (f"{name}:{interface}" for interface in vertex.get("interfaces", ()))
            vertex.update(self._describe(Section.NODES.id(name), map(Section.INTERFACES.id, interfaces)))
            vertex["counters"] = {}
        for *_, edge in graph.edges(data=True):
            ends = edge["ends"]
            if MIGRATED_TO in edge:
                ends = [end if ":" in end else edge[MIGRATED_TO] for end in ends]
            link = Link(ends=ends, number=edge.get("number", 1))
            parts = (*map(Section.NODES.id, ends), *map(Section.INTERFACES.id, ends))
            edge.update(self._describe(link_id(link), parts))
            edge["down"] = self._is_down(link)
            edge["counters"] = _count_sent(link, self._ports_of(link))
            for node, peer in (link.nodes, link.nodes[::-1]) if edge["counters"] else ():
                _add_to_node(graph.nodes[node]["counters"], edge["counters"], node, peer)

    def _describe(self, entity: str, parts: Iterable[str]) -> dict[str, Any]:
        state = self._states.get(entity)
        return {
            "status": (state.status if state else Status.PENDING).value,
            "reason": state.reason if state else "",
            "health": self._health.get(entity, Health.UNCHECKED).value,
            "faults": [fault.reason for part in (entity, *parts) for fault in self._faults.get(part, ())],
        }

    def _ports_of(self, link: Link) -> list[PortCountersView]:
        """Return the ports of a link. Those of an uplink or an overlay belong to that node."""
        ports = list(self._ports.get(link_id(link), ()))
        for end, bridge in link.ways:
            ports += (port for port in self._ports.get(Section.NODES.id(end), ()) if port.bridge == bridge)
        return ports

    def _is_down(self, link: Link) -> bool:
        """Check whether a link passes nothing. Its health is only `degraded` if the traffic has a detour."""
        entity = link_id(link)
        is_blocked = any(fault.kind == "link" and fault.blocks for fault in self._faults.get(entity, ()))
        ports = self._ports_of(link)
        has_no_carrier = bool(ports) and all(port.down for port in ports)
        return is_blocked or has_no_carrier or self._health.get(entity) is Health.DOWN


def _count_sent(link: Link, ports: Sequence[PortCountersView]) -> dict[str, Any]:
    """Return what each node has sent into a link. For a node without a port, that is what has arrived."""
    times = [port.read_at.timestamp() for port in ports if port.read_at]
    if not times:
        return {}
    bridges = {port.bridge for port in ports}
    counters: dict[str, Any] = {"read_at": max(times)}
    for unit in _UNITS:
        sent = Counter(dict.fromkeys(link.nodes, 0))
        for port in ports:
            sent[port.bridge] += getattr(port, f"tx_{unit}")
            for node in set(link.nodes) - bridges:
                sent[node] += getattr(port, f"rx_{unit}")
        counters[unit] = dict(sent)
    return counters


def _add_to_node(totals: dict[str, Any], of_link: dict[str, Any], node: str, peer: str) -> None:
    totals["read_at"] = max(totals.get("read_at", 0), of_link["read_at"])
    for unit in _UNITS:
        for direction, sender in (("tx", node), ("rx", peer)):
            name = f"{direction}_{unit}"
            totals[name] = totals.get(name, 0) + of_link[unit][sender]
