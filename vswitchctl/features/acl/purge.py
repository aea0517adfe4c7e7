"""Delete the audit records when this host is purged."""

from vswitchctl.features.acl.audit.records import RecordFiles
from vswitchctl.reconcile.purge import PurgeHooks

HOOKS = PurgeHooks(delete_files=lambda state_dir: RecordFiles(state_dir).delete_all())
