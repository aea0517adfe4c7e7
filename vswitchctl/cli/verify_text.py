"""Format the output of `verify`: reachability matrices, unexpected results and tenant isolation."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from vswitchctl.cli.common.output import print_table, print_text
from vswitchctl.cli.plan_text import first_lines
from vswitchctl.diagnostics.verification.assumptions import MAX_NAMES
from vswitchctl.diagnostics.verification.reasons import Why
from vswitchctl.model.identifiers import split_end
from vswitchctl.runtime.grouping import group_by
from vswitchctl.runtime.plurals import counted
from vswitchctl.topology.queries.traffic_classes import WAY_WORDS, Addressing
lazy from vswitchctl.model.views.verify import (
    AssertionView,
    BlockedView,
    CellView,
    DifferenceView,
    IsolationView,
    ProbeView,
    ProtectionsView,
    TrafficView,
    VerifyView,
)

# The symbols in a cell of the matrix, which say how much of the traffic reaches the destination.
ALL = "✓"
SOME = "◐"
NONE = "·"
UNDECIDED = "?"
DIFFERS = "✗"
SELF = ""

LEGEND = (
    f"row to column: {ALL} all allowed, {SOME} some allowed, {NONE} blocked as intended, "
    f"{UNDECIDED} undecided, {DIFFERS} faulty"
)

MAX_COLUMNS = 16
"""The maximum number of columns in a reachability matrix, chosen to fit an 80-column terminal.

If a tenant has more endpoints, the matrix shows groups of endpoints instead.
"""

MAX_LINES = 20

MAX_NAMED_PAIRS = 3

ACL_REASONS = (Why.RULE.value, Why.NO_RULE.value)

USUAL_ASSUMPTIONS = {
    "trusted-hosts": "root on each host",
    "through-host": "the exit host's rules",
    "host-port": "the users of host ports",
    "nic-without-daemon": "NICs added without the daemon",
    "dns": "DNS queries",
    "undeclared-nics": "undeclared NICs",
}
"""What must be trusted under the assumptions that nearly every topology has, which share one line."""

_PLAIN_NAMES = {f"{protocol} other": f"other {protocol} ports" for protocol in ("tcp", "udp", "sctp")}


class Axis(NamedTuple):
    """A row or column of the reachability matrix, which represents one endpoint or a group of endpoints."""

    label: str
    group: int
    ends: frozenset[str]


def print_view(view: VerifyView, *, verbose: bool) -> None:
    failed_pairs = {(difference.source, difference.to) for difference in view.differences}
    failed_pairs.update(pair for blocked in view.blocked for pair in blocked.pairs)
    cells_of = group_by(view.cells, lambda cell: view.groups[cell.source].tenant)
    for tenant in dict.fromkeys(group.tenant for group in view.groups if group.is_source):
        _print_tenant(view, tenant, cells_of.get(tenant, ()), failed_pairs)
    if view.groups:
        print_text(LEGEND)
    _print_lines(_blocked_traffic_lines(view))
    _print_lines(path.text for path in view.outside)
    for line in isolation_lines(view.isolation):
        print_text(line)
    for assertion in view.assertions:
        print_text(assertion_line(assertion))
    _print_lines(f"not proven: {unknown.reason}. {unknown.remedy}" for unknown in view.unknowns)
    for line in view.proof.unproven:
        print_text(f"not traced: {line}")
    _print_lines(
        (f"warning: {fault.reason}. This fault blocks none of the traced packets.")
        for fault in view.other_faults
    )
    for address in view.unresolved:
        print_text(f"note: the switch has not learned the MAC address of {address} yet")
    for line in _assumption_lines(view, verbose=verbose):
        print_text(f"assumed: {line}")
    if view.protections.checked:
        print_text(protections_line(view.protections))
    print_text(f"{view.topology}: {summary(view)}")
    if view.probe is not None:
        for line in view.probe.unasked:
            print_text(f"not probed: {line}")
        print_text(f"{view.topology}: {probe_summary(view.probe)}")


def _assumption_lines(view: VerifyView, *, verbose: bool) -> Iterator[str]:
    usual = []
    for assumption in view.assumptions:
        if assumption.kind in USUAL_ASSUMPTIONS and not verbose:
            usual.append(USUAL_ASSUMPTIONS[assumption.kind])
        else:
            hint = " --json lists all affected objects." if len(assumption.entities) > MAX_NAMES else ""
            yield f"{assumption.text}{hint}"
    if usual:
        yield f"These are trusted: {', '.join(usual)}. For the details, add --verbose."


def assertion_line(assertion: AssertionView) -> str:
    line = f" ({assertion.line})" if assertion.line else ""
    assumption = f", assuming that {assertion.assumption}" if assertion.assumption else ""
    return f"assertion {assertion.status}: {assertion.text}{line}{assumption}"


def _print_tenant(
    view: VerifyView, tenant: str, own_cells: Iterable[CellView], failed_pairs: set[tuple[str, str]]
) -> None:
    """Print the reachability matrix of one tenant.

    If a router connects the tenant to endpoints of another tenant, those endpoints get columns too.
    """
    cells = {(cell.source, cell.to): cell for cell in own_cells}
    groups = {number: group for number, group in enumerate(view.groups) if group.tenant == tenant}
    targets = {number for number, group in groups.items() if group.is_target} | {to for _, to in cells}
    rows = _build_axis(view, (number for number, group in groups.items() if group.is_source))
    columns = _build_axis(view, targets)
    if not columns:
        print_text(f"tenant {tenant}: no router connects it to the selected endpoints")
        return
    if len(columns) > MAX_COLUMNS:
        print_text(
            f"tenant {tenant}: the reachability matrix is too wide to print, because it has "
            f"{len(columns)} endpoint groups; use --json to get the matrix"
        )
        return
    headings = {column: str(number) for number, column in enumerate(columns, 1)}

    def table_row(row: Axis) -> tuple[str, ...]:
        name = f"{headings[row]} {row.label}" if row in headings else row.label
        symbols = [_cell_symbol(view, cells, row, column, failed_pairs) for column in columns]
        return (name, *symbols)

    print_table((f"tenant {tenant}", *headings.values()), map(table_row, rows))
    others = [f"{headings[column]} {column.label}" for column in columns if column not in rows]
    if others:
        has_all_rows = all(group.is_source for group in groups.values())
        label = "endpoints of other tenants" if has_all_rows else "further columns"
        print_text(f"  {label}: {', '.join(others)}")


def _build_axis(view: VerifyView, groups: Iterable[int]) -> list[Axis]:
    """Return one entry for each endpoint, or for each group if there are too many endpoints."""
    numbers = sorted(groups)
    ends = [Axis(end, number, frozenset({end})) for number in numbers for end in view.groups[number].members]
    if len(ends) <= MAX_COLUMNS:
        return ends
    return [
        Axis(_group_label(view.groups[number].members), number, frozenset(view.groups[number].members))
        for number in numbers
    ]


def _group_label(members: Sequence[str]) -> str:
    return members[0] if len(members) == 1 else f"{members[0]} +{len(members) - 1}"


def _cell_symbol(
    view: VerifyView,
    cells: dict[tuple[int, int], CellView],
    row: Axis,
    column: Axis,
    failed_pairs: set[tuple[str, str]],
) -> str:
    if any(a in row.ends and b in column.ends for a, b in failed_pairs):
        return DIFFERS
    cell = cells.get((row.group, column.group))
    nodes = {split_end(end).node for end in row.ends | column.ends}
    if len(nodes) == 1:
        return SELF
    if cell is None:
        return NONE
    reaches = [cell.reaches[index] for index in _relevant_traffic(view, cell)]
    if reaches and all(reaches):
        return ALL
    if any(reaches) or _indirect_traffic(view, cell):
        return SOME
    return UNDECIDED if Why.UNDECIDED in cell.why else NONE


def _relevant_traffic(view: VerifyView, cell: CellView) -> list[int]:
    """Choose which traffic types, such as ICMP or TCP 80, to show for a pair of endpoints.

    IP traffic is chosen if it can be traced. Otherwise, non-IP traffic is chosen. The result is a list of
    indexes into `view.traffic`.
    """
    traceable = [
        index
        for index, why in enumerate(cell.why)
        if why != Why.ADDRESS.value and view.traffic[index].way == Addressing.DIRECT.value
    ]
    # Traffic that is not IP has the version 0.
    ip_traffic = [index for index in traceable if view.traffic[index].version]
    return ip_traffic or traceable


def _indirect_traffic(view: VerifyView, cell: CellView) -> list[int]:
    """Return the indexes of the traffic that passes only indirectly.

    Such traffic arrives by another `Addressing`, although it is blocked between the primary addresses.
    """
    return [
        index
        for index, kind in enumerate(view.traffic)
        if kind.way
        and cell.reaches[index]
        and not any(cell.reaches[direct_index] for direct_index in kind.direct)
    ]


def _blocked_traffic_lines(view: VerifyView) -> Iterator[str]:
    """Yield lines that explain why traffic between two endpoints is blocked.

    If two endpoints cannot communicate at all, they are listed only if an ACL is a cause. Pairs with an
    indirect way come first, because a long list is cut.
    """
    for cell in sorted(view.cells, key=lambda cell: not _indirect_traffic(view, cell)):
        yield from _cell_lines(view, cell)


def _cell_lines(view: VerifyView, cell: CellView) -> Iterator[str]:
    """Yield the lines for one pair of groups: the undecided traffic, what passes, and what is blocked.

    The lists in this function hold indexes into `view.traffic`, and the cell's tuples have the same order.
    """
    source = _group_label(view.groups[cell.source].members)
    to = _group_label(view.groups[cell.to].members)
    undecided = [index for index, why in enumerate(cell.why) if why == Why.UNDECIDED]
    if undecided:
        kinds = _format_traffic(view.traffic, undecided)
        yield f"{source} → {to}: undecided for {kinds}: {cell.reasons[undecided[0]]}"

    relevant = _relevant_traffic(view, cell)
    blocked = [index for index in relevant if not cell.reaches[index] and index not in undecided]
    if not blocked:
        return
    indirect = _indirect_traffic(view, cell)
    passing = [index for index in relevant if cell.reaches[index]] + indirect
    is_blocked_by_acl = any(cell.why[index] in ACL_REASONS for index in blocked)
    if not passing and not is_blocked_by_acl:
        return
    reasons = _group_by_reason(cell, blocked)
    if not passing and not undecided and len(reasons) == 1:
        yield f"{source} → {to}: nothing, because {next(iter(reasons))}"
        return
    if passing or not undecided:
        yield f"{source} → {to}: {_format_traffic(view.traffic, passing) or 'nothing'}"
    directly = " on the direct path" if indirect else ""
    for reason, affected in reasons.items():
        yield f"    blocked{directly} for {_format_traffic(view.traffic, affected)}: {reason}"


def _group_by_reason(cell: CellView, traffic_indexes: Iterable[int]) -> dict[str, list[int]]:
    indexes_by_reason: dict[str, list[int]] = {}
    for index in traffic_indexes:
        line = f" ({cell.sources[index]})" if cell.sources[index] else ""
        indexes_by_reason.setdefault(f"{cell.reasons[index]}{line}", []).append(index)
    return indexes_by_reason


def _format_traffic(traffic: Sequence[TrafficView], indexes: Sequence[int]) -> str:
    """Format a list of traffic types as a text such as 'icmp, tcp 80 (IPv4)'.

    The suffix '(IPv4)' means that IPv6 was checked too, but is not in the list.
    """
    parts = []
    for way in Addressing:
        names = _format_traffic_names(traffic, indexes, way)
        if names:
            parts.append(f"{names} {WAY_WORDS[way]}" if way else names)
    return "; ".join(parts)


def _format_traffic_names(traffic: Sequence[TrafficView], indexes: Sequence[int], way: Addressing) -> str:
    """Name the traffic types at `indexes` that use `way`."""
    listed_versions: dict[str, list[int]] = {}
    for index in indexes:
        kind = traffic[index]
        if kind.way == way:
            listed_versions.setdefault(kind.name, []).append(kind.version)
    checked_version_count = Counter(kind.name for kind in traffic if kind.way == way)
    names = []
    for name, versions in listed_versions.items():
        has_all_versions = len(versions) == checked_version_count[name]
        words = _PLAIN_NAMES.get(name, name)
        names.append(words if has_all_versions else f"{words} (IPv{versions[0]})")
    return ", ".join(names)


def _print_lines(lines: Iterable[str]) -> None:
    for line in first_lines(list(lines), MAX_LINES, "line"):
        print_text(line)


def difference_line(difference: DifferenceView) -> str:
    """Return one line that compares what should happen to a packet with what actually happened."""
    pair = f"{difference.source} → {difference.to}, {difference.traffic}"
    reason = f"{difference.reason}, {difference.line}" if difference.line else difference.reason
    if difference.expected:
        expected = f"according to the topology, the packet reaches the destination ({reason})"
    else:
        expected = f"according to the topology, the packet does not reach the destination ({reason})"
    observed = ": ".join(filter(None, (difference.found, _flow_text(difference))))
    return f"{pair}: {expected}; {observed}"


def blocked_line(blocked: BlockedView) -> str:
    """Describe a network fault in one line: its cause, the endpoint pairs that it blocks, and the remedy."""
    count = len(blocked.pairs)
    pairs = ", ".join(f"{source} → {to}" for source, to in blocked.pairs[:MAX_NAMED_PAIRS])
    if count > MAX_NAMED_PAIRS:
        pairs += f" and {count - MAX_NAMED_PAIRS} more (add --json to list all names)"
    sentences = (
        f"{blocked.fault.reason}.",
        f"This blocks {counted(count, 'pair')}: {pairs}.",
        blocked.fault.remedy,
    )
    return " ".join(sentences).rstrip()


def _flow_text(difference: DifferenceView) -> str:
    hop = difference.decided
    if hop is None:
        return ""
    if hop.priority is None:
        return f"no flow matches in table {hop.table} of bridge {hop.bridge}"
    rule = f" rule {hop.rule}" if hop.rule else ""
    source = f" ({hop.source})" if hop.source else ""
    cookie = hop.cookie or "0x0"
    owner = f"{hop.entity}{rule}{source}" if hop.entity else cookie
    flow = ",".join(filter(None, (f"table={hop.table}", f"priority={hop.priority}", hop.match)))
    return f"flow {flow} on bridge {hop.bridge} belongs to {owner}"


def isolation_lines(results: Sequence[IsolationView]) -> Iterator[str]:
    """Yield lines that say whether each tenant is isolated from each other tenant.

    If many pairs of tenants are isolated, or are unproven for a common reason, one line summarizes them.
    """
    isolated = [result for result in results if result.status == "holds"]
    many_isolated = len(isolated) > MAX_LINES
    unknown = [result for result in results if result.reason]
    many_unknown = len(unknown) > MAX_LINES
    if many_unknown:
        yield f"tenant isolation is not proven for {len(unknown)} pairs of tenants: {unknown[0].reason}"
    for result in results:
        is_summarized = (many_isolated and result.status == "holds") or (many_unknown and result.reason)
        if not is_summarized:
            yield isolation_line(result)
        if result.mirrors and result.status != "declared":
            yield _mirror_line(result)
    if many_isolated:
        pairs = sum(result.pairs for result in isolated)
        yield (
            f"tenant isolation is proven for {len(isolated)} pairs of tenants; {pairs} pairs of "
            "endpoints were tested"
        )


def _mirror_line(result: IsolationView) -> str:
    return f"tenant {result.other} can read traffic of tenant {result.tenant}: {'; '.join(result.mirrors)}"


def isolation_line(result: IsolationView) -> str:
    """Return a line that says whether one tenant is isolated from another tenant."""
    if result.status == "false" and result.counterexample is not None:
        bridges = " → ".join(f"{hop.bridge} {hop.table}" for hop in result.counterexample.hops)
        return (
            f"tenant {result.tenant} is NOT isolated from tenant {result.other}, because "
            f"{result.counterexample.sentence}. Example packet: {result.counterexample.packet}. Path of the "
            f"packet: {bridges}"
        )
    if result.status == "declared":
        routers = ", ".join(result.routers) + (f" ({result.line})" if result.line else "")
        noun = "router" if len(result.routers) == 1 else "routers"
        clauses = []
        if result.routers:
            clauses.append(f"tenants {result.tenant} and {result.other} are connected by {noun} {routers}")
        if result.mirrors:
            clauses.append(_mirror_line(result))
        return "; ".join(clauses)
    if result.status == "unproven":
        return _unproven_line(result)
    return (
        f"tenant isolation holds: no packet of tenant {result.tenant} reaches tenant {result.other} (traced "
        f"packets: {result.traces}, tested endpoint pairs: {result.pairs})"
    )


def _unproven_line(result: IsolationView) -> str:
    tenant = result.tenant
    other = result.other
    unproven = f"cannot prove that tenant {tenant} is isolated from tenant {other}"
    if result.exposed:
        return f"{unproven}, because packets can bypass the switch"
    if result.reason:
        return f"the isolation of tenant {tenant} from tenant {other} is not proven: {result.reason}"
    if result.lost:
        return (
            f"{unproven}. Some traces are "
            "incomplete, because the packets go to hosts that cannot be queried (incomplete traces: "
            f"{result.lost} of {result.traces}). The completed traces did not reach tenant {other}"
        )
    return f"{unproven}, because no packet of tenant {tenant} could be traced"


def protections_line(protections: ProtectionsView) -> str:
    """Return a line such as 'host protection: 3 of 4 devices and services are protected'."""
    good = protections.checked - len(protections.failed)
    return f"host protection: {good} of {protections.checked} devices and services are protected"


def probe_summary(probe: ProbeView) -> str:
    sample = f" ({probe.sample})" if probe.sample else ""
    lost = probe.asked - probe.answered - probe.blocked
    outcomes = f"{probe.answered} answered, {probe.blocked} blocked as intended, {lost} lost"
    return f"{counted(probe.asked, 'probe')}: {outcomes}{sample}"


def summary(view: VerifyView) -> str:
    reach = sum(cell.pairs for cell in view.cells if any(cell.reaches))
    proof = view.proof
    # `proof.asked` counts the tested packets, and `proof.of` counts the possible ones.
    packets = counted(max(proof.asked, proof.of), "packet")
    if proof.asked < proof.of:
        packets = f"{proof.asked} of {packets}"
    elif proof.asked != 1:
        packets = f"all {packets}"
    traces = counted(proof.traces, "trace") + (f" ({proof.sample})" if proof.sample else "")
    reachable = f"the topology allows traffic for {counted(reach, 'pair')} of endpoints"
    checked = f"checked {packets} with {traces}"
    return f"{reachable}; {checked}: {_overall_verdict(view)}"


def _overall_verdict(view: VerifyView) -> str:
    """Describe the most serious result of the verification."""
    if view.differences:
        verdict = counted(len(view.differences), "difference")
    elif view.protections.failed:
        verdict = "a security measure on a host is missing or faulty"
    elif view.mirror_ports:
        verdict = f"a mirror that vswitchctl does not manage sends packets to {', '.join(view.mirror_ports)}"
    elif view.has_unknown_flows:
        verdict = "it is not proven that the flows match the topology"
    elif view.proof.beyond:
        verdict = f"{counted(view.proof.beyond, 'packet')} could not be traced on other hosts"
    elif view.blocked:
        blocked_pairs = {pair for fault in view.blocked for pair in fault.pairs}
        verdict = f"faults block {counted(len(blocked_pairs), 'pair')}"
    elif view.unknowns:
        verdict = "the checked packets match the topology, but the rest is not proven"
    else:
        verdict = "isolation is not proven" if view.isolation_lost else "the flows match the topology"
    return verdict
