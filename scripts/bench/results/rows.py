"""The rows of the table in docs/reference/performance.md, and the benchmark that measures each row."""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

Figures = Mapping[str, Any]
"""The results of the benchmarks. Each key has the form `BENCHMARK.FIGURE`."""

Cell = Callable[[Figures], str]
"""A function that formats one cell of the table."""

EMPTY = "–"


class Row(NamedTuple):
    """One row of the table.

    `peer` is the result of another tool for the same work. `floor` is the part of the cost that vswitchctl's
    own code cannot reduce. All cells of a row come from the same run.
    """

    work: str
    bench: str
    result: Cell
    peer: Cell
    floor: Cell


ARGUMENTS: Mapping[str, tuple[str, ...]] = {
    "topology": ("--rounds", "9"),
    "flows": ("--rounds", "5"),
    "compile": ("--rounds", "3"),
    "acl": ("--ports", "1000", "10000", "--applies", "7"),
    "resync": ("--rounds", "3"),
    "api": (),
    "migration": ("--rounds", "5"),
    "conntrack": ("--counts", "10000"),
}
"""The arguments of each benchmark. With these arguments, a complete run takes 7 to 11 minutes."""


def format_duration(milliseconds: float) -> str:
    """Return the duration in milliseconds if it is less than a second, and in seconds otherwise."""
    if milliseconds < 1000:
        return f"{milliseconds:.0f} ms"
    return f"{milliseconds / 1000:.{1 if milliseconds < 100_000 else 0}f} s"


def duration(name: str, factor: float = 1, text: str = "{}") -> Cell:
    """Return a cell that shows a duration, or a dash if the duration was not measured.

    `factor` converts the figure to milliseconds.
    """
    return lambda figures: text.format(format_duration(figures[name] * factor)) if name in figures else EMPTY


def duration_with_ratio(name: str, peer: str, factor: float = 1) -> Cell:
    """Return a cell that shows a duration and its ratio to the figure `peer`."""
    return lambda figures: (
        f"{format_duration(figures[name] * factor)} ({figures[name] / figures[peer]:.2f} ×)"
        if peer in figures
        else format_duration(figures[name] * factor)
    )


def empty(_: Figures) -> str:
    return EMPTY


def _restart(figures: Figures) -> str:
    lost = figures["resync.probes_lost"]
    lost_when_idle = figures["resync.idle_lost"]
    comparison = f" ({lost_when_idle} without a restart)" if lost else ""
    elapsed = format_duration(figures["resync.in_sync_s"] * 1000)
    return f"{elapsed}, with {lost} of {figures['resync.probes']:,} packets lost{comparison}"


def _namespaces(work: str, command: str, floor: str) -> Row:
    result = f"topology.{command}_seconds"
    shell = f"topology.shell_{command}_seconds"
    return Row(
        work,
        "topology",
        duration_with_ratio(result, shell, 1000),
        duration(shell, 1000, "`ip -batch` and `ovs-vsctl`: {}"),
        duration(f"topology.{command}_floor_seconds", 1000, floor),
    )


ROWS = (
    _namespaces("Create 100 namespaces on 4 bridges", "apply", "Kernel and servers: {}"),
    _namespaces("Delete 100 namespaces on 4 bridges", "destroy", "Deleting the bridges only: {}"),
    Row(
        "Install 100,000 flows",
        "flows",
        duration_with_ratio("flows.program_s", "flows.ofctl_bundle_s", 1000),
        duration("flows.ofctl_bundle_s", 1000, "`ovs-ofctl --bundle add-flows`: {}"),
        duration("flows.program_switch_s", 1000, "`ovs-vswitchd`: {}"),
    ),
    Row(
        "Read 100,000 flows from the switch and compare them",
        "flows",
        duration_with_ratio("flows.resync_s", "flows.ofctl_diff_s", 1000),
        duration("flows.ofctl_diff_s", 1000, "`ovs-ofctl diff-flows`: {}"),
        duration("flows.listing_s", 1000, "Reading only: {}"),
    ),
    Row(
        "Compile a topology with 10,000 ports and 200 ACL rules",
        "compile",
        lambda figures: f"{figures['compile.flows_per_s']:,} flows/s",
        empty,
        lambda figures: f"Copying only: {figures['compile.floor_flows_per_s']:,} flows/s",
    ),
    Row(
        "Apply a topology with 10,000 ports for the first time",
        "acl",
        duration("acl.first_apply_s_10000", 1000),
        empty,
        duration("acl.first_servers_s_10000", 1000, "Servers: {}"),
    ),
    Row(
        "Change one ACL rule in the file and run `apply`, with 10,000 ports",
        "acl",
        duration("acl.file_ms_10000"),
        empty,
        duration("acl.command_ms_10000", 1, "Python startup: {}"),
    ),
    Row(
        "Change one ACL rule through the REST API, with 10,000 ports",
        "acl",
        duration("acl.change_ms_10000"),
        empty,
        duration("acl.change_floor_ms_10000", 1, "One request and servers: {}"),
    ),
    Row(
        "Restart the daemon while the switch has 100,000 flows",
        "resync",
        _restart,
        empty,
        duration("resync.imports_cpu_s", 1000, "Python startup: {}"),
    ),
    Row(
        "Reply to a small API request during an apply (99th percentile)",
        "api",
        duration("api.small_read_p99_ms"),
        empty,
        duration("api.small_read_idle_p99_ms", 1, "Idle daemon: {}"),
    ),
    Row(
        "Peak memory of the daemon under API load",
        "api",
        lambda figures: f"{figures['api.rss_mb']:.0f} MB with {figures['api.flows']:,} flows",
        empty,
        lambda figures: f"Without a topology: {figures['api.rss_empty_mb']:.0f} MB",
    ),
    Row(
        "Memory growth of the daemon for each applied change, after warm-up",
        "acl",
        lambda figures: f"{figures['acl.kept_kb_1000']:.1f} KB",
        empty,
        empty,
    ),
    Row(
        "Pause of a VM during a live migration",
        "migration",
        duration("migration.pause_ms"),
        duration("migration.plain_pause_ms", 1, "Plain Open vSwitch: {}"),
        duration("migration.plain_pause_ms", 1, "QEMU: {}"),
    ),
    Row(
        "CPU time that three hosts use together while a migrating VM is paused",
        "migration",
        duration("migration.control_cpu_ms"),
        empty,
        empty,
    ),
    Row(
        "CPU time to update 10,000 transferred connections while a VM is paused",
        "conntrack",
        duration("conntrack.last_cpu_ms_10000"),
        empty,
        duration("conntrack.last_ovs_ms_10000", 1, "`ovs-vswitchd`: {}"),
    ),
)
