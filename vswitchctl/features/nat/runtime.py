"""Create the NAT workers, which set the UDP timeouts and copy connections to the standby host."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.features.nat.standby_connections import NatStandby
from vswitchctl.features.nat.udp_timeouts import NatTimeouts
from vswitchctl.reconcile.feature_hooks import BackgroundWorker, RuntimeContext, RuntimeHooks


def create_workers(context: RuntimeContext) -> Iterator[BackgroundWorker]:
    yield NatTimeouts(context.store.read, context.loop)
    yield NatStandby(context.store.read, context.loop, context.peers, context.appctl)


HOOKS = RuntimeHooks(workers=create_workers)
