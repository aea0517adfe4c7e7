"""Print the results of `ping` as text."""

import re
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from typing import Final

from vswitchctl.cli.common.output import error_line, print_lines, print_text
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.model.views.objects import InterfaceView
lazy from vswitchctl.model.views.ping import PingResult, PingView

SYMBOLS: Final = {"ok": ".", "loss": "~", "unreachable": "X", "unknown": "?"}
MEANINGS: Final = {
    "ok": "replied",
    "loss": "lost pings",
    "unreachable": "got no reply",
    "unknown": "not sent",
}

MAX_REASONS: Final = 10


def print_pair(result: PingResult) -> None:
    """Print the round-trip time of each ping of one pair, and a summary."""
    if result.status == "unknown":
        error_line(f"no ping was sent from {result.source} to {result.to}: {result.reason}")
        return
    heading = f"{result.source} -> {result.to} ({result.address})"
    if result.status == "unreachable":
        print_text(f"{heading}: {result.reason}")
        return
    print_text(f"{heading}: first reply after {result.first_reply_ms:.3f} ms")
    for number, time in enumerate(result.round_trips_ms, 1):
        print_text(f"ping {number}: lost" if time is None else f"ping {number}: {time:.3f} ms")
    print_text(_summarise_pings([result]))


def print_matrices(view: PingView, tenants: Mapping[str, Sequence[InterfaceView]]) -> None:
    """Print a matrix for each tenant, a summary, and the reasons why pairs were not sent."""
    symbols = {(result.source, result.to): SYMBOLS[result.status] for result in view.results}
    for tenant, interfaces in tenants.items():
        if len(tenants) > 1:
            print_text(f"Tenant {tenant}")
        print_lines([*_matrix(interfaces, symbols), ""])
    statuses = Counter[str](result.status for result in view.results)
    parts = [f"{statuses[one]} {MEANINGS[one]} ({SYMBOLS[one]})" for one in SYMBOLS if statuses[one]]
    print_lines([f"{counted(len(view.results), 'pair')}: {', '.join(parts)}"])
    if any(result.round_trips_ms for result in view.results):
        print_lines([_summarise_pings(view.results)])
    _print_reasons(view.results)


def _matrix(interfaces: Sequence[InterfaceView], symbols: Mapping[tuple[str, str], str]) -> list[str]:
    """Return a row for each sender. The columns have the numbers of the rows, which keeps them narrow."""
    per_node = Counter(interface.node for interface in interfaces)
    labels = {one.name: one.node if per_node[one.node] == 1 else one.name for one in interfaces}
    ends = sorted(labels, key=_natural_order)
    digits = len(str(len(ends)))
    width = max(len("FROM \\ TO"), digits + 1 + max(map(len, labels.values())))
    numbers = [f"{number:>{digits}}" for number in range(1, len(ends) + 1)]
    lines = [" ".join(["FROM \\ TO".ljust(width + 1), *numbers])]
    for number, source in zip(numbers, ends, strict=True):
        cells = [symbols.get((source, to), "-").rjust(digits) for to in ends]
        lines.append(" ".join([f"{number} {labels[source]}".ljust(width + 1), *cells]))
    return lines


def _natural_order(name: str) -> list[str]:
    """Return a key that sorts h2 before h10."""
    return [part.zfill(20) if part.isdigit() else part for part in re.split(r"([0-9]+)", name)]


def _summarise_pings(results: Sequence[PingResult]) -> str:
    pings: list[float | None] = []
    for result in results:
        pings += result.round_trips_ms
    times = [time for time in pings if time is not None]
    summary = f"{counted(len(pings), 'ping')}, {len(pings) - len(times)} lost"
    if times:
        summary += f", min/avg/max {min(times):.3f}/{sum(times) / len(times):.3f}/{max(times):.3f} ms"
    return summary


def _print_reasons(results: Sequence[PingResult]) -> None:
    unsent: dict[str, list[PingResult]] = defaultdict(list)
    for result in results:
        if result.status == "unknown":
            unsent[result.reason].append(result)
    for reason, (first, *others) in list(unsent.items())[:MAX_REASONS]:
        more = f" and for {counted(len(others), 'other pair')}" if others else ""
        error_line(f"no ping was sent from {first.source} to {first.to}{more}: {reason}")
    if len(unsent) > MAX_REASONS:
        error_line(f"to see {counted(len(unsent) - MAX_REASONS, 'further reason')}, add --json")
