"""Start the membership worker in a daemon that communicates with other hosts."""

from collections.abc import Callable
from contextlib import ExitStack, closing

lazy from vswitchctl.hosts.membership.worker import MembershipWorker
lazy from vswitchctl.intent.database import IntentDatabase
lazy from vswitchctl.settings import Settings


def start_membership(
    settings: Settings, store: IntentDatabase, stack: ExitStack
) -> Callable[[], tuple[str, ...]]:
    """Start the background work, and return a function that lists its current problems."""
    if not settings.peer_listen:
        return lambda: ()
    # A single host does not need to load the library `cryptography`.
    worker = stack.enter_context(closing(MembershipWorker(settings, store)))
    worker.start()
    return worker.problems
