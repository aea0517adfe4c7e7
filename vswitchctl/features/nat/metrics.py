"""Calculate the NAT metrics of each router from the flow counters of the switches."""

from collections.abc import Iterator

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


def _count_translations(intent: Intent, counts: Counts) -> Iterator[Increment]:
    """Yield the hits of each rule of a NAT router, and a zero for each kind of NAT."""
    routers = {}
    hits = []
    for name, stored in intent.items():
        for router, declared in stored.topology.routers.items():
            if declared.outside is not None:
                own = cookie(Owner(name, Section.ROUTERS.id(router)))
                routers[own] = name, declared.tenant, router
                hits += [(own | first, (0, 0)) for first, _ in _KINDS]
    for bridge_counts in counts.values():
        hits += bridge_counts.rules.items()
    for flow_cookie, (packets, octets) in hits:
        labels = routers.get(without_rule(flow_cookie))
        rule = rule_number(flow_cookie)
        if labels is None or rule in (INSIDE_SOURCE_RULE, COLLISION_RULE):
            continue
        kind = next((kind for first, kind in _KINDS if rule >= first), None)
        if kind == DROPPED:
            yield metric_families.NAT_DROPS, labels, packets
        elif kind is not None:
            yield metric_families.NAT_PACKETS, (*labels, kind), packets
            yield metric_families.NAT_BYTES, (*labels, kind), octets


HOOKS = MetricsHooks(counted_tables=NAT_TABLES, count=_count_translations)
