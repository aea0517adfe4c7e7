"""Restart ovsdb-server and ovs-vswitchd when they exit, with a growing delay between attempts.

Open vSwitch's own --monitor option does not restart a killed process (ovs-vswitchd(8)).
"""

import logging
import os
import select
import subprocess
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple, Protocol

from vswitchctl.drivers.processes.restart_backoff import STEADY_SECONDS, backoff
from vswitchctl.drivers.processes.restart_log import RestartLog
from vswitchctl.drivers.syscalls import pidfd_open
from vswitchctl.errors import VswitchctlError

LOG = logging.getLogger(__name__)

IDLE_INTERVAL = 2.0
"""A supervisor without processes checks at this interval whether the host has become a member."""

RECHECK_INTERVAL = 0.1
"""This pause prevents a busy loop if a process is running but cannot be watched."""


class Process(Protocol):
    @property
    def name(self) -> str: ...

    @property
    def log(self) -> Path: ...

    @property
    def pid(self) -> int | None: ...


class Servers(NamedTuple):
    """A group of processes that are supervised together, such as ovsdb-server and ovs-vswitchd.

    - `daemons` returns the processes that must be running.
    - `start` restarts the stopped processes. Its argument is a callback that records each restart. Starting
      may raise VswitchctlError, OSError or subprocess.SubprocessError.
    """

    name: str
    daemons: Callable[[], tuple[Process, ...]]
    start: Callable[[Callable[[Process], None]], None]


class Supervisor:
    """Runs a thread that watches processes such as ovs-vswitchd, and restarts any process that exits."""

    def __init__(self, servers: Servers, log: RestartLog) -> None:
        self._servers = servers
        self._log = log
        self._restart_count = 0
        # Closing the write end of this pipe wakes the thread and tells it to stop.
        self._shutdown_read, self._shutdown_write = os.pipe()
        self._thread = threading.Thread(target=self._run, name=f"supervise-{servers.name}", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def close(self) -> None:
        """Stop the supervisor's thread, and wait for any restart that is in progress."""
        os.close(self._shutdown_write)
        if self._thread.is_alive():
            self._thread.join()
        os.close(self._shutdown_read)

    def _run(self) -> None:
        attempts = 0
        last_start = -STEADY_SECONDS
        while not self._wait_for_exit():
            if time.monotonic() - last_start >= STEADY_SECONDS:
                attempts = 0
            failure = ""
            failed = frozenset[str]()
            while True:
                if self._wait((), backoff(attempts)):
                    return
                earlier_restarts = self._restart_count
                failure, failed = self._start(failure, failed)
                # A planned stop, as in a CA rotation, leaves nothing to restart and must not add a delay.
                if failure or self._restart_count > earlier_restarts:
                    attempts += 1
                    last_start = time.monotonic()
                elif self._wait((), RECHECK_INTERVAL):
                    return
                if not failure:
                    break

    def _start(self, last_failure: str, failed: frozenset[str]) -> tuple[str, frozenset[str]]:
        """Try to start the stopped processes, and return (error message, names of failed processes).

        Pass in the previous result, so that the same error is not logged twice.
        """
        try:
            # After a failure, a restart is recorded only below, once it has succeeded.
            self._servers.start(lambda daemon: None if last_failure else self._record_restart(daemon))
        except (VswitchctlError, OSError, subprocess.SubprocessError) as error:
            failure = str(error)
            if failure == last_failure:
                return last_failure, failed
            LOG.error("%s: %s", self._servers.name, failure)
            stopped = [daemon for daemon in self._servers.daemons() if daemon.pid is None]
            for daemon in stopped:
                self._log.add(daemon.name, daemon.log, failure)
            return failure, failed | {daemon.name for daemon in stopped}
        for daemon in self._servers.daemons():
            if daemon.name in failed:
                self._record_restart(daemon)
        return "", frozenset()

    def _record_restart(self, daemon: Process) -> None:
        self._restart_count += 1
        LOG.warning("vswitchctl restarted process %s, because the process was no longer running", daemon.name)
        self._log.add(daemon.name, daemon.log)

    def _wait_for_exit(self) -> bool:
        """Wait until a supervised process exits. Return True if the supervisor is shut down first."""
        while not (daemons := self._servers.daemons()):
            if self._wait((), IDLE_INTERVAL):
                return True
        with ExitStack() as stack:
            watched = []
            for daemon in daemons:
                try:
                    watched.append(pidfd_open(daemon.pid or 0))
                except OSError:  # The process is not running, so return without waiting.
                    return self._wait((), 0)
                stack.callback(os.close, watched[-1])
            return self._wait(watched, None)

    def _wait(self, processes: Iterable[int], seconds: float | None) -> bool:
        """Wait up to `seconds` for one of the processes to exit.

        Return True immediately if the supervisor is shutting down.
        """
        poll = select.poll()
        for descriptor in (self._shutdown_read, *processes):
            poll.register(descriptor, select.POLLIN)
        ready = poll.poll(None if seconds is None else seconds * 1000)
        return self._shutdown_read in {descriptor for descriptor, _ in ready}
