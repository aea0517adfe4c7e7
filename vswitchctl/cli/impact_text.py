"""Format the report on how a planned change would affect traffic, open connections, ports and flows."""

from collections.abc import Iterator, Sequence

from vswitchctl.cli.plan_text import pairs_text
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.model.views.plan import ImpactLine, ImpactView


def impact_lines(view: ImpactView) -> Iterator[str]:
    at_least = "" if view.complete else "at least "
    yield (
        f"Impact: the change allows {at_least}{counted(view.gained, 'new path')} and blocks "
        f"{at_least}{counted(view.lost, 'path')}. A path is one kind of traffic from one endpoint to another."
    )
    for line in view.lines:
        yield from _traffic_change_lines(line)
    if view.more:
        yield (
            f"  The list of traffic changes is shortened by {counted(view.more, 'line')}. To see the "
            "full list, add --verbose and read the section 'Impact on traffic'."
        )
    if view.ending:
        yield (
            f"  the change will close any open connections of {counted(view.ending, 'endpoint pair')}. The "
            "endpoints remain in the topology, but some of their traffic is no longer allowed"
        )
    if view.replugged:
        yield (
            "  the change will disconnect or modify the devices or ports of these objects: "
            f"{_join_names(view.replugged)}"
        )
    for bridge in view.bridges:
        if bridge.before != bridge.after:
            label = f"{bridge.bridge} of {bridge.host}" if bridge.host else bridge.bridge
            yield f"  the number of flows on bridge {label} goes from {bridge.before} to {bridge.after}"
    for acl in view.acls:
        if acl.before != acl.after:
            yield (
                f"  the number of flows of ACL {acl.acl} on each bridge goes from {acl.before} to "
                f"{acl.after} (the limit is {view.most_flows} flows)"
            )


def _traffic_change_lines(line: ImpactLine) -> Iterator[str]:
    mark = "+" if line.gained else "-"
    condition = ", once the VM joins" if line.absent_vm else ""
    yield f"  {mark} {line.summary}: {pairs_text(line)}{condition}"
    yield (
        f"      {_format_reason(line.reason, line.line)}; before: "
        f"{_format_reason(line.before, line.before_line)}"
    )


def _format_reason(reason: str, line: str | None) -> str:
    return f"{reason} ({line})" if line else reason


MAX_NAMES = 8


def _join_names(names: Sequence[str]) -> str:
    more = len(names) - MAX_NAMES
    text = ", ".join(names[:MAX_NAMES])
    if more > 0:
        text += f" and {more} more (add --json to list all names)"
    return text
