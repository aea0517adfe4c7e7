"""List the kinds of harm that belong to no feature. A feature has its own in `PlanHooks.harms`."""

from collections.abc import Iterator
from typing import Final

from vswitchctl.changes.harms.harm import Harm, PlannedChange
from vswitchctl.changes.harms.vms import VM_HARMS
from vswitchctl.changes.redundancy import detour_warnings
from vswitchctl.changes.upgrade_keys import loss_warnings
from vswitchctl.model.views.warnings import WarningView


def _find_lost_defaults(change: PlannedChange) -> Iterator[WarningView]:
    if change.before is not None:
        yield from loss_warnings(change.before, change.declared.topology)


def _find_lost_paths(change: PlannedChange) -> Iterator[WarningView]:
    if change.before is not None and change.before.failed and not change.keeps_layout:
        yield from detour_warnings(change.before, change.after)


CORE_HARMS: Final = (
    *VM_HARMS,
    Harm("default-changed", _find_lost_defaults),
    Harm("no-working-path", _find_lost_paths),
)
