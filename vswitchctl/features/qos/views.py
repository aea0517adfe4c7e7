"""API views of meters (rate limits) and QoS queues, with their counters. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Literal

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.drivers.openflow.counters import MeterCount, QueueCount
from vswitchctl.model.meter import OURS, SLOTS, MeterTable, MeterValue, is_ours, limits_packet_ins
from vswitchctl.model.state.queue import PortQueue
from vswitchctl.model.views.connections import MeterView, QueueView
from vswitchctl.pipeline.meters import meter_parts, meter_text

Direction = Literal["in", "out"]

KINDS: tuple[tuple[Direction, str], ...] = (
    ("out", "rate"), ("out", "packets"), ("in", "rate"), ("in", "packets"),
    ("out", "broadcast"), ("out", "multicast"), ("out", "unknown-unicast"),
)  # fmt: skip
"""What the meter of each slot limits, seen from the interface; `openflow_apps/qos/app.py` has the slots."""

NO_COUNT = MeterCount(0, 0, 0, (0, 0), 0.0)
"""Counters of a meter that was added between two replies of the switch."""


def meter_views(
    names: HostNames, bridge: str, meters: MeterTable, counts: Mapping[int, MeterCount]
) -> Iterator[MeterView]:
    """Every meter of a bridge, ours and others', by id."""
    owner = names.bridge(bridge).owner
    stored = names.intent.get(owner.topology)
    ends = {number: end for end, number in (stored.meters if stored is not None else {}).items()}
    tenants = (
        {tag: stored.topology.networks[name].tenant for name, tag in stored.tags.items()} if stored else {}
    )
    for identifier, value in sorted(meters.items()):
        entity, direction, limits = "", "", ""
        if limits_packet_ins(identifier):
            tenant = tenants.get((identifier - OURS.start) // SLOTS)
            entity, direction, limits = f"tenants/{tenant}" if tenant else "", "out", "packet-ins"
        elif is_ours(identifier):
            number, slot = divmod(identifier - OURS.start, SLOTS)
            direction, limits = KINDS[slot] if slot < len(KINDS) else ("", "")
            end = ends.get(number, "")
            kind = "interfaces" if ":" in end else "nodes"
            entity = f"{kind}/{end}" if end else ""
        yield _meter(
            bridge, identifier, value, counts.get(identifier, NO_COUNT),
            topology=owner.topology if is_ours(identifier) else "", entity=entity, direction=direction,
            limits=limits, source=stored.sources.get(entity) if stored is not None else None,
        )  # fmt: skip


def _meter(bridge: str, identifier: int, value: MeterValue, count: MeterCount, **about: object) -> MeterView:
    unit, rate, burst = meter_parts(value) or ("", 0, 0)
    return MeterView.model_validate(
        {
            "bridge": bridge, "id": identifier, "unit": unit, "rate": rate, "burst": burst,
            "packets": count.packets, "bytes": count.octets, "dropped_packets": count.dropped[0],
            "dropped_bytes": count.dropped[1], "flows": count.flows, "age": count.seconds,
            "foreign": not is_ours(identifier), "config": meter_text(value), **about,
        }
    )  # fmt: skip


def queue_views(
    names: HostNames,
    queues: tuple[PortQueue, ...],
    counts: Mapping[str, Mapping[tuple[int, int], QueueCount]],
) -> tuple[QueueView, ...]:
    """counts: by bridge; then by port and queue."""
    by_port = defaultdict[tuple[str, int], dict[int, QueueCount]](dict)
    for bridge, counters in counts.items():
        for (port, queue), count in counters.items():
            by_port[bridge, port][queue] = count
    views = []
    for entry in queues:
        number = names.ofports.get(entry.port)
        spec = names.ports.get(entry.port)
        counted = by_port.get((entry.port.bridge, number or 0), {})
        sent = [
            counted[queue]
            for queue in (counted if entry.number is None else [entry.number])
            if queue in counted
        ]
        views.append(
            QueueView(
                bridge=entry.port.bridge, port=entry.port.name, ofport=number,
                topology="" if spec is None else spec.owner.topology,
                entity="" if spec is None else spec.owner.entity, qos=entry.qos, foreign=not entry.ours,
                queue=entry.number, sender="" if entry.owner is None else entry.owner.entity,
                config=dict(entry.config),
                packets=sum(count.packets for count in sent) if sent else None,
                bytes=sum(count.octets for count in sent) if sent else None,
                errors=sum(count.errors for count in sent) if sent else None,
            )
        )  # fmt: skip
    return tuple(sorted(views, key=lambda v: (v.bridge, v.port, -1 if v.queue is None else v.queue)))
