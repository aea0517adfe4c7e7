"""Start, update and stop the dnsmasq processes that provide DHCP and DNS on this host."""

import json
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
    ADVERTISEMENTS,
    DIRECTORY,
    KEEPER,
    KEEPER_PIDFILE,
    LOG_COMMAND,
    NAME_RULES,
    NAMES,
    OPTIONS,
    RESERVATIONS,
    RESOLVERS,
    SERVERS,
    SETTINGS,
    TENANT,
    Instance,
    RelayInput,
    list_instances,
    lock_directory,
    make_way_for_keeper,
    process_name,
    stop_keeper,
)
from vswitchctl.drivers.dnsmasq.lookups import delete_unused_journals
from vswitchctl.drivers.dnsmasq.protection import protect
from vswitchctl.drivers.processes.restart_log import RestartLog
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.state.resources import Owner, ServiceSpec
from vswitchctl.runtime.differences import without_keys

KEEPER_RESTART_INTERVAL: Final = 10.0
"""The keeper, which supervises dnsmasq, is restarted at most once in this many seconds."""


class ServiceDriver:
    """A driver that starts, reconfigures and stops the dnsmasq instances of this host.

    After a daemon restart, the driver finds the existing instances by listing their directories.
    """

    def __init__(
        self,
        directory: Path = DIRECTORY,
        keeper_ended: Callable[[], None] = lambda: None,
        switch_sockets: Callable[[], Path] = Path,
    ) -> None:
        """Create the driver, and find the existing dnsmasq instances.

        If the keeper process exits, a background thread calls `keeper_ended()`. The next
        call to `bring()` restarts that process. `switch_sockets` returns the switch's run directory, and
        its default returns the current directory.
        """
        self._directory = directory
        self._keeper_ended = keeper_ended
        # The services that `bring` has last applied. This is empty after a failure, so that all are retried.
        self._running: Mapping[str, ServiceSpec] = {}
        self._keeper: subprocess.Popen[bytes] | None = None
        self._namespaces = {instance.namespace for instance in list_instances(directory)}
        self._protected: set[str] = set()
        self._switch_sockets = switch_sockets
        self._topologies: Collection[str] | None = None

    def withdraw_routers(self, services: Collection[str]) -> None:
        """Withdraw the IPv6 routes of the instances that `retire` will delete, before their flows go."""
        for namespace in self._namespaces.difference(services):
            Instance(self._directory / namespace).withdraw_router()

    def retire(self, services: Collection[str], topologies: Collection[str] = ()) -> None:
        """Stop and delete the dnsmasq instances whose namespaces are not listed in `services`.

        The learned addresses of `topologies` stay. Call this method before the namespaces are deleted.
        """
        obsolete = self._namespaces.difference(services)
        if obsolete:
            self._remove(obsolete)
        if obsolete or topologies != self._topologies:
            delete_unused_journals(self._directory, topologies)
            self._topologies = topologies

    def _remove(self, obsolete: set[str]) -> None:
        with lock_directory(self._directory):
            for namespace in obsolete:
                Instance(self._directory / namespace).remove()
        self._namespaces -= obsolete
        self._protected -= obsolete
        self._running = without_keys(self._running, obsolete)
        if not self._namespaces:
            stop_keeper(self._directory)
            RestartLog(self._directory).file.unlink(missing_ok=True)
        elif self._keeper_runs:
            self._wake_keeper()

    def bring(self, services: Mapping[str, ServiceSpec], *, moved: bool) -> dict[Owner, str]:
        """Start or update dnsmasq for each network, and return an error message for each failure.

        Pass `moved=True` after the devices of a service have changed. This forces a check of every dnsmasq,
        in case its namespace or its device was replaced.
        """
        if not services or (services == self._running and not moved and self._keeper_runs):
            return {}
        failures: dict[Owner, str] = {}
        # Skip each dnsmasq process that is still running and whose configuration has not changed.
        must_check_all = not self._keeper_runs or moved
        applied = {} if must_check_all else self._running
        outdated = {
            namespace: spec
            for namespace, spec in services.items()
            if applied.get(namespace) != spec or not Instance(self._directory / namespace).has_process
        }
        with lock_directory(self._directory):
            for namespace, spec in outdated.items():
                self._namespaces.add(namespace)
                try:
                    self._protect_and_update(namespace, spec)
                except (VswitchctlError, OSError) as error:
                    failures[spec.owner] = str(error)
            self._log_recoveries({spec.owner for spec in outdated.values()} - failures.keys())
            only_clients_changed = all(
                _differ_only_in_clients(applied.get(name), spec) for name, spec in outdated.items()
            )
            # Wake the keeper under the lock. A new keeper waits for the lock before it stops the old one,
            # so the pidfiles of both are in place by then.
            if failures or not only_clients_changed:
                self._wake_keeper()
        self._running = {} if failures else services
        return failures

    def _protect_and_update(self, namespace: str, spec: ServiceSpec) -> None:
        """Set up packet filtering in dnsmasq's namespace, and then update dnsmasq.

        Filtering is set up only once, because the keeper maintains it afterwards. dnsmasq is
        updated even if the setup fails.
        """
        try:
            if namespace not in self._protected:
                protect(namespace)
                self._protected.add(namespace)
        finally:
            _update_instance(Instance(self._directory / namespace), spec, self._switch_sockets())

    def _log_recoveries(self, served_networks: set[Owner]) -> None:
        """Record in the restart log which dnsmasq instances have recovered from a failed start.

        `vswitchctl doctor` then stops reporting the failure.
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
        """Tell the keeper to check all instances, or start it if it is not running."""
        if self._keeper is not None and self._keeper_runs:
            self._keeper.send_signal(signal.SIGHUP)
            return
        # Replace any keeper that an earlier daemon started, because its version may differ.
        make_way_for_keeper(self._directory)
        self._keeper = start_keeper(self._directory)
        threading.Thread(target=self._follow, args=[self._keeper], name="DHCP keeper", daemon=True).start()

    def _follow(self, keeper: subprocess.Popen[bytes]) -> None:
        started = time.monotonic()
        keeper.wait()
        time.sleep(max(0.0, KEEPER_RESTART_INTERVAL - (time.monotonic() - started)))
        self._keeper_ended()


def start_keeper(directory: Path) -> subprocess.Popen[bytes]:
    """Start the keeper process, which supervises the dnsmasq instances in a directory.

    The keeper starts with SIGHUP blocked, because the signal would kill the process before its handler is
    installed.
    """
    previous_mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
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
        signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)
    (directory / KEEPER_PIDFILE).write_text(f"{process.pid}\n")
    return process


def _differ_only_in_clients(old: ServiceSpec | None, new: ServiceSpec) -> bool:
    """Check whether only the DHCP reservations, DHCP options or DNS names have changed.

    The keeper does not need to be notified of these changes.
    """
    if old is None or old == new or old.advertisements != new.advertisements:
        return False
    return (old.settings, old.resolvers, old.name_rules) == (new.settings, new.resolvers, new.name_rules)


def _update_instance(instance: Instance, spec: ServiceSpec, sockets: Path) -> None:
    rules = spec.name_rules
    relay_input = json.dumps(RelayInput(spec.owner.text, spec.bridge, str(sockets), rules)) if rules else ""
    was_started = instance.update(
        {
            RESERVATIONS: spec.reservations,
            OPTIONS: spec.options,
            NAMES: spec.names,
            SERVERS: spec.servers,
            RESOLVERS: "".join(f"{resolver}\n" for resolver in spec.resolvers),
            NAME_RULES: relay_input,
            TENANT: spec.tenant,
            ADVERTISEMENTS: spec.advertisements,
            SETTINGS: spec.settings,
        }
    )
    if was_started:
        prepare_for_changed_addresses(instance.namespace)
