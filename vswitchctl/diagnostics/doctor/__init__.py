"""Diagnostics of a host (`vswitchctl doctor`): what breaks or exposes its networks, and remedies. Pure.

Facts in, findings out; one file for each area. `vswitchctl/diagnostics/doctor/collect.py` collects the facts.
"""

from __future__ import annotations

from vswitchctl.diagnostics.doctor import (
    addresses,
    certificates,
    database,
    files,
    foreign,
    kernel,
    libvirt,
    paths,
    processes,
    subnets,
    switch,
)
from vswitchctl.features.bonds import doctor as bonds
from vswitchctl.features.dhcp import doctor as services
from vswitchctl.features.qos import doctor as queues
from vswitchctl.features.tunnels import doctor as underlay
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.views.doctor import FindingView

__all__ = ["HostFacts", "findings"]

AREAS = (processes.findings, switch.findings, database.findings, files.findings, certificates.findings,
         kernel.findings, paths.findings, queues.findings, addresses.findings, bonds.findings,
         underlay.findings, foreign.findings, libvirt.findings, subnets.findings,
         services.findings, services.unservable_values)  # fmt: skip

HEALTH_AREAS = (bonds.findings, underlay.findings, libvirt.findings, services.findings)
"""A running daemon gets these results from its health monitor. Without a daemon, doctor runs these checks."""


def findings(facts: HostFacts, *, has_health: bool = False) -> tuple[FindingView, ...]:
    """Return the results of all checks. Set `has_health` if the caller adds the health monitor's results."""
    areas = [area for area in AREAS if not (has_health and area in HEALTH_AREAS)]
    return (*_daemon(facts), *(finding for area in areas for finding in area(facts)))


def _daemon(facts: HostFacts) -> tuple[FindingView, ...]:
    if facts.daemon:
        return (
            FindingView(
                area="daemon",
                check="daemon",
                level="error",
                found=(
                    f"{facts.daemon}. Two checks were skipped because the daemon is not available. The "
                    "first checks libvirt. The second looks for flows and meters that other programs "
                    "installed"
                ),
                remedy="start the daemon: sudo vswitchctl up",
            ),
            *_unknown(facts),
        )
    return (
        FindingView(area="daemon", check="daemon", level="ok", found="the daemon replies"),
        *_unknown(facts),
    )


def _unknown(facts: HostFacts) -> tuple[FindingView, ...]:
    return tuple(
        FindingView(
            area="daemon", check=what, level="warning", found=f"not checked: {why}",
            remedy="run 'vswitchctl doctor' as root, and read the other errors and warnings",
        )
        for what, why in sorted(facts.unknown.items())
    )  # fmt: skip
