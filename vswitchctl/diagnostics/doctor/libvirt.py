"""Check that libvirt replies and can run the hooks. A silent libvirt matters only if there are VMs."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.health.libvirt import needs_libvirt
from vswitchctl.distribution import TC, install_remedy
from vswitchctl.drivers.libvirt.units import restart_command
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.state.libvirt_hooks import SELINUX_REMEDY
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
                    f"start libvirt: {restart_command()}. "
                    "If libvirt has another URI, set VSWITCHCTL_LIBVIRT_URIS"
                ),
            )
        else:
            yield _finding(
                level="ok",
                found=f"libvirt at {uri} does not reply. This is not a problem, because no topology has VMs",
            )


def hook_findings(facts: HostFacts) -> Iterator[FindingView]:
    """Report installed hooks that cannot work. libvirt treats a hook that it may not run as a failure."""
    hooks = facts.hooks
    if hooks.installed and hooks.is_denied_by_selinux:
        yield _finding(
            check="hooks",
            level="error",
            found="SELinux forbids libvirt to run the hooks of vswitchctl, so it cannot start its networks",
            remedy=f"{SELINUX_REMEDY}, or delete {' and '.join(hooks.installed)}",
        )
    if hooks.installed and hooks.lacks_tc:
        yield _finding(
            check="hooks",
            level="warning",
            found=(
                "the program tc is missing, so the libvirt hooks and the boot service do not work while the "
                "daemon is stopped"
            ),
            remedy=install_remedy(TC),
        )
