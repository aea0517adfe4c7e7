"""Stop holding back the NICs of topologies that a purge has deleted."""

from pathlib import Path

from vswitchctl import durable
from vswitchctl.drivers.own_hook import delete_own_hook
from vswitchctl.model.state.libvirt_hooks import HELD_NICS
from vswitchctl.reconcile.purge import PurgeHooks


def _delete_files(_state_dir: Path) -> None:
    durable.delete(HELD_NICS)
    delete_own_hook()


HOOKS = PurgeHooks(delete_files=_delete_files)
