"""Count the packets that each ACL rule matches or drops."""

from collections.abc import Iterator
from hashlib import blake2b

from vswitchctl.diagnostics.telemetry import metric_families
from vswitchctl.diagnostics.telemetry.counts import Counts, by_rule
from vswitchctl.diagnostics.telemetry.feature_hooks import Increment, MetricsHooks
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.state.intent import Intent
from vswitchctl.pipeline.tables import RULE_TABLES
from vswitchctl.runtime.memo import function_cache


@function_cache(maxsize=65536)
def _hash_rule(rule: Rule) -> str:
    text = rule.model_dump_json(exclude={"description"}, exclude_defaults=True)
    return blake2b(text.encode(), digest_size=4).hexdigest()


def _count_rules(intent: Intent, counts: Counts) -> Iterator[Increment]:
    seen = set[tuple[str, ...]]()
    for rule in by_rule(intent, counts):
        identity = rule.topology, rule.tenant, rule.acl, _hash_rule(rule.rule)
        if identity in seen:  # A repeated rule matches nothing.
            identity = *identity[:3], f"{identity[3]}-{rule.number}"
        seen.add(identity)
        labels = *identity, rule.rule.direction, rule.rule.action, str(rule.number)
        yield metric_families.RULE_PACKETS, labels, rule.packets
        yield metric_families.RULE_BYTES, labels, rule.octets
        if rule.denies:
            yield metric_families.RULE_DROPS, labels, rule.packets
        if rule.tenant:
            yield metric_families.TENANT_DROPS, (rule.topology, rule.tenant, "acl"), rule.tenant_drops


HOOKS = MetricsHooks(counted_tables=RULE_TABLES, count=_count_rules)
