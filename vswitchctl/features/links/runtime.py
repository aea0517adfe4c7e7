"""End the hold of a link that no longer exists, so that a later link of the same name does not inherit it."""

from vswitchctl.reconcile.feature_hooks import RuntimeContext, RuntimeHooks
from vswitchctl.reconcile.workers import DatabaseWorker


def create_workers(context: RuntimeContext) -> list[DatabaseWorker]:
    return [DatabaseWorker("removal of obsolete link holds", context.store.end_obsolete_holds)]


HOOKS = RuntimeHooks(workers=create_workers)
