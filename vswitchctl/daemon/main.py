"""The daemon's composition root: creates and connects drivers, intent database, reconcile loop and API."""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import NamedTuple

from vswitchctl.api.http.tls import TlsFiles, peer_address
from vswitchctl.compiler.compile import Compiler
from vswitchctl.daemon.launch import started_by_up
from vswitchctl.daemon.process import after_imports
from vswitchctl.daemon.single_instance import single_instance
from vswitchctl.daemon.switch import Switch
from vswitchctl.diagnostics.telemetry.instruments import Instruments
from vswitchctl.diagnostics.telemetry.recorder import Recorder
from vswitchctl.diagnostics.telemetry.restarts import RestartEvents
from vswitchctl.drivers.boot_records import BootRecords
from vswitchctl.drivers.conntrack.helper_modules import missing_helper_modules
from vswitchctl.drivers.dnsmasq.driver import ServiceDriver
from vswitchctl.drivers.dnsmasq.instance import DIRECTORY
from vswitchctl.drivers.libvirt import LibvirtDriver
from vswitchctl.drivers.netlink import NetlinkDriver
from vswitchctl.drivers.netlink.bridge_guard import guard
from vswitchctl.drivers.netlink.link_state import UplinkDevices
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.ovsdb.place import OvsPlace
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.drivers.processes.restart_log import RestartLog
from vswitchctl.drivers.processes.supervisor import Supervisor
from vswitchctl.drivers.processes.tunnel_routes import TunnelRoutes
from vswitchctl.drivers.processes.unixctl import Unixctl
from vswitchctl.features.acl.packet_log import AclLog
from vswitchctl.features.libvirt_networks.membership import remove_own_networks
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.intent.full_replica import WholeIntent
from vswitchctl.intent.reporter import Reporter
from vswitchctl.pipeline.app import App, load_apps
from vswitchctl.pipeline.punt import Answer, Opcode, PacketIn, PacketOut, answers_of
from vswitchctl.pki.directory import Directory
from vswitchctl.reconcile.boot_guard import BootGuard
from vswitchctl.reconcile.host_state import HostState, HostUses
from vswitchctl.reconcile.loop import Loop
from vswitchctl.reconcile.protocol import IntentStore
from vswitchctl.reconcile.remote.connection import SwitchConnections
from vswitchctl.reconcile.remote.known import KnownSwitches
from vswitchctl.reconcile.remote.switches import RemoteSwitches, Unreported
from vswitchctl.reconcile.tap_guard import TapGuard
from vswitchctl.settings import Settings
from vswitchctl.time_scale import scaled

LOG = logging.getLogger(__name__)

LEAVE_SECONDS = scaled(10.0)
"""Timeout for the clean-up of remote switches."""

STOP_SECONDS = scaled(30.0)
"""Timeout for a running reconcile pass to end."""

Listening = list[tuple[tuple[str, ...], TlsFiles]]
"""Addresses of TCP listeners, with their certificate."""


def system_datapath() -> bool:
    """Whether the openvswitch kernel module is loaded."""
    return Path("/sys/module/openvswitch").is_dir()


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
        mark, instruments, recorder = Mark(), switch.instruments, switch.recorder
        connect = partial(
            IntentDatabase,
            settings.intent_remote,
            host=settings.host,
            address=peer_address(settings.peer_listen) if settings.peer_listen else "",
            on_transaction=instruments.intent_transaction,
            pki_dir=settings.pki_dir,
        )
        alone = embedded.intent_is_private
        store = connect(on_change=mark, on_arrivals=mark.guests, only_own=not alone)
        stack.callback(store.close)
        whole = store if alone else stack.enter_context(closing(WholeIntent(store, connect)))
        reporter = stack.enter_context(closing(Reporter(store)))
        apps = load_apps()  # the intent comes meanwhile
        log = AclLog(store.read, journal=recorder.journal)
        switch.answer = _answer_by(apps, log)
        loop = _loop(switch, reporter, apps, mark, stack, _Handlers(switch.answer, recorder, instruments))
        restart_events = RestartEvents(restarts.read, recorder.journal)
        loop.watch(restart_events)
        thread = threading.Thread(target=_reconcile, args=[loop], name="reconcile", daemon=True)
        thread.start()
        stack.callback(thread.join, timeout=STOP_SECONDS)
        stack.callback(loop.stop)
        # Imported here: it takes as long as the first flow dump, which runs meanwhile.
        from vswitchctl.daemon.serving import serve_api

        after_imports()
        core = Core(
            settings, apps, switch.place, loop, store, whole, reporter, log, instruments, restart_events
        )
        serve_api(core, mark, listening, stack)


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


class Mark:
    """Event callback of the drivers: wakes the reconcile loop, once there is one."""

    loop: Loop | None = None
    also: tuple[Callable[[], None], ...] = ()

    def __call__(self, bridge: str | None = None) -> None:
        if self.loop is not None:
            self.loop.mark(bridge)
        if bridge is None:
            self.guests()

    def guests(self) -> None:
        """Reports on coming guests changed, which the loop has no use for."""
        for wake in self.also:
            wake()


class Core(NamedTuple):
    """What the reconcile loop runs with."""

    settings: Settings
    apps: Sequence[App]
    place: OvsPlace
    loop: Loop
    store: IntentDatabase
    whole: IntentDatabase | WholeIntent
    reporter: Reporter
    log: AclLog
    instruments: Instruments
    restarts: RestartEvents


class _Handlers(NamedTuple):
    """Callbacks of the drivers: packet-in handler, event recorder, metrics."""

    answer: Answer
    recorder: Recorder
    instruments: Instruments


def _loop(
    switch: Switch,
    store: IntentStore,
    apps: Sequence[App],
    mark: Mark,
    stack: ExitStack,
    handlers: _Handlers | None = None,
) -> Loop:
    """The loop and its drivers, closed by `stack`. handlers: of events and packet-ins; None disables them."""
    settings = switch.place.settings
    answer, recorder, instruments = (None, None, None) if handlers is None else handlers
    netlink = NetlinkDriver(on_change=mark)
    stack.callback(netlink.close)
    domains = LibvirtDriver(settings.libvirts, on_change=mark, on_leaving=mark.guests)
    stack.callback(domains.close)
    remote = RemoteSwitches(
        settings.host,
        lambda place, switch, of: SwitchConnections(
            *(place, switch, of, store, apps),
            settings.pki_dir,
            partial(
                OpenFlowDriver,
                on_packet=_unlogged(answer),
                on_session=None if recorder is None else recorder.session,
                on_port=None if recorder is None else recorder.port,
            ),
        ),
        KnownSwitches(settings.state_dir / "switches.json"),
    )
    stack.callback(remote.close)
    routes = TunnelRoutes(Unixctl(switch.place.rundir))
    state = HostState(
        *(netlink, switch.ovs, Compiler(apps), system_datapath, domains, settings.host, routes),
        ServiceDriver(keeper_ended=mark),
        uplink_devices=UplinkDevices(settings.run_dir / "uplink-devices.json"),
        missing_modules=missing_helper_modules(),
    )
    boot_guard = BootGuard(BootRecords(settings.state_dir, settings.run_dir), netlink.uses)
    state.uses = HostUses(boot_guard.uses)
    mark.loop = Loop(store, state, switch.openflow, remote, replica=switch.replica)
    switch.hand_over(mark)
    remote.on_change = mark.loop.mark
    tap_guard = TapGuard(guard)
    stack.callback(tap_guard.restore)
    services = None if recorder is None else RestartEvents(RestartLog(DIRECTORY).read, recorder.journal)
    for watcher in (boot_guard, tap_guard, recorder, instruments, services):
        if watcher is not None:
            mark.loop.watch(watcher)
    return mark.loop


def _answer_by(apps: Sequence[App], log: AclLog) -> Answer:
    """The packet-in handler: passes each packet to the app that punted it, or to the ACL log."""
    answers: dict[int, Answer] = {**answers_of(apps), Opcode.LOG: log.note}

    def answer(packet: PacketIn) -> Iterable[PacketOut]:
        found = answers.get(packet.opcode)
        return () if found is None else found(packet)

    return answer


def _unlogged(answer: Answer | None) -> Answer | None:
    """The handler without the ACL log, for remote switches: they have no ACLs, so a hit would be forged."""
    if answer is None:
        return None
    return lambda packet: () if packet.opcode == Opcode.LOG else answer(packet)


def remove_networks(settings: Settings) -> list[str]:
    """Remove all owned objects from the host; returns what could not be removed, and why."""
    with ExitStack() as stack:
        stack.enter_context(single_instance())
        switch = stack.enter_context(closing(Switch(settings, served=False)))
        # Without topologies, the loop removes everything that carries our mark.
        loop = _loop(switch, Unreported(dict), load_apps(), Mark(), stack)
        done = loop.finish(LEAVE_SECONDS)
        if not done.stale:
            loop.ovs.set_zone_timeouts({})
        if loop.domains is not None:
            remove_own_networks(loop.domains)
    failures = [f"{owner.text}: {text}" for o in done.outcomes.values() for owner, text in o.failures.items()]
    return [*([done.stale] if done.stale else []), *failures]
