"""The rows of the table in docs/performance.md: which benchmark measures each, and where its figures are."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

Figures = Mapping[str, Any]


class Row(NamedTuple):
    """now, peer, floor, met: of figures named `BENCHMARK.FIGURE`. A peer that is not installed is '–'.

    floor: what the work takes whatever vswitchctl's own code does, in the same run.
    """

    work: str
    bench: str
    now: Callable[[Figures], str]
    peer: Callable[[Figures], str]
    floor: Callable[[Figures], str]
    aim: str
    met: Callable[[Figures], bool]


ARGUMENTS: Mapping[str, tuple[str, ...]] = {
    "topology": ("--rounds", "9"),
    "flows": ("--rounds", "5"),
    "compile": ("--rounds", "3"),
    "acl": ("--ports", "1000", "10000", "--applies", "7"),
    "resync": ("--rounds", "3"),
    "vif": ("--rounds", "20"),
    "api": (),
    "migration": ("--rounds", "5"),
    "conntrack": ("--counts", "10000"),
}
"""Benchmark -> what all of them together take 7 to 11 minutes with."""


def seconds(milliseconds: float) -> str:
    """In the unit that reads best."""
    if milliseconds < 1000:
        return f"{milliseconds:.0f} ms"
    return f"{milliseconds / 1000:.{1 if milliseconds < 100_000 else 0}f} s"


def time(name: str, factor: float = 1, text: str = "{}") -> Callable[[Figures], str]:
    """A figure in milliseconds; factor: what makes them of it."""
    return lambda figures: text.format(seconds(figures[name] * factor)) if name in figures else "–"


def times(name: str, peer: str, factor: float = 1) -> Callable[[Figures], str]:
    """The same, and how many times the peer's that is."""
    return lambda figures: (
        f"{seconds(figures[name] * factor)} ({figures[name] / figures[peer]:.2f} ×)"
        if peer in figures
        else seconds(figures[name] * factor)
    )


def of(what: str, figure: Callable[[Figures], str]) -> Callable[[Figures], str]:
    return lambda figures: f"{what}: {figure(figures)}"


def nothing(_: Figures) -> str:
    return "–"


def at_most(name: str, most: float, peer: str = "") -> Callable[[Figures], bool]:
    """peer: `most` is a factor to this figure."""
    return lambda figures: bool(figures[name] <= most * (figures[peer] if peer else 1))


def _restart(figures: Figures) -> str:
    lost, idle = figures["resync.probes_lost"], figures["resync.idle_lost"]
    beside = f" ({idle} without a restart)" if lost else ""
    took = seconds(figures["resync.in_sync_s"] * 1000)
    return f"{took}, {lost or 'no'} packets of {figures['resync.probes']:,} lost{beside}"


def _ovn_restart(figures: Figures) -> str:
    took = time("acl.ovn_restart_s_1000", 1000)(figures)
    return "–" if took == "–" else f"OVN, {figures['acl.ovn_flows_1000']:,.0f} flows: {took}"


def _pause(figures: Figures) -> str:
    pause, control = (seconds(figures[f"migration.{name}_ms"]) for name in ("pause", "control_cpu"))
    return f"{pause}; the switch-over of three hosts takes {control} of a core"


def _namespaces(verb: str, peer: str, most: float) -> Row:
    ours, shell = f"topology.{verb}_seconds", f"topology.shell_{verb}_seconds"
    return Row(
        f"100 namespaces on 4 bridges: {verb}",
        "topology",
        times(ours, shell, 1000),
        time(shell, 1000, f"{peer}: {{}}"),
        time(f"topology.{verb}_floor_seconds", 1000, "kernel and servers: {}"),
        f"{most} ×",
        at_most(ours, most, shell),
    )


def _from_the_file(ports: int, most: float) -> Row:
    return Row(
        f"one rule edited in the file and applied, {ports:,} ports",
        "acl",
        time(f"acl.file_ms_{ports}"),
        time(f"acl.ovn_change_ms_{ports}", 1, "OVN, by `ovn-nbctl`: {}"),
        time(f"acl.command_ms_{ports}", 1, "Python's start: {}"),
        f"{most} s",
        at_most(f"acl.file_ms_{ports}", most * 1000),
    )


def _through_the_api(ports: int) -> Row:
    return Row(
        f"one rule changed through the API, {ports:,} ports",
        "acl",
        time(f"acl.change_ms_{ports}"),
        time(f"acl.ovn_change_ms_{ports}", 1, "OVN: {}"),
        time(f"acl.change_floor_ms_{ports}", 1, "a request and servers: {}"),
        "10 ms",
        at_most(f"acl.change_ms_{ports}", 10),
    )


ROWS = (
    _namespaces("apply", "`ip -batch`, `ovs-vsctl`", 0.7),
    _namespaces("destroy", "the same", 0.9),
    Row(
        "100,000 flows programmed",
        "flows",
        times("flows.program_s", "flows.ofctl_bundle_s", 1000),
        time("flows.ofctl_bundle_s", 1000, "`ovs-ofctl --bundle add-flows`: {}"),
        of("`ovs-vswitchd`", times("flows.program_switch_s", "flows.ofctl_bundle_s", 1000)),
        "0.4 ×",
        at_most("flows.program_s", 0.4, "flows.ofctl_bundle_s"),
    ),
    Row(
        "100,000 flows read back and compared",
        "flows",
        times("flows.resync_s", "flows.ofctl_diff_s", 1000),
        time("flows.ofctl_diff_s", 1000, "`ovs-ofctl diff-flows`: {}"),
        of("listing alone", times("flows.listing_s", "flows.ofctl_diff_s", 1000)),
        "0.25 ×",
        at_most("flows.resync_s", 0.25, "flows.ofctl_diff_s"),
    ),
    Row(
        "full compile, 10,000 ports and 200 rules",
        "compile",
        lambda figures: f"{figures['compile.flows_per_s']:,} flows/s",
        nothing,
        lambda figures: f"copying them: {figures['compile.floor_flows_per_s']:,} flows/s",
        "250,000 flows/s",
        lambda figures: bool(figures["compile.flows_per_s"] >= 250_000),
    ),
    Row(
        "first apply, 10,000 ports",
        "acl",
        time("acl.first_apply_s_10000", 1000),
        nothing,
        time("acl.first_servers_s_10000", 1000, "servers: {}"),
        "10 s",
        at_most("acl.first_apply_s_10000", 10),
    ),
    _from_the_file(1000, 0.15),
    _from_the_file(10_000, 0.6),
    _through_the_api(1000),
    _through_the_api(10_000),
    Row(
        "daemon's restart, 100,000 flows in place",
        "resync",
        _restart,
        _ovn_restart,
        time("resync.imports_cpu_s", 1000, "Python's start: {}"),
        "1.5 s, no packet lost",
        lambda figures: bool(figures["resync.in_sync_s"] <= 1.5 and not figures["resync.probes_lost"]),
    ),
    Row(
        "a VM's port works, 500 others",
        "vif",
        time("vif.median_ms"),
        time("vif.ovn_median_ms", 1, "OVN: {}"),
        time("vif.vswitchd_floor_ms", 1, "the switch alone: {}"),
        "the switch alone + 40 ms",
        lambda figures: bool(figures["vif.median_ms"] <= figures["vif.vswitchd_floor_ms"] + 40),
    ),
    Row(
        "small API reads during an apply, 99th percentile",
        "api",
        time("api.small_read_p99_ms"),
        nothing,
        time("api.small_read_idle_p99_ms", 1, "idle: {}"),
        "60 ms",
        at_most("api.small_read_p99_ms", 60),
    ),
    Row(
        "memory of the API with 100,000 flows",
        "api",
        lambda figures: f"{figures['api.rss_mb']:.0f} MB with {figures['api.flows']:,}",
        nothing,
        lambda figures: f"without a topology: {figures['api.rss_empty_mb']:.0f} MB",
        "250 MB",
        at_most("api.rss_mb", 250),
    ),
    Row(
        "the VM's own pause in a live migration",
        "migration",
        _pause,
        time("migration.plain_pause_ms", 1, "plain Open vSwitch: {}"),
        time("migration.plain_pause_ms", 1, "QEMU, as with the peer: {}"),
        "the same",
        at_most("migration.pause_ms", 1, "migration.plain_pause_ms"),
    ),
    Row(
        "daemon's memory for each applied change, after warm-up",
        "acl",
        lambda figures: f"{figures['acl.kept_kb_1000']:.1f} KB",
        nothing,
        nothing,
        "flat",
        at_most("acl.kept_kb_1000", 0.5),
    ),
    Row(
        "10,000 connections carried: the part during the pause",
        "conntrack",
        times("conntrack.last_cpu_ms_10000", "conntrack.last_ovs_ms_10000"),
        nothing,
        time("conntrack.last_ovs_ms_10000", 1, "`ovs-vswitchd`: {}"),
        "1.2 ×",
        at_most("conntrack.last_cpu_ms_10000", 1.2, "conntrack.last_ovs_ms_10000"),
    ),
)
