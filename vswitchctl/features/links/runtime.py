"""Create the background workers for links."""

from collections.abc import Iterator

from vswitchctl.drivers import send_buffer
from vswitchctl.features.links.switch_buffer import SwitchBuffer
from vswitchctl.reconcile.feature_hooks import BackgroundWorker, RuntimeContext, RuntimeHooks
from vswitchctl.reconcile.workers import DatabaseWorker


def create_workers(context: RuntimeContext) -> Iterator[BackgroundWorker]:
    # A new link must not inherit the hold of a deleted link with the same name.
    yield DatabaseWorker("removal of obsolete link holds", context.store.end_obsolete_holds)
    if send_buffer.may_enlarge():
        yield SwitchBuffer(context.loop, context.appctl)


HOOKS = RuntimeHooks(workers=create_workers)
