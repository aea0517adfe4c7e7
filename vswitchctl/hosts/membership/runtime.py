"""Start the membership worker in a daemon that communicates with other hosts."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vswitchctl.intent.database import IntentDatabase
    from vswitchctl.settings import Settings


def start_membership(
    settings: Settings, store: IntentDatabase, stack: ExitStack
) -> Callable[[], tuple[str, ...]]:
    """Start the background work, and return a function that lists its current problems."""
    if not settings.peer_listen:
        return lambda: ()
    # A single host does not need to load the library `cryptography`.
    from vswitchctl.hosts.membership.worker import MembershipWorker

    worker = stack.enter_context(closing(MembershipWorker(settings, store)))
    worker.start()
    return worker.problems
