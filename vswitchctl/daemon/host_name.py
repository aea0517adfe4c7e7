"""Keep the name of a host independent of the system's host name, which DHCP or cloud-init can change.

The database refers to a host by its name. A host therefore saves its name, and keeps it for as long as it has
a topology or belongs to a cluster. If the user sets another name, the topologies follow.
"""

from __future__ import annotations

import json
import logging
import socket

from vswitchctl.drivers.processes.database_copy import DATABASE, Rows, read_rows, read_schema, transact
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.intent.reports.former_names import (
    NAME_TABLES,
    choose_name,
    machine_names,
    plan_adoption,
    retire_operations,
)
from vswitchctl.intent.topologies.tables import HOST, MEMBER, TOPOLOGY
from vswitchctl.pki.private_file import write_private
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.settings import HOST_NAME_FILE, SavedName, Settings, read_saved_name

LOG = logging.getLogger(__name__)


def settle_name(settings: Settings, *, is_standalone: bool) -> Settings:
    """Return settings with the name under which the daemon runs, and hand the former names' topologies to it.

    The database server must be running. Raises UserError and Unreachable.
    """
    saved = read_saved_name(settings.state_dir)
    name = settings.host
    # A kept name stays even if the system's host name changes.
    is_kept = not is_standalone or (saved is not None and saved.is_kept)
    former_names = {saved.name} - {name} if saved is not None else set[str]()
    if is_standalone and (saved is None or not settings.has_fixed_name):
        # The database also knows the names from before an upgrade from release 0.8.0, or from a backup.
        former_names |= machine_names(_read_tables(settings, HOST)) - {name}
    # The user may also have changed the system's host name in order to match a topology file.
    choices: set[str] = set()
    if is_standalone and not settings.has_fixed_name:
        choices = {*former_names, socket.gethostname()} - {name}
    # Only a host that has the database to itself may rename itself there.
    if choices or (former_names and (is_standalone or _is_alone_in_cluster(settings))):
        rows = _read_tables(settings, *NAME_TABLES, MEMBER)
        name = choose_name(rows, choices, name)
        former_names = {*former_names, settings.host} - {name}
        if former_names:
            _take_over(settings, rows, former_names, name)
        is_kept = is_kept or bool(rows[TOPOLOGY.name])
    if not settings.has_fixed_name and name != socket.gethostname():
        LOG.info(
            "this host keeps the name '%s', although the system's host name is '%s'. To change the name, set "
            "'host' in the settings",
            name,
            socket.gethostname(),
        )
    if SavedName(name, is_kept) != saved:
        _save(settings, SavedName(name, is_kept))
    return settings if name == settings.host else settings.model_copy(update={"host": name})


def _is_alone_in_cluster(settings: Settings) -> bool:
    """Check whether this host is the only one of its cluster, as it is after `cluster init`."""
    from vswitchctl.hosts.membership.store import RosterStore  # A normal start does not wait for this import.

    store = RosterStore(settings)
    return IntentServer(settings).clustered and store.exists() and set(store.read().hosts) == {settings.host}


def _read_tables(settings: Settings, *tables: str) -> Rows:
    remote = IntentServer(settings).remote
    return read_rows(remote, read_schema(remote, DATABASE), tables)


def _take_over(settings: Settings, rows: Rows, former_names: set[str], name: str) -> None:
    adoption = plan_adoption(rows, former_names, name)
    operations = [*adoption.operations(), *retire_operations(rows, former_names)]
    transact(IntentServer(settings).remote, DATABASE, operations)
    LOG.info(
        "this host runs as '%s', and has given up the name '%s'", name, "' and '".join(sorted(former_names))
    )
    for problem in adoption.problems:
        LOG.warning("after the change of this host's name: %s", problem)


class NameKeeper(Watcher):
    """Records whether a standalone host has a topology, and so must keep its name."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._saved = read_saved_name(settings.state_dir)
        self._has_failed = False

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        has_topology = bool(after.outcomes)
        current = SavedName(self._settings.host, is_kept=has_topology)
        if not after.stale and current != self._saved:
            self._has_failed = not _save(self._settings, current, is_quiet=self._has_failed)
            if not self._has_failed:
                self._saved = current


def _save(settings: Settings, name: SavedName, *, is_quiet: bool = False) -> bool:
    path = settings.state_dir / HOST_NAME_FILE
    try:
        write_private(path, json.dumps(name._asdict()).encode())
    except OSError as error:
        if not is_quiet:
            LOG.warning(
                "cannot save the name of this host in %s: %s. Do not change the system's host name for now",
                path,
                error.strerror,
            )
        return False
    return True
