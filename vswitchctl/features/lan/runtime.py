"""Background work on physical LANs: check the standby hosts, and announce gateways and MAC addresses."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any

from vswitchctl.cluster.liveness import is_daemon_working
from vswitchctl.features.lan.gateway_announcements import ActiveGateways
from vswitchctl.features.lan.mac_announcements import MovedLanEntries
from vswitchctl.features.lan.stopped_standbys import StoppedStandbys
from vswitchctl.reconcile.announcer import AnnouncementSource
from vswitchctl.reconcile.feature_hooks import BackgroundWorker, RuntimeContext, RuntimeHooks


def create_workers(context: RuntimeContext) -> Iterator[BackgroundWorker]:
    yield StoppedStandbys(
        host=context.loop.host,
        read=context.store.read,
        loop=context.loop,
        answers=partial(is_daemon_working, context.peers),
    )


def create_announcement_sources(context: RuntimeContext) -> Iterator[AnnouncementSource[Any]]:
    yield ActiveGateways()
    yield MovedLanEntries(context.store.read)


HOOKS = RuntimeHooks(workers=create_workers, announcements=create_announcement_sources)
