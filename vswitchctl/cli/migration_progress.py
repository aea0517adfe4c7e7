"""Show the progress of migrations on standard error: as bars on a terminal, and otherwise as lines."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

lazy from rich.progress import BarColumn, Progress, TaskID, TextColumn, TimeElapsedColumn

from vswitchctl.cli.common.output import console, print_lines, warning_line
lazy from vswitchctl.model.views.vms import MigrationProgress

MIB: Final = 2**20

LINE_INTERVAL: Final = 5.0
"""Without a terminal, each migration prints a line after every interval of this many seconds."""


class ProgressDisplay:
    """Shows the latest step of each VM, and prints each of its warnings once."""

    def __init__(self, bars: Progress, *, prints_lines: bool) -> None:
        self._bars = bars
        self._prints_lines = prints_lines
        self._tasks: dict[str, TaskID] = {}
        self._printed_at: dict[str, float] = {}
        self._warnings: set[tuple[str, str]] = set()

    def add(self, guest: str, label: str = "") -> TaskID:
        """Return the bar of a VM, and create the bar if necessary."""
        if guest not in self._tasks:
            self._tasks[guest] = self._bars.add_task(guest, total=None, label=label)
        return self._tasks[guest]

    def show(self, guest: str, step: MigrationProgress) -> None:
        copied, total, label = _summarize(step)
        self._bars.update(self.add(guest), completed=copied, total=total or None, label=label)
        if step.warning and (guest, step.warning) not in self._warnings:
            self._warnings.add((guest, step.warning))
            warning_line(f"{guest}: {step.warning}")
        is_due = step.seconds >= self._printed_at.get(guest, 0.0) + LINE_INTERVAL
        if self._prints_lines and is_due and step.phase not in ("done", "failed"):
            self._printed_at[guest] = step.seconds
            print_lines([f"{guest} after {step.seconds:.0f} s: {label}"], err=True)


@contextmanager
def show_progress(*, json: bool) -> Iterator[ProgressDisplay]:
    """Yield a display whose bars disappear at the end. With `json`, it prints no progress lines."""
    terminal = console(err=True)
    columns = (
        TextColumn("{task.description}", markup=False),
        BarColumn(),
        TextColumn("{task.fields[label]}", markup=False),
        TimeElapsedColumn(),
    )
    with Progress(*columns, console=terminal, transient=True, disable=not terminal.is_terminal) as bars:
        yield ProgressDisplay(bars, prints_lines=not (json or terminal.is_terminal))


def _summarize(step: MigrationProgress) -> tuple[int, int, str]:
    """Return the copied bytes, the total bytes and a description of a step."""
    has_only_disks = step.disk_total and not step.total  # libvirt copies the disks before the memory.
    if has_only_disks:
        subject = "disks"
        total = step.disk_total
        remaining = step.disk_remaining
    else:
        subject = "memory"
        total = step.total
        remaining = step.remaining
    if not total:
        return 0, 0, step.phase
    parts = [step.phase, f"{subject} copied: {(total - remaining) / MIB:.0f} of {total / MIB:.0f} MiB"]
    if step.passes > 1:
        parts.append(f"pass {step.passes}")
    if step.throttle_percent:
        parts.append(f"VM slowed by {step.throttle_percent}%")
    if step.downtime_ms is not None and not has_only_disks:
        parts.append(f"{step.downtime_ms} ms downtime")
    return total - remaining, total, ", ".join(parts)
