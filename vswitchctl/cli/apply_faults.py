"""Warn about network faults, such as an uplink that is down, after a successful `apply`."""

from typing import Final

from vswitchctl.cli.common.absence import find_expected_causes
from vswitchctl.cli.common.output import print_lines
from vswitchctl.diagnostics.health.root_causes import without_consequences
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.document.controllers import NO_CONTROLLER
lazy from vswitchctl.api_client.client import Client

MAX_FAULTS: Final = 5


def print_faults(client: Client, topology: str, old_generation: int, new_generation: int) -> None:
    """Print warnings about the faults of a topology and of the hosts. The exit code is not affected.

    Earlier probes count only after the edit of an existing topology. Applying the same file again, or after
    destroying the topology, often follows the repair of a fault.
    """
    is_edit = old_generation not in (0, new_generation)
    try:
        with client.tolerating_missing_hosts() as missing_hosts:
            all_faults = client.faults(after_change=is_edit)
    except VswitchctlError as error:
        print_lines([f"warning: the health of topology '{topology}' is unknown: {error.message}"], err=True)
        return
    for host, reason in missing_hosts.items():
        subject = "the other hosts" if host == "*" else f"host {host}"
        print_lines([f"warning: the health of {subject} is unknown: {reason}"], err=True)
    faults = [fault for fault in all_faults if fault.topology in ("", topology)]
    if not old_generation:  # The controller usually starts after its bridges, and the plan has named it.
        faults = [fault for fault in faults if fault.condition != NO_CONTROLLER]
    expected = find_expected_causes(faults, client.absent_hosts)
    root_faults = [fault for fault in without_consequences(faults) if fault.cause not in expected]
    # List each cause once. A dict keeps the last value of a key, so reading the faults backwards gives each
    # cause the reason of its first fault.
    reason_by_cause = {fault.cause: fault.reason for fault in reversed(root_faults)}
    reasons = list(reversed(reason_by_cause.values()))
    if not reasons:
        return
    lines = [f"warning: topology '{topology}' is in sync, but not everything works:"]
    lines += [f"  {reason}" for reason in reasons[:MAX_FAULTS]]
    if len(reasons) > MAX_FAULTS:
        lines.append(
            f"  The list shows {MAX_FAULTS} of {len(reasons)} faults. To list all faults, run: "
            "vswitchctl status --json"
        )
    print_lines([*lines, "To see the remedies, run: vswitchctl status"], err=True)
