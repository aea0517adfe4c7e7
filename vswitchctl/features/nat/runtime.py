"""Set the timeouts of NAT, copy connections to the standby host, and check the targets of forwards."""

from collections.abc import Iterator
from functools import partial

from vswitchctl.features.conntrack.transfer import connection_table
from vswitchctl.features.nat.handover_check import HandoverCheck
from vswitchctl.features.nat.health_checks.monitor import TargetMonitor, restore_failures
from vswitchctl.features.nat.health_checks.unanswered_connections import UnansweredConnections
from vswitchctl.features.nat.standby_connections import NatStandby
from vswitchctl.features.nat.traffic_notices import TrafficNotices
from vswitchctl.features.nat.udp_timeouts import NatTimeouts
from vswitchctl.reconcile.feature_hooks import BackgroundWorker, RuntimeContext, RuntimeHooks


def create_workers(context: RuntimeContext) -> Iterator[BackgroundWorker]:
    find_table = partial(connection_table, context.loop, context.appctl)
    yield NatStandby(context.loop, context.peers, find_table)
    yield TrafficNotices(context.loop)
    yield HandoverCheck(context.loop, context.peers, find_table)
    yield TargetMonitor(context.loop, context.state_dir, context.record_event)
    yield UnansweredConnections(context.loop, context.appctl)


HOOKS = RuntimeHooks(
    workers=create_workers,
    settings=lambda context: [NatTimeouts(context.ovs, context.appctl)],
    saved_facts=restore_failures,
)
