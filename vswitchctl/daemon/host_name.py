"""Keep the name of a host independent of the system's host name, which DHCP or cloud-init can change.

The database refers to a host by its name. A host therefore saves its name, and keeps it for as long as it has
a topology or belongs to a cluster. If the user sets another name, the topologies follow.

The name is saved in `intent.db.host`. An empty standalone host follows the
system's name, because it is often renamed after the installation or cloned from an image.

If the only host of a database starts under another name, it takes over its former names' topologies that have
no `hosts` key, and turns their NIC rows into reservations. A topology stays behind if one of its devices or
conntrack zones is already claimed under the new name, and moves when its file is applied again.
"""

import logging
import socket

from vswitchctl.drivers.processes.database_copy import DATABASE, Rows, read_rows, read_schema, transact
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.intent.reports.former_names import (
    NAME_TABLES,
    choose_name,
    machine_names,
    plan_adoption,
    retire_operations,
)
from vswitchctl.intent.topologies.tables import HOST, MEMBER, TOPOLOGY
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.settings import HOST_NAME_FILE, SavedName, Settings
lazy from vswitchctl.hosts.membership.store import RosterStore

LOG = logging.getLogger(__name__)

_CONSEQUENCE = "this host may lose its name if the system's host name changes"


def settle_name(settings: Settings, *, is_standalone: bool) -> Settings:
    """Return settings with the name under which the daemon runs, and hand the former names' topologies to it.

    The database server must be running. Raises UserError and Unreachable.
    """
    file = _name_file(settings)
    saved = file.read()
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
    current = SavedName(name=name, is_kept=is_kept)
    if current != saved:
        try:
            file.store(current)  # A delayed write could overwrite a later one of `NameKeeper`.
        except OSError as error:
            LOG.warning("cannot write %s, so %s: %s", file.path, _CONSEQUENCE, error.strerror)
    return settings if name == settings.host else settings.model_copy(update={"host": name})


def _is_alone_in_cluster(settings: Settings) -> bool:
    """Check whether this host is the only one of its cluster, as it is after `cluster init`."""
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
        self._host = settings.host
        self._file = _name_file(settings)
        self._saved = self._file.read()

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        current = SavedName(name=self._host, is_kept=bool(after.outcomes))
        if not after.stale and current != self._saved:
            self._saved = current
            self._file.save(current)


def _name_file(settings: Settings) -> SavedModel[SavedName]:
    return SavedModel(settings.state_dir / HOST_NAME_FILE, SavedName, _CONSEQUENCE)
