"""Create the background workers for connection tracking."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.features.conntrack.revoked_connections import RevokedConnections
from vswitchctl.features.conntrack.small_fragments import SmallFragments
from vswitchctl.features.conntrack.zone_limits import ZoneLimiter
from vswitchctl.reconcile.feature_hooks import BackgroundWorker, RuntimeContext, RuntimeHooks


def create_workers(context: RuntimeContext) -> Iterator[BackgroundWorker]:
    yield RevokedConnections(context.store.read, context.loop, context.appctl)
    yield ZoneLimiter(context.store.read, context.loop, context.appctl, context.connection_limits)
    yield SmallFragments(context.loop, context.appctl)


HOOKS = RuntimeHooks(workers=create_workers)
