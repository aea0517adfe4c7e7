"""Build the API views of QoS profiles, and of meters and queues with their counters."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import chain
from typing import Literal

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.flows.service import FlowService
from vswitchctl.diagnostics.inventory.nouns import declared_fields
from vswitchctl.drivers.openflow.counters import MeterCount, QueueCount
from vswitchctl.errors import ApplyError
from vswitchctl.model.entity_id import EntityId, Section
from vswitchctl.model.meter import COUNTERS, OURS, SLOTS, MeterTable, MeterValue, is_ours, limits_packet_ins
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import PortQueue
from vswitchctl.model.views.connections import (
    MeterView,
    QueueView,
)
from vswitchctl.model.views.entities import QosView
from vswitchctl.pipeline.meters import meter_bands, meter_parts, meter_text
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.bridge_requests import ask_bridges
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.queries.number_holders import entities_by_meter, networks_by_tag

Direction = Literal["in", "out"]

METER_SLOT_KINDS: tuple[tuple[Direction, str], ...] = (
    ("out", "rate"), ("out", "packets"), ("in", "rate"), ("in", "packets"),
    ("out", "broadcast"), ("out", "multicast"), ("out", "unknown-unicast"),
)  # fmt: skip
"""The direction and the kind of limit for each meter of a port.

Directions are from the endpoint's point of view. The order must match `openflow_apps/qos/app.py`.
"""

NO_COUNT = MeterCount(flows=0, packets=0, octets=0, dropped=(0, 0), seconds=0.0)
"""All-zero counters, shown for a new meter until the switch reports statistics for it."""


def qos_views(stored: Stored) -> Iterator[QosView]:
    """Yield a view of each QoS profile, in the order of the topology file."""
    users_by_profile: dict[str, list[str]] = defaultdict(list)
    for end, interface in stored.topology.endpoints().items():
        users_by_profile[interface.qos or ""].append(end)
    for name, profile in stored.topology.qos.items():
        declared = declared_fields(stored, "qos", name, profile)
        yield QosView(**declared, profile=profile, interfaces=tuple(users_by_profile[name]))


def meter_views(
    names: HostNames, bridge: str, meters: MeterTable, counts: Mapping[int, MeterCount]
) -> Iterator[MeterView]:
    """Yield a view of each meter of a bridge, sorted by ID. Include the meters of other programs."""
    owner = names.bridge(bridge).owner
    stored = names.intent.get(owner.topology)
    entities = entities_by_meter(stored) if stored else {}
    networks = networks_by_tag(stored) if stored else {}
    for identifier, value in sorted(meters.items()):
        count = counts.get(identifier, NO_COUNT)
        if names.bridge(bridge).controller or not is_ours(identifier):  # A controller may use any ID.
            yield _build_meter_view(bridge, identifier, value, count, foreign=True)
            continue
        if identifier in COUNTERS:  # It limits nothing, and the metrics show its count.
            continue
        # Our meter IDs come in blocks of SLOTS. The block's number identifies a port, or for a limit on
        # packet-ins the tag of a network. The slot within a port's block says what the meter limits.
        number, slot = divmod(identifier - OURS.start, SLOTS)
        if limits_packet_ins(identifier):
            network = networks.get(number)
            tenant = stored.topology.networks[network].tenant if stored and network else ""
            entity = Section.TENANTS.id(tenant) if tenant else ""
            direction = "out"
            limits = "packet-ins"
        else:
            entity = entities.get(number, "")
            direction, limits = METER_SLOT_KINDS[slot]
        if entity and names.is_inherited(bridge, ("meter", identifier), EntityId(entity)):
            entity = ""
        yield _build_meter_view(
            bridge,
            identifier,
            value,
            count,
            topology=owner.topology,
            entity=entity,
            direction=direction,
            limits=limits,
            source=stored.sources.get(entity) if stored is not None else None,
        )


def _build_meter_view(
    bridge: str, identifier: int, value: MeterValue, count: MeterCount, **about: object
) -> MeterView:
    unit, rate, burst = meter_parts(value) or ("", 0, 0)
    dropped_packets, dropped_bytes = count.dropped
    return MeterView.model_validate(
        {
            "bridge": bridge,
            "id": identifier,
            "unit": unit,
            "rate": rate,
            "burst": burst,
            "bands": [band._asdict() for band in meter_bands(value) or ()],
            "packets": count.packets,
            "bytes": count.octets,
            "dropped_packets": dropped_packets,
            "dropped_bytes": dropped_bytes,
            "flows": count.flows,
            "age": count.seconds,
            "config": meter_text(value),
            **about,
        }
    )


def queue_views(
    names: HostNames,
    queues: tuple[PortQueue, ...],
    counts: Mapping[str, Mapping[tuple[int, int], QueueCount]],
) -> tuple[QueueView, ...]:
    """Return a view of each QoS queue with its counters.

    `counts` contains the counters, keyed first by bridge and then by (port number, queue ID).
    """
    by_port = defaultdict[tuple[str, int], dict[int, QueueCount]](dict)
    for bridge, counters in counts.items():
        for (port, queue), count in counters.items():
            by_port[bridge, port][queue] = count
    views = []
    for entry in queues:
        ofport = names.ofports.get(entry.port)
        port_counts = by_port.get((entry.port.bridge, ofport or 0), {})
        views.append(_build_queue_view(names, entry, port_counts))
    # The view of a whole port has no queue ID, and comes before the views of the port's queues.
    views.sort(key=lambda view: (view.bridge, view.port, -1 if view.queue is None else view.queue))
    return tuple(views)


def _build_queue_view(names: HostNames, entry: PortQueue, port_counts: Mapping[int, QueueCount]) -> QueueView:
    """Describe one queue. An entry without a queue ID stands for the port, and adds up all its queues."""
    spec = names.ports.get(entry.port)
    if entry.number is None:
        sent = list(port_counts.values())
    else:
        sent = [port_counts[entry.number]] if entry.number in port_counts else []
    return QueueView(
        bridge=entry.port.bridge,
        port=entry.port.name,
        ofport=names.ofports.get(entry.port),
        topology="" if spec is None else spec.owner.topology,
        entity="" if spec is None else spec.owner.entity,
        qos=entry.qos,
        foreign=not entry.ours,
        queue=entry.number,
        sender="" if entry.owner is None else entry.owner.entity,
        config=dict(entry.config),
        packets=sum(count.packets for count in sent) if sent else None,
        bytes=sum(count.octets for count in sent) if sent else None,
        errors=sum(count.errors for count in sent) if sent else None,
    )


class QosCounterService:
    """Reads the meters and queues of the switches. Any thread may use the service."""

    def __init__(self, flows: FlowService, loop: LoopHandle) -> None:
        self._flows = flows
        self._loop = loop

    def meters(self, bridge: str | None = None) -> tuple[MeterView, ...]:
        """Return the meters and their counters for one bridge, or for all managed bridges.

        Raise NotFound for an unknown bridge, and Unreachable if the switch does not reply.
        """
        names = self._flows.names()
        views = ask_bridges(lambda name: tuple(self._meters(names, name)), _select_bridges(names, bridge))
        return tuple(chain.from_iterable(views.values()))

    def _meters(self, names: HostNames, bridge: str) -> Iterator[MeterView]:
        """Yield the meters of a bridge. Yield nothing if the datapath does not support meters."""
        openflow = self._loop.at(bridge).openflow
        with suppress(ApplyError):
            meters = openflow.read_meters(bridge)
            counts = openflow.meter_counts(bridge)
            yield from meter_views(names, bridge, {**meters.owned, **meters.foreign}, counts)

    def queues(self, bridge: str | None = None) -> tuple[QueueView, ...]:
        """Return the QoS settings and queues of the ports on one bridge, or on all managed bridges.

        The result includes the queues of other programs. Raise NotFound for an unknown bridge, and
        Unreachable if the switch does not reply.
        """
        names = self._flows.names()
        by_switch = group_by(_select_bridges(names, bridge), self._loop.at)
        queues = tuple(queue for loop, bridges in by_switch.items() for queue in loop.ovs.queues(bridges))
        with_queues = {queue.port.bridge for queue in queues if queue.number is not None or queue.config}
        return queue_views(names, queues, ask_bridges(self._queue_counts, with_queues))

    def _queue_counts(self, bridge: str) -> Mapping[tuple[int, int], QueueCount]:
        try:
            return self._loop.at(bridge).openflow.queue_counts(bridge)
        except ApplyError:  # The kernel has no queue counters for a device.
            return {}


def _select_bridges(names: HostNames, bridge: str | None) -> tuple[str, ...]:
    """Return the given bridge, or all bridges if `bridge` is None. Raise NotFound if it is unknown."""
    if bridge is None:
        return tuple(sorted(names.bridges))
    names.bridge(bridge)  # This call raises NotFound for an unknown bridge.
    return (bridge,)
