"""Stop the libvirt hook from holding back the NICs of topologies that a purge has deleted."""

from vswitchctl import durable
from vswitchctl.model.state.libvirt_hooks import HELD_NICS
from vswitchctl.reconcile.purge import PurgeHooks

HOOKS = PurgeHooks(delete_files=lambda _state_dir: durable.delete(HELD_NICS))
