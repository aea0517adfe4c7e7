"""Brings the DHCP and DNS services of this host to their desired state."""

from __future__ import annotations

import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Final

from vswitchctl.drivers.dnsmasq.changed_addresses import prepare_for_changed_addresses
from vswitchctl.drivers.dnsmasq.instance import (
    DIRECTORY,
    KEEPER,
    KEEPER_PIDFILE,
    LOG_COMMAND,
    NAMES,
    OPTIONS,
    RESERVATIONS,
    RESOLVERS,
    SETTINGS,
    Instance,
    end_keeper,
    held,
    instances,
    process_name,
)
from vswitchctl.drivers.dnsmasq.protection import protect
from vswitchctl.drivers.processes.restart_log import RestartLog
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.state.resources import Owner, ServiceSpec

KEEPER_SECONDS: Final = 10.0
"""Minimum number of seconds between two starts of a keeper that keeps ending."""


class ServiceDriver:
    """Starts, changes and ends instances. Whatever a former daemon left is found in their directory."""

    def __init__(self, directory: Path = DIRECTORY, keeper_ended: Callable[[], None] = lambda: None) -> None:
        """keeper_ended: called in another thread; the next `bring` starts that process again."""
        self._directory = directory
        self._keeper_ended = keeper_ended
        self._running: Mapping[str, ServiceSpec] = {}
        self._keeper: subprocess.Popen[bytes] | None = None
        self._there = {instance.namespace for instance in instances(directory)}
        self._protected: set[str] = set()

    def retire(self, services: Collection[str]) -> None:
        """End the instances that are not among these, before their namespaces go."""
        gone = self._there.difference(services)
        if not gone:
            return
        with held(self._directory):
            for namespace in gone:
                Instance(self._directory / namespace).remove()
        self._there -= gone
        self._protected -= gone
        if not self._there:
            end_keeper(self._directory)
            RestartLog(self._directory).file.unlink(missing_ok=True)

    def bring(self, services: Mapping[str, ServiceSpec], *, moved: bool) -> dict[Owner, str]:
        """Have these run, with their files as they are now; returns why some do not.

        moved: devices have changed since, so that a namespace may be another one.
        """
        if not services or (services == self._running and not moved and self._keeper_runs):
            return {}
        failures: dict[Owner, str] = {}
        with held(self._directory):
            for namespace, spec in services.items():
                self._there.add(namespace)
                try:
                    self._bring_protected(namespace, spec)
                except (VswitchctlError, OSError) as error:
                    failures[spec.owner] = str(error)
            self._log_recoveries({spec.owner for spec in services.values()} - failures.keys())
            # This may end the keeper of a previous daemon. The lock ensures that it is not starting dnsmasq.
            self._wake_keeper()
        self._running = {} if failures else services
        return failures

    def _bring_protected(self, namespace: str, spec: ServiceSpec) -> None:
        """Protect a namespace if this daemon has not yet done so, and update the namespace's dnsmasq.

        After that, the keeper repairs the protection. If the kernel cannot provide the protection, dnsmasq
        still serves the network, and the error is raised after dnsmasq has been updated.
        """
        try:
            if namespace not in self._protected:
                protect(namespace)
                self._protected.add(namespace)
        finally:
            _bring(Instance(self._directory / namespace), spec)

    def _log_recoveries(self, served_networks: set[Owner]) -> None:
        """Record a successful start of dnsmasq if the keeper's last attempt to start it failed.

        `vswitchctl doctor` then stops reporting that failure.
        """
        log = RestartLog(self._directory)
        last_failures = {restart.process: restart.failure for restart in log.read()}
        for name in sorted(process_name(owner.text) for owner in served_networks):
            if last_failures.get(name):
                log.add(name, LOG_COMMAND)

    @property
    def _keeper_runs(self) -> bool:
        return self._keeper is not None and self._keeper.poll() is None

    def _wake_keeper(self) -> None:
        """Start the process that keeps instances running, or have it look at them."""
        if self._keeper is not None and self._keeper_runs:
            self._keeper.send_signal(signal.SIGHUP)
            return
        end_keeper(self._directory)  # that of a former daemon may be of another version
        self._keeper = start_keeper(self._directory)
        threading.Thread(target=self._follow, args=[self._keeper], name="DHCP keeper", daemon=True).start()

    def _follow(self, keeper: subprocess.Popen[bytes]) -> None:
        started = time.monotonic()
        keeper.wait()
        time.sleep(max(0.0, KEEPER_SECONDS - (time.monotonic() - started)))
        self._keeper_ended()


def start_keeper(directory: Path) -> subprocess.Popen[bytes]:
    """Start the process that keeps the instances of a directory running.

    SIGHUP is blocked until it has a handler, since one that came before would end it.
    """
    former = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
    try:
        process = subprocess.Popen(
            [sys.executable, "-m", KEEPER, str(directory)],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            cwd="/",
            start_new_session=True,
        )
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, former)
    (directory / KEEPER_PIDFILE).write_text(f"{process.pid}\n")
    return process


def _bring(instance: Instance, spec: ServiceSpec) -> None:
    was_started = instance.update(
        {
            RESERVATIONS: spec.reservations,
            OPTIONS: spec.options,
            NAMES: spec.names,
            RESOLVERS: "".join(f"{one}\n" for one in spec.resolvers),
            SETTINGS: spec.settings,
        }
    )
    if was_started:
        prepare_for_changed_addresses(instance.namespace)
