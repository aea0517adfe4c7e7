"""Set the timeouts of NAT, copy connections to the standby host, and check the targets of forwards."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.features.nat.handover_check import HandoverCheck
from vswitchctl.features.nat.health_checks.monitor import TargetMonitor, restore_failures
from vswitchctl.features.nat.health_checks.unanswered_connections import UnansweredConnections
from vswitchctl.features.nat.standby_connections import NatStandby
from vswitchctl.features.nat.traffic_notices import TrafficNotices
from vswitchctl.features.nat.udp_timeouts import NatTimeouts
from vswitchctl.reconcile.feature_hooks import BackgroundWorker, RuntimeContext, RuntimeHooks


def create_workers(context: RuntimeContext) -> Iterator[BackgroundWorker]:
    yield NatStandby(context.store.read, context.loop, context.peers, context.appctl)
    yield TrafficNotices(context.loop)
    yield HandoverCheck(context)
    yield TargetMonitor(context)
    yield UnansweredConnections(context)


HOOKS = RuntimeHooks(
    workers=create_workers, settings=lambda context: [NatTimeouts(context.ovs)], saved_facts=restore_failures
)
