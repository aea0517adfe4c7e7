"""The daemon above its reconcile loop: capabilities, what reacts to changes, and the API.

The daemon imports this once the loop runs.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING

from vswitchctl.api.app import create_app
from vswitchctl.api.host import Host
from vswitchctl.api.http.limits import limits_of
from vswitchctl.api.http.server import Tcp, serve
from vswitchctl.cluster.members import Cluster
from vswitchctl.cluster.own_member import ANSWER_SECONDS, OwnMember
from vswitchctl.cluster.peers import Peers
from vswitchctl.daemon.launch import say_ready
from vswitchctl.diagnostics.doctor.collect import Doctor
from vswitchctl.diagnostics.telemetry.fault_events import FaultEvents
from vswitchctl.diagnostics.telemetry.restarts import RestartEvents
from vswitchctl.drivers.processes.unixctl import Unixctl
from vswitchctl.features.conntrack.revoked_connections import Revoked
from vswitchctl.features.conntrack.small_fragments import SmallFragments
from vswitchctl.features.conntrack.zone_limits import FairShare
from vswitchctl.features.lan.gateway_announcements import GatewayAnnouncer
from vswitchctl.features.lan.mac_announcements import LanEntryAnnouncer
from vswitchctl.features.lan.stopped_standbys import StoppedStandbys
from vswitchctl.features.libvirt_networks.device_mtus import DeviceMtus
from vswitchctl.features.libvirt_networks.leases import LeasePublisher
from vswitchctl.features.libvirt_networks.membership import Membership
from vswitchctl.features.nat.standby_connections import TranslationStandby
from vswitchctl.features.nat.udp_timeouts import NatTimeouts
from vswitchctl.features.routing.announcements import AddressAnnouncer
from vswitchctl.migration.arrived_vms import Announcer
from vswitchctl.migration.coordinator import MigrationCoordinator
from vswitchctl.migration.history import MigrationHistory
from vswitchctl.migration.incoming import ConnectionReceiver
from vswitchctl.migration.lost_hosts import Holders, answering
from vswitchctl.pki.directory import Directory
from vswitchctl.pki.tokens import TokenService
from vswitchctl.planning.unconfirmed_rollback import UnconfirmedChanges
from vswitchctl.settings import Settings

if TYPE_CHECKING:
    from vswitchctl.daemon.main import Core, Listening, Mark


def serve_api(core: Core, mark: Mark, listening: Listening, stack: ExitStack) -> None:
    """Serve the API until SIGTERM or SIGINT, with all that reacts to passes of the loop.

    `stack` closes it.
    """
    settings, apps, place, loop, store, whole, reporter, log, instruments, restart_events = core
    limits = limits_of(settings)
    appctl, doctor = Unixctl(place.rundir), Doctor(place, store, loop)
    peers = Peers(settings.host, whole.hosts, Directory(settings.pki_dir), addressed=store.hosts)
    stack.callback(peers.close)
    migrations = MigrationHistory(
        *(settings.host, store, reporter.keep_migrations, log.journal, instruments),
        lambda domain, since: None if loop.domains is None else loop.domains.paused(domain, since),
    )
    announcer = Announcer(settings.host, loop, peers)
    arriving = ConnectionReceiver(store.read, loop, peers, appctl)
    holders = Holders(settings.host, answering(peers))
    mover, membership = (
        MigrationCoordinator(settings.host, store, loop, migrations, announcer, arriving, holders),
        Membership(settings.host, store, loop, log.journal, answering(peers)),
    )
    host = Host(
        *(settings.host, whole, loop, apps, log, appctl, instruments, doctor, store, peers),
        *(mover.send, mover.aborted, _problems(settings, restart_events, stack), lambda: place.settings),
    )
    mark.also = (mover.wake, membership.wake)
    for one in (
        *(membership, mover, Revoked(store.read, loop, appctl), FairShare(store.read, loop, appctl)),
        *(
            SmallFragments(loop, appctl),
            NatTimeouts(store.read, loop),
            AddressAnnouncer(store.read, loop),
            GatewayAnnouncer(loop),
            StoppedStandbys(settings.host, store.read, loop, answering(peers)),
            LanEntryAnnouncer(store.read, loop),
            TranslationStandby(store.read, loop, peers, appctl),
        ),
        FaultEvents(detectors=host.fault_detectors, journal=log.journal, instruments=instruments),
        DeviceMtus(store.read, loop),
        LeasePublisher(store.read, loop),
        UnconfirmedChanges(settings.host, store, host.writer.roll_back_unconfirmed, log.journal),
    ):
        stack.callback(one.close)
        loop.watch(one)
        one.start()
    app = create_app(host, TokenService(store), limits, peers)
    tcp = [Tcp(addresses, files) for addresses, files in listening]
    serve(app, settings.api_socket, ready=say_ready, tcp=tcp, limits=limits)


def _problems(settings: Settings, restarts: RestartEvents, stack: ExitStack) -> Callable[[], tuple[str, ...]]:
    """Problems of this host's servers and its database member, for answers to other hosts."""
    member = stack.enter_context(closing(OwnMember(Cluster(settings, ANSWER_SECONDS))))
    member.start()
    return lambda: (*restarts.problems(), *member.problems())
