"""The daemon's composition root: creates and connects drivers, intent database, reconcile loop and API."""

from __future__ import annotations

import logging
import os
import threading
from contextlib import ExitStack, closing
from functools import partial

from vswitchctl.api.http.tls import TlsFiles, peer_address
from vswitchctl.compiler.feature_hooks import CompileHooks
from vswitchctl.daemon.loop_setup import ChangeNotifier, create_loop
from vswitchctl.daemon.packet_in import create_dispatcher, without_acl_log
from vswitchctl.daemon.process import after_imports
from vswitchctl.daemon.readiness import started_by_up
from vswitchctl.daemon.switch import Switch
from vswitchctl.diagnostics.telemetry.restarts import RestartEvents
from vswitchctl.drivers.dnsmasq.instance import DIRECTORY
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.drivers.processes.restart_log import RestartLog
from vswitchctl.drivers.processes.supervisor import Supervisor
from vswitchctl.feature import load_hooks
from vswitchctl.features.acl.packet_log import AclLog
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.intent.full_replica import WholeIntent
from vswitchctl.intent.reporter import Reporter
from vswitchctl.pipeline.app import load_apps
from vswitchctl.pki.directory import Directory
from vswitchctl.reconcile.feature_hooks import create_status_reporters
from vswitchctl.reconcile.loop import Loop
from vswitchctl.settings import Settings
from vswitchctl.time_scale import scaled

LOG = logging.getLogger(__name__)

STOP_SECONDS = scaled(30.0)
"""Timeout for a running reconcile pass to end."""

Listening = list[tuple[tuple[str, ...], TlsFiles]]
"""Addresses of TCP listeners, with their certificate."""


def run(settings: Settings, switch: Switch) -> None:
    """Run the daemon until SIGTERM or SIGINT: reconcile, and serve the API. Forwarding continues without it.

    Starts the embedded intent database, and restarts it whenever it ends. It does not start Open vSwitch,
    which would end with the daemon: the supervisor that `up` starts does that.
    """
    settings.make_directories()
    listening = _listening(settings)
    for addresses, files in listening:
        if addresses:
            files.context()  # report errors in certificates before anything is started
    embedded = Embedded(settings)
    embedded.up_intent()
    with ExitStack() as stack:
        restarts = _supervise(settings, embedded, stack)
        notifier, instruments, recorder = ChangeNotifier(), switch.instruments, switch.recorder
        connect = partial(
            IntentDatabase,
            settings.intent_remote,
            host=settings.host,
            address=peer_address(settings.peer_listen) if settings.peer_listen else "",
            on_transaction=instruments.intent_transaction,
            pki_dir=settings.pki_dir,
        )
        alone = embedded.intent_is_private
        store = connect(on_change=notifier.notify, on_arrivals=notifier.notify_workers, only_own=not alone)
        stack.callback(store.close)
        whole = store if alone else stack.enter_context(closing(WholeIntent(store, connect)))
        reporter = stack.enter_context(closing(Reporter(store)))
        apps = load_apps()  # the intent comes meanwhile
        load_hooks(CompileHooks)  # The first pass must not import these while this thread imports the API.
        acl_log = AclLog(store.read, journal=recorder.journal)
        switch.answer = create_dispatcher(apps, log_packet=acl_log.note)
        loop = create_loop(
            switch=switch,
            store=reporter,
            apps=apps,
            notifier=notifier,
            stack=stack,
            remote_openflow=partial(
                OpenFlowDriver,
                on_packet=without_acl_log(switch.answer),
                on_session=recorder.session,
                on_port=recorder.port,
            ),
            status_reporters=create_status_reporters(),
        )
        loop.watch(recorder)
        loop.watch(instruments)
        loop.watch(RestartEvents(RestartLog(DIRECTORY).read, recorder.journal))  # The restarts of dnsmasq.
        restart_events = RestartEvents(restarts.read, recorder.journal)
        loop.watch(restart_events)
        thread = threading.Thread(target=_reconcile, args=[loop], name="reconcile", daemon=True)
        thread.start()
        stack.callback(thread.join, timeout=STOP_SECONDS)
        stack.callback(loop.stop)
        # The API is imported only now, so that the first pass does not have to wait for the import.
        from vswitchctl.daemon.serving import serve_api

        after_imports()
        serve_api(
            settings=settings,
            apps=apps,
            place=switch.place,
            loop=loop,
            local_store=store,
            site_store=whole,
            reporter=reporter,
            acl_log=acl_log,
            instruments=instruments,
            restart_events=restart_events,
            notifier=notifier,
            listening=listening,
            stack=stack,
        )


def _supervise(settings: Settings, embedded: Embedded, stack: ExitStack) -> RestartLog:
    """Supervise the intent database, unless `up` has started a supervisor. Returns the log of restarts."""
    log = RestartLog(settings.run_dir)
    if embedded.serves_intent and not started_by_up():
        stack.enter_context(closing(Supervisor(embedded.intent_servers(), log))).start()
    return log


def _listening(settings: Settings) -> Listening:
    """Listeners with TLS: for users with tokens, and for other hosts with certificates. Raises UserError."""
    pki = Directory(settings.pki_dir)
    peers = (peer_address(settings.peer_listen),) if settings.peer_listen else ()
    return [
        (settings.api_addresses, TlsFiles("api_listen", settings.api_cert, settings.api_key)),
        (peers, TlsFiles("peer_listen", pki.certificate, pki.key, pki.ca)),
    ]


def _reconcile(loop: Loop) -> None:
    """Run the loop; if it crashes, end the process: the daemon must not look alive, and is started again.

    A daemon that stops closes its connections after STOP_SECONDS, also under a longer pass: no crash.
    """
    try:
        loop.run()
    except BaseException:
        if loop.stopping:
            LOG.warning(
                (
                    "the daemon is stopping, but has not finished applying the current changes. The "
                    "daemon will apply the remaining changes at its next start"
                ),
                exc_info=True,
            )
            return
        LOG.critical("the daemon is exiting, because a bug crashed the reconciliation loop", exc_info=True)
        os._exit(70)  # EX_SOFTWARE, sysexits.h
