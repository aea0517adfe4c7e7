"""Delete the saved list of failed targets when this host is purged."""

from vswitchctl.features.nat.health_checks.results import save_failures
from vswitchctl.reconcile.purge import PurgeHooks

HOOKS = PurgeHooks(delete_files=lambda state_dir: save_failures(state_dir, {}))
