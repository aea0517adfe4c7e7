"""Start the background workers of the daemon, and serve its API.

The daemon imports this module only after the reconcile loop has started.
"""

from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial

from vswitchctl.api.app import create_app
from vswitchctl.api.host import Host
from vswitchctl.api.rollback_plans import find_rollback_interruptions
from vswitchctl.api.server import Tcp, serve
from vswitchctl.api.status import find_watched_problems
from vswitchctl.changes.unconfirmed_rollback import UnconfirmedChanges
from vswitchctl.cluster.backups.record import expect_backups
from vswitchctl.cluster.daemons.channels import Channel
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.cluster.database.log_watch import LogWatch
from vswitchctl.cluster.database.member_repair import repair_member
from vswitchctl.cluster.database.members import Cluster
from vswitchctl.cluster.database.own_member import REPLY_TIMEOUT, LocalMemberMonitor
from vswitchctl.daemon.certificate_renewal import CertificateRenewal
from vswitchctl.daemon.loop_setup import ChangeNotifier
from vswitchctl.daemon.readiness import report_ready, started_by_systemd
from vswitchctl.daemon.shutdown import delay_stop_at_shutdown
from vswitchctl.diagnostics.doctor.checks import list_daemon_checks
from vswitchctl.diagnostics.health.namespace_origins import NamespaceOrigins
from vswitchctl.diagnostics.health.problem_monitor import ProblemMonitor
from vswitchctl.diagnostics.telemetry.fault_events import FaultEvents
from vswitchctl.diagnostics.telemetry.instruments import Instruments
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.diagnostics.telemetry.restarts import RestartEvents
from vswitchctl.drivers.ovsdb.ovs_locations import OvsLocator
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.features.acl.packet_log import AclLog
from vswitchctl.features.adoption.handover import TakeoverConverter
from vswitchctl.hosts.maintenance.service import Maintenance
from vswitchctl.hosts.membership.runtime import start_membership
from vswitchctl.http_server.limits import limits_of
from vswitchctl.http_server.tls import TlsFiles
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.intent.full_replica import Database, FullReplica
from vswitchctl.intent.reports.receipt_collector import ReceiptCollector
from vswitchctl.intent.reports.receipts import CHANNEL_NAME
from vswitchctl.intent.reports.reporter import Reporter
from vswitchctl.pipeline.app import App
from vswitchctl.pki.directory import Directory
from vswitchctl.pki.tokens import TokenService
from vswitchctl.reconcile.feature_hooks import BackgroundWorker, RuntimeContext, create_feature_workers
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Watcher
from vswitchctl.reconcile.workers import DatabaseWorker
from vswitchctl.runtime.worker import Worker
from vswitchctl.settings import Settings
from vswitchctl.vms.migration.arrived_vms import ArrivedVms
from vswitchctl.vms.migration.coordinator import MigrationCoordinator
from vswitchctl.vms.migration.history import MigrationHistory
from vswitchctl.vms.migration.incoming_connections import ConnectionReceiver


def serve_api(
    *,
    settings: Settings,
    apps: Sequence[App],
    place: OvsLocator,
    loop: LoopHandle,
    local_store: IntentDatabase,
    site_store: Database,
    reporter: Reporter,
    acl_log: AclLog,
    instruments: Instruments,
    restart_events: RestartEvents,
    notifier: ChangeNotifier,
    listening: Sequence[tuple[tuple[str, ...], TlsFiles]],
    stack: ExitStack,
) -> None:
    """Start the background workers, and serve the API until SIGTERM or SIGINT arrives.

    `local_store` holds this host's topologies, and `site_store` holds all topologies. `listening` pairs TCP
    listen addresses with their TLS files. Close `stack` to stop the workers.
    """
    limits = limits_of(settings)
    appctl = Unixctl(place.rundir)
    journal = acl_log.journal
    peers = Peers(
        host=settings.host,
        hosts=site_store.hosts,
        pki=Directory(settings.pki_dir),
        addressed=local_store.hosts,
        safe_hosts=local_store.safe_hosts,
    )
    stack.callback(peers.close)
    if isinstance(site_store, FullReplica):
        collector = ReceiptCollector(local_store, site_store, reporter.receipts, Directory(settings.pki_dir))
        site_store.announce = stack.enter_context(closing(collector)).ask
    context = RuntimeContext(
        loop=loop,
        store=local_store,
        peers=peers,
        appctl=appctl,
        state_dir=settings.state_dir,
        record_event=journal.record,
    )
    coordinator = _create_migration_coordinator(context, reporter, journal, instruments)
    problem_monitor = ProblemMonitor()
    maintenance = Maintenance(settings, local_store, loop, peers)
    host = Host(
        name=settings.host,
        store=site_store,
        local_store=local_store,
        loop=loop,
        apps=apps,
        acl_log=acl_log,
        appctl=appctl,
        instruments=instruments,
        checks=list_daemon_checks(loop, local_store),
        peers=peers,
        hand_over=coordinator.send,
        aborted=coordinator.aborted,
        process_problems=_monitor_process_problems(settings, local_store, restart_events, stack),
        problem_monitor=problem_monitor,
        maintenance=maintenance,
        settings=lambda: place.settings,
    )
    fault_events = FaultEvents(host.fault_detectors, journal, instruments, problem_monitor.wake)
    problem_monitor.find = lambda: find_watched_problems(
        host, peers, local_store, settings, fault_events.detections
    )
    problem_monitor.record_event = journal.record
    notifier.hand_over = coordinator.wake
    workers: list[BackgroundWorker] = [
        coordinator,
        *create_feature_workers(context),
        *host.recovery.create_workers(context),
        host.audit.recorder,
        host.writer.openings,
        fault_events,
        UnconfirmedChanges(
            host=settings.host,
            store=local_store,
            roll_back=host.writer.roll_back_unconfirmed,
            find_interruptions=partial(find_rollback_interruptions, host, peers),
            journal=journal,
            run_dir=settings.run_dir,
        ),
        TakeoverConverter(local_store, loop, host.writer, host.inventory.past),
        problem_monitor,
        maintenance,
        maintenance.relays,
        NamespaceOrigins(loop, settings.run_dir),
        CertificateRenewal(settings),
    ]
    for worker in workers:
        stack.callback(worker.close)
        if isinstance(worker, Watcher):
            loop.watch(worker)
        if isinstance(worker, DatabaseWorker):
            notifier.subscribe(worker.wake)
        worker.start()
    for worker in workers:
        if isinstance(worker, Worker):  # The stack runs its last callbacks first.
            stack.callback(worker.prepare_exit)
    if started_by_systemd():  # The service has started the timer of the backups.
        with suppress(OSError):  # A full run directory must not keep the daemon from starting.
            expect_backups(settings)
    app = create_app(host, TokenService(local_store), limits, peers)
    channels = {CHANNEL_NAME: partial(Channel, reporter.receipts)}
    tcp = [Tcp(addresses, files, channels if files.clients else {}) for addresses, files in listening]

    def on_ready() -> None:
        delay_stop_at_shutdown(maintenance.hand_over_for_shutdown)
        report_ready()

    serve(app, settings.api_socket, ready=on_ready, tcp=tcp, limits=limits)


def _create_migration_coordinator(
    context: RuntimeContext, reporter: Reporter, journal: Journal, instruments: Instruments
) -> MigrationCoordinator:
    loop = context.loop
    store = context.store
    peers = context.peers
    history = MigrationHistory(
        host=loop.host,
        store=store,
        keep=reporter.keep_migrations,
        journal=journal,
        instruments=instruments,
        paused=lambda domain, since: None if loop.domains is None else loop.domains.paused(domain, since),
    )
    return MigrationCoordinator(
        host=loop.host,
        store=store,
        loop=loop,
        migrations=history,
        arrived_vms=ArrivedVms(host=loop.host, loop=loop, peers=peers),
        arriving=ConnectionReceiver(read=store.read, loop=loop, peers=peers, appctl=context.appctl),
    )


def _monitor_process_problems(
    settings: Settings, store: IntentDatabase, restarts: RestartEvents, stack: ExitStack
) -> Callable[[], tuple[str, ...]]:
    """Start monitoring this host's database server, and start maintaining its cluster membership.

    Return a function that lists the current problems, such as repeated crashes.
    """
    member = stack.enter_context(
        closing(LocalMemberMonitor(Cluster(settings, REPLY_TIMEOUT), partial(repair_member, settings)))
    )
    member.start()
    stack.enter_context(closing(LogWatch(settings))).start()
    membership_problems = start_membership(settings, store, stack)
    return lambda: (*restarts.problems(), *member.problems(), *membership_problems())
