"""libvirt: needed only where topologies have virtual machines."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from vswitchctl.health.services.libvirt import needs_libvirt
from vswitchctl.model.doctor_views import FindingView
from vswitchctl.model.host_facts import HostFacts

_finding = partial(FindingView, area="libvirt", check="libvirt")


def findings(facts: HostFacts) -> Iterator[FindingView]:
    needed = needs_libvirt(facts.intent)
    for uri, reason in sorted(facts.libvirt.items()):
        if not reason:
            yield _finding(level="ok", found=f"{uri} answers")
        elif needed:
            yield _finding(
                level="error", found=f"{uri} does not answer: {reason}",
                remedy="start it: systemctl start libvirtd, or with modular daemons virtqemud.socket; "
                "VSWITCHCTL_LIBVIRT_URIS names others",
            )  # fmt: skip
        else:
            yield _finding(level="ok", found=f"{uri} does not answer, and no topology has virtual machines")
