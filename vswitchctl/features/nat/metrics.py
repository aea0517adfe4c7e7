"""Counters of address translation (NAT) by router, from the switches' counters by cookie. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from vswitchctl.diagnostics.telemetry import metric_families
from vswitchctl.diagnostics.telemetry.counts import Counts, Tenants
from vswitchctl.diagnostics.telemetry.feature_hooks import Increment, MetricsHooks
from vswitchctl.model.document.nat import (
    EXHAUSTED_RULE,
    FLOATING_RULE,
    FORWARD_RULE,
    INSIDE_SOURCE_RULE,
    SOURCE_RULE,
)
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import Owner
from vswitchctl.pipeline.cookies import cookie, rule_number, without_rule
from vswitchctl.pipeline.tables import NAT_FRAGMENTS, NAT_IN, NAT_OUT, NAT_OUT_DONE

NAT_TABLES = frozenset({NAT_OUT.id, NAT_IN.id, NAT_FRAGMENTS.id, NAT_OUT_DONE.id})
"""nat_out_done counts the packets without a free port. It also counts the first packet of an outbound FTP or
TFTP connection a second time."""

DROPPED = "dropped"

_KINDS = (
    (EXHAUSTED_RULE, DROPPED),
    (SOURCE_RULE, "source"),
    (FORWARD_RULE, "forward"),
    (FLOATING_RULE, "floating"),
)
"""The first number of each kind of rule, downwards."""


class RouterCounted(NamedTuple):
    """kind: 'source', 'floating', 'forward', or DROPPED."""

    topology: str
    tenant: str
    router: str
    kind: str
    packets: int
    octets: int


def by_router(intent: Intent, counts: Counts) -> Iterator[RouterCounted]:
    """Every kind of every router with an outer network, with what all bridges counted for it."""
    sums: dict[tuple[int, str], tuple[int, int]] = defaultdict(lambda: (0, 0))
    for bridge_counts in counts.values():
        for mark, (packets, octets) in bridge_counts.rules.items():
            kind = next((kind for first, kind in _KINDS if rule_number(mark) >= first), None)
            if kind is not None and rule_number(mark) != INSIDE_SOURCE_RULE:
                total = sums[without_rule(mark), kind]
                sums[without_rule(mark), kind] = total[0] + packets, total[1] + octets
    for name, stored in sorted(intent.items()):
        for router, declared in stored.topology.routers.items():
            if declared.outside is not None:
                mark = cookie(Owner(name, f"routers/{router}"))
                for _, kind in _KINDS:
                    yield RouterCounted(name, declared.tenant, router, kind, *sums[mark, kind])


def _count_translations(intent: Intent, _tenants: Tenants, counts: Counts) -> Iterator[Increment]:
    for router in by_router(intent, counts):
        labels = router.topology, router.tenant, router.router
        if router.kind == DROPPED:
            yield metric_families.NAT_DROPS, labels, router.packets
        else:
            yield metric_families.NAT_PACKETS, (*labels, router.kind), router.packets
            yield metric_families.NAT_BYTES, (*labels, router.kind), router.octets


HOOKS = MetricsHooks(
    counters=(metric_families.NAT_PACKETS, metric_families.NAT_BYTES, metric_families.NAT_DROPS),
    counted_tables=NAT_TABLES,
    count=_count_translations,
)
