"""Print a packet trace, either as processing stages (ACL, NAT and so on) or as matching OpenFlow flows."""

from typing import Final

from vswitchctl.cli.common.output import print_lines, print_table, print_text
from vswitchctl.cli.history_text import describe_trace_history
from vswitchctl.cli.trace_prediction import describe_prediction
from vswitchctl.runtime.app_lines import describe_lines
lazy from vswitchctl.model.views.probe import ProbeResult
lazy from vswitchctl.model.views.trace import Hop, Stage, TracedPath, TraceView

COLUMNS: Final = ("", "BRIDGE", "TABLE", "FLOW", "FOR")

LABELS: Final = {
    "port-security": "port security",
    "outbound-acl": "outbound ACL",
    "inbound-acl": "inbound ACL",
    "foreign-flow": "foreign flow",
    "limit": "rate limit",
    "nat": "NAT",
    "vlan": "VLAN",
}
"""The labels for the processing stages in a packet trace.

Unlisted stages are shown by their internal name.
"""

LABEL_WIDTH: Final = max(map(len, LABELS.values()))


def print_stages(view: TraceView, *, offers_send: bool = False) -> None:
    """Print each processing stage of a traced packet, and then whether the packet arrives.

    The stages of the reply packet are listed only if the reply does not arrive.
    """
    if view.obstacle is not None:
        lines = [*map(_stage_line, view.obstacle.stages), *_path_lines(view.obstacle)]
        print_lines((*lines, *_hint_lines(view), "", view.sentence))
        return
    lines = [_stage_line(stage) for stage in view.forth.stages]
    lines += _path_lines(view.forth)
    if view.back is not None and view.back.verdict == "delivered":
        translations = "".join(f"; {stage.text}" for stage in view.back.stages if stage.kind == "nat")
        if any(hop.table.isdecimal() for hop in view.back.hops):  # A controller need not be symmetric.
            lines += [_line("reply", stage.text) for stage in view.back.stages if stage.kind == "switch"]
        sender = "the host" if view.from_host else view.source
        lines.append(_line("reply", f"a reply would reach {sender}{translations}"))
    elif view.back is not None:
        title = "The reply may arrive:" if view.back.verdict == "unknown" else "The reply does not arrive:"
        lines += ["", title, *map(_stage_line, view.back.stages), *_path_lines(view.back)]
    lines += [_line(label, text) for label, text in describe_prediction(view)]
    if view.forth.note:
        lines.append(_line("note", view.forth.note))
    is_from_endpoint = ":" in view.source
    is_controlled = any(hop.table.isdecimal() for hop in view.forth.hops)
    if offers_send and view.delivered and is_from_endpoint and not is_controlled:
        lines.append(_line("not sent", "to see what the destination does with a real packet, add --send"))
    print_lines((*lines, *_hint_lines(view), *_history_lines(view), "", view.sentence))


def print_probe(probe: ProbeResult) -> None:
    print_lines(("", *(_line("sent", text) for text in probe.observations)))
    print_lines(("", probe.sentence) if probe.observations else (probe.sentence,))


def _hint_lines(view: TraceView) -> list[str]:
    return [_line("hint", hint) for hint in view.hints]


def _history_lines(view: TraceView) -> list[str]:
    if view.history is None:
        return []
    first, *others = describe_trace_history(view.history)
    return [_line("history", first), *(_line("", text) for text in others)]


def _path_lines(way: TracedPath) -> list[str]:
    """List the paths of equal cost, if there are several, after the copies of a packet that fails."""
    lines = []
    if way.verdict != "delivered" or way.loop:
        lines += [_line("copy", hop.summary) for hop in way.other_hops]
    for path in way.paths:
        links = f" (over {', '.join(path.links)})" if path.links else ""
        lines.append(_line("path", f"{', '.join(path.bridges)}{links}: {path.verdict}"))
    if way.untraced_paths:
        lines.append(_line("path", f"{way.untraced_paths} more over the same links: not traced"))
    return lines


def _stage_line(stage: Stage) -> str:
    return _line(LABELS.get(stage.kind, stage.kind), stage.text)


def _line(label: str, text: str) -> str:
    return f"{label:<{LABEL_WIDTH}}  {text}"


def print_flows(view: TraceView) -> None:
    """Print whether a traced packet arrives, and the OpenFlow flows that the packet and its reply match."""
    print_text(view.sentence)
    for line in (*_hint_lines(view), *_history_lines(view)):
        print_text(line)
    for title, way in (("request", view.forth), ("reply", view.back), ("also needed", view.obstacle)):
        if way is not None and way.hops:
            _print_path(title, way)


def _print_path(title: str, way: TracedPath) -> None:
    """Print the flows that a traced packet matches. Omit catch-all flows that only go to the next table."""
    print_lines(("", f"{title}: {way.packet}"))
    rows = []
    for number, hop in enumerate(way.hops):
        has_decided = number == way.decided
        is_last = number == len(way.hops) - 1
        if hop.match or has_decided or is_last or hop.table.isdecimal() or hop.installed_by:
            mark = "►" if has_decided else ""
            rows.append((mark, hop.bridge, hop.table, hop.words, _format_origin(hop)))
    rows += [("copy", hop.bridge, hop.table, hop.words, _format_origin(hop)) for hop in way.other_hops]
    print_table(COLUMNS, rows)


def _format_origin(hop: Hop) -> str:
    """Return the origin of a flow, such as 'web-acl/acls/web rule 3 (web.yaml:31)'."""
    rule = f"rule {hop.rule}" if hop.rule else ""
    source = f"({hop.source})" if hop.source else ""
    return " ".join(part for part in (hop.entity, rule, source, describe_lines(hop.origin)) if part)
