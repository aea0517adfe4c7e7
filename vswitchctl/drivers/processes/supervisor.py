"""Restart servers whenever one of them ends, with back-off for repeated failures.

Open vSwitch's own --monitor is not enough: it does not restart a process that was killed, as by the kernel
when memory runs out (ovs-vswitchd(8), --monitor).
"""

from __future__ import annotations

import logging
import os
import select
import subprocess
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from typing import NamedTuple

from vswitchctl.drivers.processes.ovs_daemon import OvsDaemon
from vswitchctl.drivers.processes.restart_backoff import STEADY_SECONDS, backoff
from vswitchctl.drivers.processes.restart_log import RestartLog
from vswitchctl.errors import VswitchctlError

LOG = logging.getLogger(__name__)


class Servers(NamedTuple):
    """A group of servers that depend on each other.

    daemons: those that have to run. start: starts missing ones, after calling its argument with each; raises
    VswitchctlError, OSError, subprocess.SubprocessError.
    """

    name: str
    daemons: Callable[[], tuple[OvsDaemon, ...]]
    start: Callable[[Callable[[OvsDaemon], None]], None]


class Supervisor:
    """A thread that supervises `servers` from `start` to `close`."""

    def __init__(self, servers: Servers, log: RestartLog) -> None:
        self._servers = servers
        self._log = log
        self._closed, self._close = os.pipe()
        self._thread = threading.Thread(target=self._run, name=f"supervise-{servers.name}", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def close(self) -> None:
        """End the thread; returns once no server is being started."""
        os.close(self._close)
        if self._thread.is_alive():
            self._thread.join()
        os.close(self._closed)

    def _run(self) -> None:
        attempts, since = 0, -STEADY_SECONDS
        while not self._wait_end():
            if time.monotonic() - since >= STEADY_SECONDS:
                attempts = 0
            failure, failed = "", frozenset[str]()
            while True:
                if self._wait((), backoff(attempts)):
                    return
                attempts += 1
                failure, failed = self._start(failure, failed)
                if not failure:
                    break
            since = time.monotonic()

    def _start(self, known: str, failed: frozenset[str]) -> tuple[str, frozenset[str]]:
        """Start ended servers; (reason of a failure or '', names of the servers that are down).

        known, failed: the result of the last attempt, which is not reported again.
        """
        try:
            self._servers.start(lambda daemon: None if known else self._restarted(daemon))
        except (VswitchctlError, OSError, subprocess.SubprocessError) as error:
            failure = str(error)
            if failure == known:
                return known, failed
            LOG.error("%s: %s", self._servers.name, failure)
            away = [daemon for daemon in self._servers.daemons() if daemon.pid is None]
            for daemon in away:
                self._log.add(daemon.name, daemon.log, failure)
            return failure, failed | {daemon.name for daemon in away}
        for daemon in self._servers.daemons():
            if daemon.name in failed:
                self._restarted(daemon)
        return "", frozenset()

    def _restarted(self, daemon: OvsDaemon) -> None:
        LOG.warning("vswitchctl restarted process %s, because the process was no longer running", daemon.name)
        self._log.add(daemon.name, daemon.log)

    def _wait_end(self) -> bool:
        """Wait until one of the servers has ended; True if `close` was called before."""
        with ExitStack() as stack:
            watched = []
            for daemon in self._servers.daemons():
                try:
                    watched.append(os.pidfd_open(daemon.pid or 0))
                except OSError:  # it has ended already, or never ran
                    return self._wait((), 0)
                stack.callback(os.close, watched[-1])
            return self._wait(watched, None)

    def _wait(self, processes: Iterable[int], seconds: float | None) -> bool:
        """Wait for a process to end, `close`, or the end of the time; True if `close` was called."""
        poll = select.poll()
        for descriptor in (self._closed, *processes):
            poll.register(descriptor, select.POLLIN)
        ready = poll.poll(None if seconds is None else seconds * 1000)
        return self._closed in {descriptor for descriptor, _ in ready}
