"""Decide the health of hosts, nodes, links and networks from the reports on their parts.

Both `show` and the web UI display the result of `GET /health:objects`, which follows these rules:

- An object with several parts, such as a network or a host, is `degraded` if one of them is `down`.
- The nodes of a silent host are `unknown`, because they forward without the daemon. Those of a stopped switch
  are `down`.
- Both hosts report a dead tunnel or a missing VLAN, so the fault marks the host that has lost more peers, or
  both. If a host has lost all its peers, its endpoints are `degraded`.
- Any other fault on which an endpoint depends is listed under its `risks`.

A tenant gets its own reports, and a single report that stands for all faults of the shared parts.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cached_property
from typing import Final, NamedTuple

from vswitchctl.diagnostics.health.affected_endpoints import Endpoints
from vswitchctl.diagnostics.health.root_causes import group_by_cause, root_causes
from vswitchctl.diagnostics.inventory.network_map import topology_map
from vswitchctl.model.document.interfaces import JoinedInterface
from vswitchctl.model.entity_id import Section, entity_id, split_entity
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.health import FAULTS, Health, HealthView, host_cause, switch_cause
from vswitchctl.model.views.map import MapLink, MapNode
from vswitchctl.model.views.object_health import ObjectHealth
from vswitchctl.runtime.grouping import group_by, without_duplicates

TRANSPORT_KINDS: Final = frozenset({"uplink", "bond", "vlan", "tunnel", "link"})
"""The kinds of parts that carry the traffic between bridges and hosts."""

_HOST_KINDS: Final = frozenset({"host", "switch", "libvirt", "uplink", "bond", "dhcp"})
"""The kinds of parts that belong to their host, unlike an unreachable next hop."""

_SERVICE_KINDS: Final = frozenset({"dhcp", "gateway", "next-hop", "exit", "nat"})

_WORST_FIRST: Final = list(Health)


class _Key(NamedTuple):
    """An object. A host has no topology, and a topology has no entity."""

    topology: str
    entity: str


class _Cable(NamedTuple):
    """A link, as seen from the node `near`."""

    link: MapLink
    near: MapNode
    far: MapNode


def judge_objects(reports: Sequence[HealthView], intent: Intent, local_host: str) -> tuple[ObjectHealth, ...]:
    """Return the health of each object that a report concerns."""
    return tuple(_Judge(reports, intent, local_host).judge()) if reports else ()


def _softened(health: Health) -> Health:
    """Return the health of an object that still works in part, given the health of one of its parts."""
    return Health.DEGRADED if health is Health.DOWN else health


def _host_key(host: str) -> _Key:
    return _Key("", Section.HOSTS.id(host))


def _node_key(node: MapNode) -> _Key:
    return _Key(node.topology, Section.NODES.id(node.name))


def _link_key(link: MapLink) -> _Key:
    return _Key(link.topology, Section.LINKS.id(link.name))


def stops_host(report: HealthView) -> bool:
    """Check whether a report says that a host's daemon is silent or absent, or that its switch has failed."""
    is_whole = report.cause in (host_cause(report.host), switch_cause(report.host))
    return is_whole and (report.is_fault or report.health is Health.INACTIVE)


def _pair_of(report: HealthView) -> tuple[str, str] | None:
    """Return the two places of a tunnel, named '[PLACE to ]PEER', or of a VLAN, named 'TAG to PEER'."""
    start, separator, peer = report.name.rpartition(" to ")
    if report.kind == "tunnel" and peer:
        return start or report.host, peer
    return (report.host, peer) if report.kind == "vlan" and separator else None


class _Judge:
    """Assigns each report, by its position, to the objects that it concerns."""

    def __init__(self, reports: Sequence[HealthView], intent: Intent, local_host: str) -> None:
        self._reports = reports
        self._intent = intent
        self._marks = defaultdict[_Key, dict[int, Health]](dict)
        self._risks = defaultdict[_Key, list[int]](list)
        maps = [topology_map(stored.topology, {}, stored.home or local_host) for stored in intent.values()]
        self._nodes = {_node_key(node): node for one in maps for node in one.nodes}
        self._on_host = group_by(self._nodes.values(), lambda node: node.host)
        self._cables = defaultdict[_Key, list[_Cable]](list)
        for one in maps:
            for link in one.links:
                a, b = (
                    self._nodes.get(_Key(link.topology, Section.NODES.id(end))) for end in (link.a, link.b)
                )
                if a and b:
                    self._cables[_node_key(a)].append(_Cable(link, a, b))
                    self._cables[_node_key(b)].append(_Cable(link, b, a))
        faults = [report for report in reports if report.is_fault]
        self._roots = root_causes(group_by_cause(faults))
        self._stopped = {
            report.host for report in reports if stops_host(report) and report.health is not Health.DEGRADED
        }
        self._faulty_uplinks = {
            fault.cause: fault.host for fault in faults if fault.kind in ("uplink", "bond")
        }
        self._lost_peers = defaultdict[tuple[str, str], set[str]](set)
        for fault in faults:
            if pair := _pair_of(fault):
                for place, peer in (pair, reversed(pair)):
                    self._lost_peers[fault.topology, place].add(peer)

    @cached_property
    def _endpoints(self) -> Endpoints:
        return Endpoints(self._intent)

    def judge(self) -> Iterator[ObjectHealth]:
        for number, report in enumerate(self._reports):
            if report.topology and (report.is_fault or report.kind == "switch"):
                health = report.health if report.is_about_open_vswitch else _softened(report.health)
                self._mark(_Key(report.topology, ""), number, health)
            if stops_host(report):
                if not report.entity:  # The switch repeats its report for each bridge.
                    self._place_stopped_host(number, report)
            elif report.is_fault and (pair := _pair_of(report)):
                self._place_between_hosts(number, report, pair)
            else:
                self._place_part(number, report)
        self._sum_up_endpoints()
        for key in sorted(self._marks.keys() | self._risks.keys()):
            marks = self._marks[key]
            numbers = sorted(marks, key=lambda number: _WORST_FIRST.index(marks[number]))
            yield ObjectHealth(
                topology=key.topology,
                entity=key.entity,
                health=marks[numbers[0]] if numbers else Health.OK,
                reports=tuple(numbers),
                risks=without_duplicates(number for number in self._risks[key] if number not in marks),
            )

    def _mark(self, key: _Key, number: int, health: Health) -> None:
        known = self._marks[key].get(number, health)
        self._marks[key][number] = min(known, health, key=_WORST_FIRST.index)

    def _mark_node(self, node: MapNode, number: int, health: Health) -> None:
        self._mark(_node_key(node), number, health)
        for end in node.interfaces:
            self._mark(_Key(node.topology, Section.INTERFACES.id(end)), number, health)

    def _place_stopped_host(self, number: int, report: HealthView) -> None:
        """Mark all nodes of a host. Their traffic needs the switch, but not the daemon."""
        self._mark(_host_key(report.host), number, report.health)
        is_silent = report.kind == "host" and report.is_fault
        health = Health.UNKNOWN if is_silent else report.health
        for node in self._on_host.get(report.host, ()):
            self._mark_node(node, number, health)

    def _place_part(self, number: int, report: HealthView) -> None:
        is_root = report.is_fault and self._roots[report.cause] == report.cause
        if report.kind == "host":
            self._mark(_host_key(report.host), number, report.health)
        elif report.kind in _HOST_KINDS and is_root:
            self._mark(_host_key(report.host), number, _softened(report.health))
        elif report.kind in _HOST_KINDS | TRANSPORT_KINDS and report.health is Health.OK:
            self._mark(_host_key(report.host), number, Health.OK)
        if report.entity and not Section.HOSTS.has(report.entity):
            self._place_on_entity(number, report)
        # Only the sensor's own host can confirm that a mirror works.
        if report.kind == "mirror" and (report.is_fault or Section.INTERFACES.has(report.entity)):
            self._mark(_Key(report.topology, f"mirrors/{report.name}"), number, report.health)
        for network in report.networks:
            self._mark(_Key(report.topology, Section.NETWORKS.id(network)), number, _softened(report.health))
        if is_root and report.kind in TRANSPORT_KINDS | _SERVICE_KINDS:
            for endpoint in self._endpoints.of_part(report):
                node = Section.NODES.id(endpoint.node)
                self._risks[_Key(endpoint.topology, node)].append(number)

    def _place_on_entity(self, number: int, report: HealthView) -> None:
        entity = split_entity(report.entity)
        if entity.section in ("networks", "routers"):
            key = _Key(report.topology, entity_id(entity.section, entity.parent))
            self._mark(key, number, _softened(report.health))
            return
        node = self._nodes.get(_Key(report.topology, Section.NODES.id(entity.node)))
        # A bridge still forwards packets if one of its mirrors is down.
        is_side_task = report.kind == "mirror" and node is not None and node.kind == "bridge"
        health = _softened(report.health) if is_side_task else report.health
        self._mark(_Key(report.topology, report.entity), number, health)
        if node is None or entity.section == "links":
            return
        self._mark(_node_key(node), number, health)
        for cable in self._cables[_node_key(node)] if node.kind == "uplink" else ():
            if cable.far.kind == "lan":
                self._mark(_link_key(cable.link), number, health)
                self._mark(_node_key(cable.far), number, _softened(health))

    def _place_between_hosts(self, number: int, fault: HealthView, pair: tuple[str, str]) -> None:
        """Mark the suspects of a dead tunnel or a missing VLAN, which both of its hosts report."""
        if not self._stopped.isdisjoint(pair) or fault.topology not in self._intent:
            return
        networks = {*fault.networks, *(blockage.network for blockage in fault.blocks)} - {""}
        for suspect in self._find_suspects(fault, pair):
            lost = self._lost_peers[fault.topology, suspect]
            nodes = [node for node in self._on_host.get(suspect, ()) if node.topology == fault.topology]
            self._mark(_host_key(suspect), number, _softened(fault.health))
            others = self._intent[fault.topology].hosts
            is_cut_off = fault.health is Health.DOWN and others - {suspect} <= lost
            for cable in self._list_cables(nodes, fault.kind, pair):
                is_dead = cable.far.host or self._list_hosts(cable.far) - {suspect} <= lost
                self._mark(
                    _link_key(cable.link), number, fault.health if is_dead else _softened(fault.health)
                )
                for node in (cable.near, cable.far):
                    self._mark(_node_key(node), number, _softened(fault.health))
            for node in nodes if fault.health is Health.DOWN else ():
                if not node.interfaces or (networks and networks.isdisjoint(node.networks)):
                    continue
                if is_cut_off:
                    self._mark_node(node, number, Health.DEGRADED)
                else:
                    self._risks[_node_key(node)].append(number)
        for network in networks:
            self._mark(_Key(fault.topology, Section.NETWORKS.id(network)), number, _softened(fault.health))

    def _find_suspects(self, fault: HealthView, pair: tuple[str, str]) -> list[str]:
        """Return the host whose uplink explains a fault, or else the hosts that have lost the most peers."""
        culprit = self._faulty_uplinks.get(self._roots[fault.cause])
        if culprit is not None and culprit in pair:
            return [culprit]
        lost = {place: len(self._lost_peers[fault.topology, place]) for place in pair}
        return [place for place in pair if lost[place] == max(lost.values())]

    def _list_cables(self, nodes: Iterable[MapNode], kind: str, pair: Collection[str]) -> Iterator[_Cable]:
        """Yield the links that lead from some nodes to the other place of a pair."""
        for node in nodes:
            for cable in self._cables[_node_key(node)]:
                if cable.far.kind == ("lan" if kind == "vlan" else "overlay"):
                    is_between = self._list_hosts(cable.far).issuperset(pair)
                else:
                    is_between = kind == "tunnel" and {node.host, cable.far.host} == set(pair)
                if is_between:
                    yield cable

    def _list_hosts(self, shared: MapNode) -> set[str]:
        """Return the hosts that a LAN or an overlay joins."""
        return {cable.far.host for cable in self._cables[_node_key(shared)]}

    def _sum_up_endpoints(self) -> None:
        """Pass the faults of endpoints on to their tenants and port groups, and shared ones to networks."""
        for key, node in self._nodes.items():
            marks = self._marks.get(key, {})
            faults = {number: health for number, health in marks.items() if health in FAULTS}
            risks = self._risks.get(key, [])
            if not node.interfaces or not (faults or risks):
                continue
            for owner in self._list_owners(node):
                self._risks[owner] += risks
                for number, health in faults.items():
                    self._mark(owner, number, _softened(health))
            for number in (*faults, *risks):
                report = self._reports[number]
                is_limited = report.networks or any(blockage.network for blockage in report.blocks)
                if stops_host(report) or (report.kind in TRANSPORT_KINDS and not is_limited):
                    health = _softened(faults.get(number, Health.DEGRADED))
                    for network in node.networks:
                        self._mark(_Key(node.topology, Section.NETWORKS.id(network)), number, health)

    def _list_owners(self, node: MapNode) -> Iterator[_Key]:
        yield _Key(node.topology, "")
        yield _Key(node.topology, Section.TENANTS.id(node.tenant))
        for interface in map(self._intent[node.topology].topology.interface, node.interfaces):
            if isinstance(interface, JoinedInterface):
                yield _Key(node.topology, f"portgroups/{interface.network}/{interface.portgroup}")
