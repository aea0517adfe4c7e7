"""Diagnose bonded uplinks: report members whose link is down, and failed LACP negotiation."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.doctor.feature_hooks import DoctorHooks, HostCheck
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.text.plurals import counted

_finding = partial(FindingView, area="switch", check="bonds")


def findings(facts: HostFacts) -> Iterator[FindingView]:
    """Report each faulty bond, or confirm that all bonds work. Report nothing if the host has no bonds."""
    for owner, bond in sorted(facts.bonds.items()):
        if bond.fault is not None:
            problem, remedy = bond.fault
            stored = facts.intent.get(owner.topology)
            yield _finding(
                level="warning" if any(member.up for member in bond.members) else "error",
                found=f"{owner.entity}: {problem}", remedy=remedy,
                topology=owner.topology, entity=owner.entity,
                source=None if stored is None else stored.source(owner.entity),
            )  # fmt: skip
    if facts.bonds and not any(bond.fault for bond in facts.bonds.values()):
        yield _finding(level="ok", found=f"all members of {counted(len(facts.bonds), 'bond')} are working")


HOOKS = DoctorHooks(checks=(HostCheck(findings, order=100, is_covered_by_health=True),))
