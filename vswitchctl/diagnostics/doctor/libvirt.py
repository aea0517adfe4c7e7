"""Check that libvirt can run the hooks."""

from collections.abc import Iterator
from functools import partial

from vswitchctl.distribution import TC, install_remedy
from vswitchctl.model.concerns import concerning
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.state.libvirt_hooks import SELINUX_REMEDY
from vswitchctl.model.views.health import Health

_fault = partial(Fault, area="libvirt", check="hooks")


def hook_faults(facts: HostFacts) -> Iterator[Fault]:
    """Report installed hooks that cannot work. libvirt treats a hook that it may not run as a failure."""
    hooks = facts.hooks
    if hooks.installed and hooks.is_denied_by_selinux:
        yield _fault(
            severity=Health.DOWN,
            reason="SELinux forbids libvirt to run the hooks of vswitchctl, so it cannot start its networks",
            remedy=f"{SELINUX_REMEDY}, or delete {' and '.join(hooks.installed)}",
        )
    if hooks.installed and hooks.lacks_tc:
        yield _fault(
            severity=Health.DEGRADED,
            reason=(
                "the program tc is missing, so the libvirt hooks and the boot service do not work while the "
                "daemon is stopped"
            ),
            remedy=install_remedy(TC),
        )
    elif hooks.installed:
        for failure in hooks.failures:
            yield _fault(
                severity=Health.DEGRADED,
                reason=(
                    "VMs that start while the daemon is stopped may reach the host, because a libvirt hook "
                    f"has failed with: {failure.message}"
                ),
                remedy=(
                    "if 'journalctl -k' shows a denial, allow tc and bridge in the AppArmor or SELinux "
                    "policy of libvirt. The warning ends when the hook next succeeds, or when you delete "
                    f"{failure.file}"
                ),
                concern=concerning("failed", failure.file, failure.message),
            )
