"""Check that libvirt replies. An unreachable libvirt is an error only if a topology uses VMs."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.health.libvirt import needs_libvirt
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.views.doctor import FindingView

_finding = partial(FindingView, area="libvirt", check="libvirt")


def findings(facts: HostFacts) -> Iterator[FindingView]:
    needed = needs_libvirt(facts.intent)
    for uri, reason in sorted(facts.libvirt.items()):
        if not reason:
            yield _finding(level="ok", found=f"libvirt at {uri} replies")
        elif needed:
            yield _finding(
                level="error",
                found=f"libvirt at {uri} does not reply: {reason}",
                remedy=(
                    "start libvirt: systemctl start libvirtd (or virtqemud.socket with modular daemons). "
                    "If libvirt has another URI, set VSWITCHCTL_LIBVIRT_URIS"
                ),
            )
        else:
            yield _finding(
                level="ok",
                found=f"libvirt at {uri} does not reply. This is not a problem, because no topology has VMs",
            )
