"""Format the list of changes that the `plan` and `apply` commands print."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple

from vswitchctl.cli.traffic_summary import (
    describe_narrow_loss,
    group_by_destination,
    name_destination,
    summary_text,
)
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.model.views.interruptions import InterruptionView
lazy from vswitchctl.model.views.plan import (
    AddressChange,
    ChangedPairs,
    DeclaredChange,
    DeclaredPlan,
    FieldChange,
    TrafficChange,
    UnmatchedName,
)
lazy from vswitchctl.topology.similar_names import list_some

Line = list[tuple[str, str]]
"""One line of terminal output, as a list of (text, style) pairs."""

MARKS: Final = {"add": ("+", "green"), "change": ("~", "yellow"), "remove": ("-", "red")}

MAX_LINES: Final = 20
"""Unless --verbose is given, each list in the output of `plan` is cut off after this many lines."""

FEW_LINES: Final = 4
"""Unless --verbose is given, most sections of the traffic changes are summarized above this many lines."""

MAX_VALUE_LENGTH: Final = 240
"""Unless --verbose is given, the values of added or removed objects are cut off after this many characters.
"""

NOT_SET: Final = "(not set)"

_VERBOSE_HINT: Final = "--verbose lists all"


def change_lines(changes: Sequence[DeclaredChange], *, verbose: bool) -> Iterator[Line]:
    """Yield one line of output for each planned change.

    Without `verbose`, each category (such as added namespaces) is limited to MAX_LINES, so that all
    categories stay visible, and the generated parts of a router are left out.
    """
    changes = [change for change in changes if verbose or not change.generated]
    totals = Counter((change.kind, change.action) for change in changes)
    seen = Counter[tuple[str, str]]()
    for change in changes:
        group = change.kind, change.action
        seen[group] += 1
        mark, style = MARKS[change.action]
        if verbose or seen[group] <= MAX_LINES:
            yield [(f"{mark} {_title(change)}", style), (_details(change, verbose), "")]
        elif seen[group] == MAX_LINES + 1:
            more = totals[group] - MAX_LINES
            yield [
                (mark, style),
                (f" {_format_omitted(more, change.kind)} to {change.action}; {_VERBOSE_HINT}", ""),
            ]


def interruption_lines(interruptions: Sequence[InterruptionView], *, verbose: bool = False) -> Iterator[Line]:
    """Yield a heading and a line for each interruption of traffic."""
    if interruptions:
        yield [("Interruptions:", "bold")]
    mac_changes = [entry for entry in interruptions if entry.kind == "mac-changes"]
    # Several changes of MAC addresses are summarized in one line at the end.
    summarizes_macs = len(mac_changes) > 1 and not verbose
    listed = list(interruptions)
    if summarizes_macs:
        listed = [entry for entry in interruptions if entry.kind != "mac-changes"]
    shown = listed if verbose else listed[:MAX_LINES]
    for entry in shown:
        yield [(f"  {entry.message}", "yellow" if entry.kind == "unknown" else "red")]
    if len(shown) < len(listed):
        yield [(f"  {_describe_omitted(listed[len(shown) :])}; --verbose lists all", "red")]
    if summarizes_macs:
        yield [(f"  {_describe_mac_changes(mac_changes)}", "red")]


def _describe_mac_changes(changes: Sequence[InterruptionView]) -> str:
    addresses = [address for entry in changes for address in entry.addresses]
    return f"changes and announces the MAC address of {list_some(addresses)} on the LAN"


def _describe_omitted(omitted: Sequence[InterruptionView]) -> str:
    """Count the entries that a long list leaves out, and their connections."""
    effects = []
    verb_by_kind = {"connections": "cut", "unknown": "may cut"}
    for kind, verb in verb_by_kind.items():
        count = sum(entry.count for entry in omitted if entry.kind == kind)
        if count:
            effects.append(f"{verb} {counted(count, 'open connection')}")
    text = f"and {len(omitted)} more"
    return f"{text}, which {' and '.join(effects)}" if effects else text


def address_lines(changes: Sequence[AddressChange], *, verbose: bool) -> Iterator[Line]:
    """Yield a line for each interface whose addresses change."""
    shown = changes if verbose else islice(changes, MAX_LINES)
    for change in shown:
        old = ", ".join(change.old) or "none"
        new = ", ".join(change.new) or "none"
        values = f"{old} -> {new}"
        yield [("address ", "bold"), (f"of {change.name}: {values}. {change.consequence}", "")]
    if not verbose and len(changes) > MAX_LINES:
        omitted = counted(len(changes) - MAX_LINES, "more interface")
        yield [(f"the addresses of {omitted} change; add --verbose to list all changes", "")]


def traffic_lines(declared: DeclaredPlan, *, verbose: bool, offers_impact: bool = True) -> Iterator[Line]:
    """Yield the summary of a plan's impact on traffic, beginning with what is newly open to the outside."""
    heading = ("Impact on traffic:", "bold")
    changes = declared.traffic
    not_compared = declared.not_compared
    if declared.is_handover and changes is not None:
        not_compared = ()
        yield [heading, (" the VMs keep their network. The ACLs apply only while this topology exists.", "")]
    elif changes is None:  # The comparison did not finish, so show the changes that it found.
        changes = declared.partial_traffic
        extent = "not computed beyond these lines" if changes else "not computed"
        remedy = " Run vswitchctl plan with --impact, or make a smaller change." if offers_impact else ""
        yield [heading, (f" {extent}, because the comparison takes too much work.{remedy}", "")]
    elif changes:
        yield [heading]
    elif not_compared:
        yield [heading, (" unknown.", "")]
    else:
        yield [heading, (" the same traffic is allowed as before.", "")]
    yield from _changed_traffic_lines(changes, verbose=verbose, offers_impact=offers_impact)
    if not_compared:
        names = "; ".join(first_lines(not_compared, MAX_LINES, "change"))
        text = f"  Other traffic may change too, because these changes were not fully compared: {names}"
        yield [(text, "yellow")]


class _TrafficSection(NamedTuple):
    """Changes of traffic that are printed together. They are summarized if there are more than `limit`."""

    label: str
    style: str
    limit: int
    changes: list[TrafficChange]


def _is_opening(change: TrafficChange) -> bool:
    """Check whether a change newly allows traffic that comes from outside the topology's networks."""
    if not change.gained:
        return False
    source_network = change.networks[0]
    return source_network == "outside"


def _changed_traffic_lines(
    changes: Sequence[TrafficChange], *, verbose: bool, offers_impact: bool
) -> Iterator[Line]:
    """Yield the lines of short sections, and summarize long ones. No opening to the outside is left out."""
    today = [change for change in changes if not change.absent_vm]
    later = [change for change in changes if change.absent_vm]
    openings = [change for change in today if _is_opening(change)]
    open_to_all = [change for change in openings if change.source == "outside"]
    open_to_some = [change for change in openings if change.source != "outside"]
    losses = [change for change in today if not change.gained and not change.new_subnet]
    hidden = [change for change in changes if change.new_subnet]
    other_gains = [change for change in today if change.gained and not _is_opening(change)]
    later_openings = [change for change in later if _is_opening(change)]
    later_losses = [change for change in later if not change.gained and not change.new_subnet]
    later_gains = [change for change in later if change.gained and not _is_opening(change)]
    sections = (
        _TrafficSection("gained", "bold yellow", limit=MAX_LINES, changes=open_to_all),
        _TrafficSection("once the VM joins, gained", "bold yellow", limit=MAX_LINES, changes=later_openings),
        _TrafficSection("gained", "bold yellow", limit=FEW_LINES, changes=open_to_some),
        _TrafficSection("lost", "red", limit=FEW_LINES, changes=losses),
        _TrafficSection("gained", "green", limit=FEW_LINES, changes=other_gains),
        _TrafficSection("lost", "", limit=FEW_LINES, changes=hidden),
        _TrafficSection("once the VM joins, lost", "", limit=FEW_LINES, changes=later_losses),
        _TrafficSection("once the VM joins, gained", "", limit=FEW_LINES, changes=later_gains),
    )
    is_shortened = False
    for section in sections:
        texts = _section_texts(section, verbose=verbose)
        if len(texts) < len(section.changes):
            is_shortened = True
        for text in texts:
            yield [(f"  {section.label:6} ", section.style), (text, "")]
    if is_shortened:
        hint = f"--impact gives details, and {_VERBOSE_HINT}" if offers_impact else _VERBOSE_HINT
        yield [(f"  This is a summary of {len(changes)} lines; {hint}.", "")]


def _section_texts(section: _TrafficSection, *, verbose: bool) -> list[str]:
    """Return a text for each change, or for each destination if the section exceeds its limit.

    A long list is then cut off after FEW_LINES texts, unless it describes openings to the outside.
    """
    if verbose or len(section.changes) <= section.limit:
        groups = [[change] for change in section.changes]
    else:
        groups = group_by_destination(section.changes)
        narrow_loss = describe_narrow_loss(section.changes)
        if narrow_loss and len(groups) > 1:
            return [narrow_loss]
    texts = [_group_text(group) for group in groups]
    omitted = len(texts) - FEW_LINES
    # The note on omitted lines takes a line itself, so it must replace at least two.
    if verbose or omitted < 2 or _is_opening(section.changes[0]):
        return texts
    destinations = {name_destination(group[0]) for group in groups[FEW_LINES:]}
    return [*texts[:FEW_LINES], f"traffic to {counted(len(destinations), 'more destination')}"]


def _group_text(changes: Sequence[TrafficChange]) -> str:
    if len(changes) > 1:
        return summary_text(changes)
    return f"{changes[0].traffic}: {pairs_text(changes[0])}"


def unmatched_lines(names: Sequence[UnmatchedName], *, verbose: bool) -> Iterator[Line]:
    """Yield a note for each VM name in the topology that matches no existing VM.

    Names that look like typos come first.
    """
    ordered = sorted(names, key=lambda name: name.suggestion is None)
    shown = ordered if verbose else ordered[:MAX_LINES]
    for name in shown:
        places = ", ".join(dict.fromkeys(use.source or use.entity for use in name.used_by))
        if name.suggestion:
            text = f"the name {name.name} matches no VM yet ({places}); did you mean '{name.suggestion}'?"
        else:
            text = f"the name {name.name} matches no VM yet ({places})"
        yield [("note: ", "cyan"), (text, "")]
    if not verbose and len(names) > MAX_LINES:
        omitted = counted(len(names) - MAX_LINES, "more name")
        yield [("note: ", "cyan"), (f"no VM matches {omitted}; add --verbose to list all names", "")]


def action_counts(actions: Iterable[str]) -> str:
    """Summarize the planned changes as a text such as '3 to add, 1 to change, 0 to remove'."""
    counts = Counter(actions)
    return ", ".join(f"{counts[action]} to {action}" for action in MARKS)


def first_lines(lines: Sequence[str], limit: int, noun: str) -> list[str]:
    """Return at most `limit` lines, and then a line that says how many are omitted and how to see them."""
    if len(lines) <= limit:
        return list(lines)
    return [*lines[:limit], f"{_format_omitted(len(lines) - limit, noun)}; --json lists all"]


def _format_omitted(count: int, noun: str) -> str:
    return f"and {counted(count, f'more {noun}')}"


def _title(change: DeclaredChange) -> str:
    return f"{change.kind} {change.name}"


def _details(change: DeclaredChange, verbose: bool) -> str:
    text = " {" + change.context + "}" if change.context else ""
    fields = ", ".join(f"{field.key}: {_value(change, field, verbose)}" for field in change.fields)
    if fields:
        text += f": {fields}"
    if change.source:
        text += f"  (was {change.source})" if change.action == "remove" else f"  ({change.source})"
    return text


def _value(change: DeclaredChange, field: FieldChange, verbose: bool) -> str:
    if change.action == "change":
        return f"{field.old or NOT_SET} -> {field.new or NOT_SET}"
    text = field.new or field.old or ""
    if verbose or len(text) <= MAX_VALUE_LENGTH:
        return text
    return f"{text[:MAX_VALUE_LENGTH]}... ({_VERBOSE_HINT})"


def pairs_text(change: ChangedPairs) -> str:
    """Name the source, the destination and the path of a change."""
    source = _with_addresses(change.source, change.source_addresses)
    to = _with_addresses(change.to, change.to_addresses)
    parts = [f"{source} → {to}"]
    if change.nat_address:
        parts.append(f"NAT address {change.nat_address}")
    if change.through_host:
        parts.append("through the host's address")
    if change.inside_port:
        parts.append(f"inside port {change.inside_port}")
    if change.pairs > 1:
        sources, destinations = map(_name_network, change.networks)
        parts.append(f"{_format_omitted(change.pairs - 1, 'pair')} (from {sources} to {destinations})")
    if change.later_vms:
        parts.append("also for VMs that join later")
    if not change.certain:
        parts.append("not certain")
    if change.new_subnet:
        parts.append("which matters only if the new subnet is in use outside")
    return ", ".join(parts)


def _name_network(network: str) -> str:
    return "undeclared systems" if network == "outside" else f"network {network}"


def _with_addresses(name: str, addresses: str) -> str:
    return f"{name} ({addresses})" if addresses else name


def without_styles(line: Line) -> str:
    return "".join(text for text, _style in line)
