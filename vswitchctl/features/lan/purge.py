"""Delete the saved elections of gateways and the findings on uplinks when this host is purged."""

from pathlib import Path

from vswitchctl.features.lan.saved_elections import ElectionFile
from vswitchctl.features.lan.saved_findings import FindingFile
from vswitchctl.reconcile.purge import PurgeHooks


def _delete_files(state_dir: Path) -> None:
    # Saving nothing deletes a file.
    ElectionFile(state_dir).save({})
    FindingFile(state_dir).save({})


HOOKS = PurgeHooks(delete_files=_delete_files)
