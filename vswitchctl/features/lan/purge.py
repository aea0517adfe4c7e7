"""Delete the saved elections of gateways when this host is purged."""

from __future__ import annotations

from vswitchctl.features.lan.saved_elections import ElectionFile
from vswitchctl.reconcile.purge import PurgeHooks

# Saving no elections deletes the file.
HOOKS = PurgeHooks(delete_files=lambda state_dir: ElectionFile(state_dir).save({}))
