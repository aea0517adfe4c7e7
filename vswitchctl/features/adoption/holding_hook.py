"""Give libvirt a hook while NICs must wait for their rules, unless the package or the service has done so."""

import logging
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from vswitchctl.changes.feature_hooks import HostPlan
from vswitchctl.changes.harms.harm import Harm, PlannedChange, Risk
from vswitchctl.drivers.libvirt.hooks import (
    can_hold_nics,
    find_hook_obstacle,
    has_qemu_driver,
    install_own_hook,
    serves_system_vms,
)
from vswitchctl.drivers.own_hook import delete_own_hook
from vswitchctl.errors import ApplyError, VswitchctlError
from vswitchctl.features.adoption.held_nics import find_owner, list_held
from vswitchctl.model.concerns import Concern
from vswitchctl.model.document.placement import HOME, placement
from vswitchctl.model.state.libvirt_hooks import OWN_HOOK
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted, warning

LOG = logging.getLogger(__name__)

_CODE: Final = "vm-starts-unfiltered"


class HoldingHook(HostSetting[str, bool]):
    """Keeps the daemon's copy of the hook. Each topology that needs a hook is an item."""

    name = "the libvirt hook"
    awaits_removal = True
    check_interval = 60.0

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[bool]]:
        owners = {name: find_owner(stored) for name, stored in inputs.intent.items()}
        return {name: Wanted(True, owner) for name, owner in owners.items() if owner}

    def apply(self, difference: Mapping[str, bool | None], inputs: SettingInputs) -> dict[str, Problem]:
        if not has_qemu_driver():
            return {}
        if not difference:
            delete_own_hook()
            return {}
        try:
            if install_own_hook():
                LOG.info("installed the libvirt hook %s, and reloaded libvirt", OWN_HOOK)
        except ApplyError as error:
            return dict.fromkeys(difference, warning("hooks", _describe(error), error.remedy, Concern()))
        return {}


def _describe(obstacle: VswitchctlError) -> str:
    return (
        "a VM that starts while the daemon is stopped has no rules in libvirt's bridge, because no libvirt "
        f"hook can hold it back: {obstacle.message}"
    )


def note_new_hook(plan: HostPlan) -> Iterator[WarningView]:
    if not (serves_system_vms(plan.libvirt_uris) and has_qemu_driver() and list_held(plan.stored.declared)):
        return
    if not can_hold_nics() and find_hook_obstacle() is None:
        has_unit = Path("/usr/lib/systemd/system/vswitchctl.service").exists()
        command = "systemctl enable vswitchctl" if has_unit else "vswitchctl service install"
        yield WarningView(
            code="hook-installed",
            message=f"this change installs the hook {OWN_HOOK} and reloads libvirt, so that a VM with rules "
            f"has no network until the daemon runs. To start the daemon at each boot, run: {command}",
        )


def _list_newly_held(change: PlannedChange) -> Iterator[Risk]:
    declared = change.declared.topology
    known = list_held(change.before.declared) if change.before else {}
    for entity, (node, _) in list_held(declared).items():
        if entity not in known:
            host = placement(declared).get(node, HOME) or min(change.declared.hosts, default=HOME)
            yield Risk(host, entity)


def _find_unheld(change: PlannedChange) -> Iterator[WarningView]:
    loop = change.loop
    if loop.domains is None or not serves_system_vms(loop.domains.uris) or not has_qemu_driver():
        return
    obstacle = find_hook_obstacle()
    if obstacle is None:
        return
    for risk in _list_newly_held(change):
        if risk.host in (HOME, loop.host):
            yield WarningView(
                code=_CODE, entity=risk.entity, message=_describe(obstacle), remedy=obstacle.remedy
            )


STARTS_UNFILTERED: Final = Harm(_CODE, _find_unheld, _list_newly_held)
