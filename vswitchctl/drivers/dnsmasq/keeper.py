"""The keeper, a process that supervises dnsmasq even while the vswitchctl daemon is stopped.

The keeper restarts dnsmasq after a crash or an update, repairs its packet filtering, proxies DHCPv6, and
advertises the prefixes of a divided subnet. It also relays dnsmasq's queries to the upstream DNS servers,
because dnsmasq's namespace is isolated from the host's network, and learns the addresses for DNS rules from
the replies.
"""

import asyncio
import logging
import os
import signal
import sys
from functools import partial
from itertools import chain
from logging.handlers import SysLogHandler
from pathlib import Path
from typing import NamedTuple
from weakref import WeakValueDictionary

from vswitchctl.drivers.dnsmasq.advertiser import Advertiser
from vswitchctl.drivers.dnsmasq.dns_queries import QueryLimit
from vswitchctl.drivers.dnsmasq.dns_relay import Relay
from vswitchctl.drivers.dnsmasq.instance import (
    FORMER_KEEPER_PIDFILE,
    LOG_COMMAND,
    Instance,
    find_dnsmasq,
    list_instances,
    lock_directory,
    process_name,
    stop_by_pidfile,
)
from vswitchctl.drivers.dnsmasq.name_learners import NameLearners
from vswitchctl.drivers.dnsmasq.private_names import PrivateNames
from vswitchctl.drivers.dnsmasq.protection import Guard
from vswitchctl.drivers.netns import NETNS_DIR
from vswitchctl.drivers.processes.program_files import program_stamps
from vswitchctl.drivers.processes.restart_backoff import STEADY_SECONDS, backoff
from vswitchctl.drivers.processes.restart_log import RestartLog
from vswitchctl.drivers.syscalls import pidfd_open
from vswitchctl.errors import UserError, VswitchctlError
from vswitchctl.runtime.file_limit import raise_file_limit

UPDATE_CHECK_INTERVAL = 10.0
"""The keeper checks at this interval whether an update has replaced dnsmasq or one of its libraries."""


class _WatchedProcess(NamedTuple):
    """A running dnsmasq. Its pidfd becomes readable when the process exits."""

    pid: int
    pidfd: int


class _Restarts(NamedTuple):
    """The number of recent restarts of a dnsmasq, and the event loop's time of the last one."""

    attempts: int = 0
    last_start: float = 0.0


class Keeper:
    """Supervises all dnsmasq instances whose configuration files are under one directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._log = RestartLog(directory)
        self._changed = asyncio.Event()
        # The keys of these five dictionaries are namespaces.
        self._watched: dict[str, _WatchedProcess] = {}
        self._restarts: dict[str, _Restarts] = {}
        self._relays: dict[str, Relay] = {}
        self._guards: dict[str, Guard] = {}
        self._advertisers: dict[str, Advertiser] = {}
        self._learners = NameLearners(directory)
        self._private_names = PrivateNames()
        # All instances are known to run the files with these stamps.
        self._running_files: dict[str, str] = {}
        # All DNS relays of a network share one rate limiter.
        # The dictionary holds weak references, so unused rate limiters are removed automatically.
        self._limits = WeakValueDictionary[str, QueryLimit]()

    async def run(self) -> None:
        """Supervise the dnsmasq instances until the process receives SIGTERM."""
        self._learners.load_libraries()
        with lock_directory(self._directory):  # The old keeper must not be stopped while it starts dnsmasq.
            stop_by_pidfile(self._directory / FORMER_KEEPER_PIDFILE)
        await asyncio.gather(self._follow_instances(), self._follow_updates())

    async def _follow_updates(self) -> None:
        """Restart each dnsmasq whose program was updated. Use a thread, so that the DNS relay continues."""
        while True:
            await asyncio.sleep(UPDATE_CHECK_INTERVAL)
            await asyncio.to_thread(self._restart_updated_instances)

    def _restart_updated_instances(self) -> None:
        try:
            installed_files = program_stamps(find_dnsmasq())
        except UserError:  # dnsmasq is uninstalled, so there is nothing newer to start.
            return
        if installed_files == self._running_files:
            return
        with lock_directory(self._directory):  # Do not miss an instance that the daemon is starting.
            instances = list_instances(self._directory)
            outdated = [instance for instance in instances if instance.find_replaced_file()]
        self._running_files = {} if outdated else installed_files
        for instance in outdated:
            with lock_directory(self._directory):
                try:
                    if instance.find_replaced_file() and instance.can_restart():
                        instance.start()
                except (VswitchctlError, OSError) as error:
                    self._log.add(process_name(instance.owner), LOG_COMMAND, str(error))

    async def _follow_instances(self) -> None:
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(signal.SIGHUP, self._changed.set)
        # This process starts with SIGHUP blocked, so that the signal cannot arrive before its handler is set.
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGHUP])
        while True:
            self._changed.clear()
            self._learners.follow()
            by_namespace = {instance.namespace: instance for instance in list_instances(self._directory)}
            domains = (instance.domains for instance in by_namespace.values())
            self._private_names.set_domains(chain.from_iterable(domains))
            for namespace in self._watched.keys() - by_namespace.keys():
                self._stop_watching(namespace)
            for namespace in (self._relays.keys() | self._guards.keys()) - by_namespace.keys():
                await self._close_relay_and_guard(namespace)
            for instance in by_namespace.values():
                self._supervise(instance, loop)
                relay = self._relays.get(instance.namespace)
                if relay is None or relay.outdated:
                    await self._open_relay_and_guard(instance)
                await self._advertise(instance)
            for namespace in self._advertisers.keys() - by_namespace.keys():
                await self._advertisers.pop(namespace).close()
            await self._changed.wait()

    async def _advertise(self, instance: Instance) -> None:
        if instance.namespace not in self._advertisers:
            if not instance.advertisements:
                return
            self._advertisers[instance.namespace] = Advertiser(instance)
        try:
            await self._advertisers[instance.namespace].follow()
        except (VswitchctlError, OSError) as error:
            if instance.wanted and (NETNS_DIR / instance.namespace).exists():
                self._log.add(f"router advertisements of {instance.owner}", LOG_COMMAND, str(error))

    def _supervise(self, instance: Instance, loop: asyncio.AbstractEventLoop) -> None:
        """Restart dnsmasq if it has exited, and watch the process for its next exit."""
        namespace = instance.namespace
        pid = instance.pid
        if pid is None:
            # Read dnsmasq's PID again under the lock, in case the daemon was just restarting dnsmasq.
            with lock_directory(self._directory):
                pid = instance.pid
        watched = self._watched.get(namespace)
        if watched is not None and watched.pid == pid:
            return
        self._stop_watching(namespace)
        if pid is None:
            pid = self._restart_with_backoff(instance, loop)
        if pid is not None:
            self._watch(namespace, pid, loop)

    def _restart_with_backoff(self, instance: Instance, loop: asyncio.AbstractEventLoop) -> int | None:
        """Start dnsmasq and return its PID. If it is too early or fails, schedule a retry and return None."""
        attempts, last_start = self._restarts.get(instance.namespace, _Restarts())
        if loop.time() - last_start > STEADY_SECONDS:
            attempts = 0
        wait = backoff(attempts)
        if loop.time() - last_start < wait:
            loop.call_later(wait - (loop.time() - last_start), self._changed.set)
            return None
        self._restarts[instance.namespace] = _Restarts(attempts + 1, last_start=loop.time())
        pid = self._start(instance)
        if pid is None:
            loop.call_later(1.0, self._changed.set)
        return pid

    def _watch(self, namespace: str, pid: int, loop: asyncio.AbstractEventLoop) -> None:
        try:
            pidfd = pidfd_open(pid)
        except ProcessLookupError:
            self._changed.set()
            return
        self._watched[namespace] = _WatchedProcess(pid, pidfd)
        loop.add_reader(pidfd, self._on_exit, namespace)

    def _start(self, instance: Instance) -> int | None:
        with lock_directory(self._directory):
            if not instance.wanted:
                return None
            if instance.pid is None:
                process = process_name(instance.owner)
                failure = ""
                try:
                    instance.start()
                except (VswitchctlError, OSError) as error:
                    failure = str(error)
                self._log.add(process, LOG_COMMAND, failure)
            return instance.pid

    def _on_exit(self, namespace: str) -> None:
        self._stop_watching(namespace)
        self._changed.set()

    def _stop_watching(self, namespace: str) -> None:
        watched = self._watched.pop(namespace, None)
        if watched is not None:
            asyncio.get_running_loop().remove_reader(watched.pidfd)
            os.close(watched.pidfd)

    async def _open_relay_and_guard(self, instance: Instance) -> None:
        """Start the DNS relay for a dnsmasq instance, and start monitoring its packet filter."""
        await self._close_relay_and_guard(instance.namespace)
        owner = instance.owner
        # Skip a dnsmasq instance whose configuration files or network namespace do not exist yet.
        # The daemon sends SIGHUP to this process when it has finished setting up a dnsmasq instance.
        if not owner or not (NETNS_DIR / instance.namespace).exists():
            return
        report = partial(
            self._log.add,
            f"the process that monitors the packet filter of the DHCP and DNS service of {owner}",
            LOG_COMMAND,
        )
        try:
            self._guards[instance.namespace] = Guard(instance, report)
        except (VswitchctlError, OSError) as error:
            report(str(error))
        try:
            limit = self._limits.setdefault(owner, QueryLimit(owner))
            find_learner = partial(self._learners.find, instance)
            relay = await Relay.open(instance.directory, limit, find_learner, self._private_names)
            self._relays[instance.namespace] = relay
            instance.report_relay()
        except (VswitchctlError, OSError) as error:
            self._log.add(f"DNS relay of {owner}", LOG_COMMAND, str(error))

    async def _close_relay_and_guard(self, namespace: str) -> None:
        """Close the DNS relay of a network namespace, and stop monitoring its packet filter."""
        relay = self._relays.pop(namespace, None)
        if relay:
            relay.close()
        guard = self._guards.pop(namespace, None)
        if guard:
            await guard.close()


def _prepare_process() -> None:
    """Send warnings to the system log, and raise the limit on open files."""
    logging.basicConfig(
        format="vswitchctl-dhcp: %(message)s", handlers=[SysLogHandler("/dev/log", SysLogHandler.LOG_DAEMON)]
    )
    # Raise the limit on open files, because each pending DNS query needs its own socket.
    raise_file_limit()


if __name__ == "__main__":
    _prepare_process()
    asyncio.run(Keeper(Path(sys.argv[1])).run())
