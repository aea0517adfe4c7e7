"""Calculate the NAT metrics of each router from the flow counters of the switches."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from vswitchctl.diagnostics.telemetry import metric_families
from vswitchctl.diagnostics.telemetry.counts import Counts
from vswitchctl.diagnostics.telemetry.feature_hooks import Increment, MetricsHooks
from vswitchctl.model.document.nat import (
    COLLISION_RULE,
    EXHAUSTED_RULE,
    FLOATING_RULE,
    FORWARD_RULE,
    INSIDE_SOURCE_RULE,
    SOURCE_RULE,
)
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import Owner
from vswitchctl.pipeline.cookies import cookie, rule_number, without_rule
from vswitchctl.pipeline.tables import NAT_FRAGMENTS, NAT_IN, NAT_OUT, NAT_OUT_DONE

NAT_TABLES = frozenset({NAT_OUT.id, NAT_IN.id, NAT_FRAGMENTS.id, NAT_OUT_DONE.id})
"""The OpenFlow tables whose counters provide the NAT metrics.

NAT_OUT_DONE is included for its drop counters. As a side effect, the first packet of an outbound FTP or TFTP
connection is counted twice.
"""

DROPPED = "dropped"

_KINDS = (
    (EXHAUSTED_RULE, DROPPED),
    (SOURCE_RULE, "source"),
    (FORWARD_RULE, "forward"),
    (FLOATING_RULE, "floating"),
)
"""A table for finding a flow's kind of NAT from the rule number in the flow's cookie.

Each kind has a range of rule numbers. The entries are (start of range, kind), with the highest range first.
"""


class RouterCounts(NamedTuple):
    """The counters of a router for one `kind` of NAT: 'source', 'floating', 'forward' or 'dropped'."""

    topology: str
    tenant: str
    router: str
    kind: str
    packets: int
    octets: int


def sum_by_router(intent: Intent, counts: Counts) -> Iterator[RouterCounts]:
    """Yield the counters of each NAT router for each kind of NAT, summed over all bridges."""
    # Map (the router's cookie, kind) to (packets, bytes).
    sums: dict[tuple[int, str], tuple[int, int]] = defaultdict(lambda: (0, 0))
    for bridge_counts in counts.values():
        for flow_cookie, (packets, byte_count) in bridge_counts.rules.items():
            kind = next((kind for first, kind in _KINDS if rule_number(flow_cookie) >= first), None)
            if kind is not None and rule_number(flow_cookie) not in (INSIDE_SOURCE_RULE, COLLISION_RULE):
                key = without_rule(flow_cookie), kind
                total_packets, total_bytes = sums[key]
                sums[key] = total_packets + packets, total_bytes + byte_count
    for name, stored in sorted(intent.items()):
        for router, declared in stored.topology.routers.items():
            if declared.outside is not None:
                flow_cookie = cookie(Owner(name, Section.ROUTERS.id(router)))
                for _, kind in _KINDS:
                    yield RouterCounts(name, declared.tenant, router, kind, *sums[flow_cookie, kind])


def _count_translations(intent: Intent, counts: Counts) -> Iterator[Increment]:
    for router in sum_by_router(intent, counts):
        labels = router.topology, router.tenant, router.router
        if router.kind == DROPPED:
            yield metric_families.NAT_DROPS, labels, router.packets
        else:
            yield metric_families.NAT_PACKETS, (*labels, router.kind), router.packets
            yield metric_families.NAT_BYTES, (*labels, router.kind), router.octets


HOOKS = MetricsHooks(counted_tables=NAT_TABLES, count=_count_translations)
