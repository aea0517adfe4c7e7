"""Check that the daily backup of the database happens."""

from collections.abc import Iterator
from functools import partial

from vswitchctl.cluster.backups.record import TIMER
from vswitchctl.model.concerns import concerning
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.views.health import Health

_fault = partial(Fault, area="database", check="daily backup")


def find_faults(facts: HostFacts) -> Iterator[Fault]:
    """Warn about a failed backup, and report an error once the backup is overdue."""
    backup = facts.backup
    if backup is None:
        return
    if backup.error:
        yield _fault(
            severity=Health.DOWN if backup.is_overdue else Health.DEGRADED,
            reason=f"the last attempt failed: {backup.error}",
            remedy="correct the cause. Then wait for the next attempt, or run: vswitchctl db daily-backup",
            concern=concerning("failed", backup.error),  # The record of an attempt has only this text.
        )
    elif backup.is_overdue:
        yield _fault(
            severity=Health.DOWN,
            reason="the backup is overdue, because its timer has not run it to the end",
            remedy=(
                f"run 'vswitchctl db daily-backup' and 'systemctl restart {TIMER}', and read "
                f"'journalctl -u vswitchctl-backup'. To do without backups, run: systemctl mask --now {TIMER}"
            ),
        )
    else:
        yield _fault(severity=Health.OK, reason=backup.summary)
