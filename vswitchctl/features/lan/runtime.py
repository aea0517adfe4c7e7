"""Background work on physical LANs: elect the gateway hosts, and announce gateways and MAC addresses."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

from vswitchctl.cluster.daemons.liveness import may_take_over
from vswitchctl.features.lan.elector import Elector
from vswitchctl.features.lan.gateway_announcements import ActiveGateways
from vswitchctl.features.lan.mac_announcements import MovedLanEntries
from vswitchctl.features.lan.peer_prober import PeerProber
from vswitchctl.features.lan.role_changes import RoleChanges
from vswitchctl.features.lan.saved_elections import ElectionFile
from vswitchctl.features.lan.saved_findings import FindingFile
from vswitchctl.features.lan.stopped_standbys import StoppedStandbys
from vswitchctl.features.lan.successor_check import SuccessorCheck
from vswitchctl.features.lan.unplugged_uplinks import UnpluggedUplinks
from vswitchctl.model.state.gateways import LISTEN_FIRST
from vswitchctl.reconcile.announcer import AnnouncementSource
from vswitchctl.reconcile.feature_hooks import BackgroundWorker, RuntimeContext, RuntimeHooks
from vswitchctl.reconcile.snapshot import ELECTIONS, SubmittedFacts


def create_workers(context: RuntimeContext) -> Iterator[BackgroundWorker]:
    yield Elector(context.loop, context.state_dir)
    yield PeerProber(context.loop, context.state_dir)
    yield StoppedStandbys(context.loop, partial(may_take_over, context.peers))
    yield SuccessorCheck(context.loop, context.peers)
    yield RoleChanges(context.loop, context.record_event)
    yield UnpluggedUplinks(context.loop)


def create_announcement_sources(context: RuntimeContext) -> Iterator[AnnouncementSource[Any]]:
    yield ActiveGateways()
    yield MovedLanEntries()


def restore_facts(state_dir: Path) -> SubmittedFacts:
    elections = ELECTIONS.value_in(ElectionFile(state_dir).restore())
    return {ELECTIONS: {**LISTEN_FIRST, **elections}, **FindingFile(state_dir).restore()}


HOOKS = RuntimeHooks(
    workers=create_workers, announcements=create_announcement_sources, saved_facts=restore_facts
)
