"""Format the hits of the rules that a plan removes or narrows."""

from collections.abc import Iterator, Sequence
from datetime import timedelta
from typing import Final

from vswitchctl.cli.plan_text import MAX_LINES, Line
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.model.views.acls import RuleHits

SAME_START: Final = timedelta(minutes=1)
"""Hosts that began to count within this time have installed the same change."""


def rule_hit_lines(hits: Sequence[RuleHits], *, verbose: bool) -> Iterator[Line]:
    """Yield a heading and a line for each rule, beginning with the busiest."""
    if not hits:
        return
    yield [("Hits of removed or narrowed rules:", "bold")]
    ordered = sorted(hits, key=lambda rule: -rule.packets)
    for rule in ordered if verbose else ordered[:MAX_LINES]:
        text = f"  {rule.acl} #{rule.number} ({rule.words}): {_describe_count(rule)}"
        yield [(text, "yellow" if rule.packets else "")]
    if not verbose and len(hits) > MAX_LINES:
        yield [(f"  and {counted(len(hits) - MAX_LINES, 'more rule')}; --verbose lists all", "")]


def _describe_count(rule: RuleHits) -> str:
    starts = {host: time.astimezone() for host, time in rule.since.items()}
    text = counted(rule.packets, "packet")
    if starts:
        earliest = min(starts.values())
        latest_host = max(starts, key=starts.__getitem__)
        # The times come from the present flows, whereas the count includes the packets of deleted flows.
        text += f", counted since {earliest:%Y-%m-%d %H:%M} or earlier"
        if starts[latest_host] - earliest > SAME_START:
            text += f", but on host {latest_host} perhaps only since {starts[latest_host]:%Y-%m-%d %H:%M}"
    elif not rule.missing_hosts:
        text += ", and it does not count now, because no running endpoint has its ACL or is its peer"
    if rule.missing_hosts:
        text += f"; the hits on {', '.join(rule.missing_hosts)} are unknown"
    return text
