"""Restore a backup into the running database of a standalone host or a cluster.

A backup holds the users' data, such as topologies and tokens, and the reports of the hosts. The users' data
replaces the contents of the database. The old reports describe the hosts of that time, so the restore keeps
today's reports, and brings back only the addresses of joined VMs and the places of migrated nodes.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

from vswitchctl.cluster.backups.backup import DatabaseMaintenance
from vswitchctl.drivers.processes.database_copy import (
    DATABASE,
    Rows,
    elements,
    read_rows,
    read_schema,
    replace_operations,
    transact,
)
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.errors import UserError
from vswitchctl.intent.copies.copied_topologies import CopiedTopologies
from vswitchctl.intent.copies.restored_tokens import RestoredTokens, last_write
from vswitchctl.intent.copies.restored_vpn_keys import NEEDED_TABLES, RestoredVpnKeys
from vswitchctl.intent.joined_nics.assignments import delete_rows
from vswitchctl.intent.joined_nics.notes import RESERVATION
from vswitchctl.intent.joined_nics.reserved_nics import AddressedNic, Nics, plan_addresses
from vswitchctl.intent.reports.former_names import (
    choose_name,
    hosts_of,
    listed_names,
    machine_names,
    plan_adoption,
)
from vswitchctl.intent.topologies import tables
from vswitchctl.intent.topologies.row_diff import Operation
from vswitchctl.intent.topologies.tables import APPLIED, ARRIVAL, FAILED_TUNNEL, HOST, MEMBER, MOVE, WRITE_LOG
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.state.migrated_vms import CLUSTER
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.pki.text_keys import TextKeys
from vswitchctl.runtime.differences import without_keys
from vswitchctl.settings import Settings

TOPOLOGY: Final = tables.TOPOLOGY.name

KEPT_TABLES: Final = frozenset(
    (*tables.HOST_REPORT_TABLES, tables.MIGRATION_GRANT, tables.ROLES, tables.PERMISSIONS, WRITE_LOG)
) | {tables.CLUSTER_RECORD}
"""The tables that describe today's hosts. An old Cluster_Record, for example, would admit removed hosts."""

MAX_ATTEMPTS: Final = 5
"""The transaction is tried again if a VM joins or a user writes while it is being prepared."""


class Restored(NamedTuple):
    """The result of a restore. `host` is the name of this host afterwards."""

    host: str
    topologies: Sequence[str]
    tokens: Sequence[str]
    revoked_tokens: Sequence[str]
    left_out_tokens: Sequence[str]
    reserved: Sequence[AddressedNic]
    warning_details: Sequence[WarningView]

    @property
    def warnings(self) -> list[str]:
        return [str(warning) for warning in self.warning_details]


class Restore:
    """The restore of one backup file. All methods may raise UserError and Unreachable.

    `stand_in` is the server that takes the place of a damaged database. `with_tokens` also restores the
    tokens that the database does not know.
    """

    def __init__(
        self,
        settings: Settings,
        path: Path,
        stand_in: IntentServer | None = None,
        *,
        with_tokens: bool = False,
    ) -> None:
        self._with_tokens = with_tokens
        self._settings = settings
        self._server = stand_in or IntentServer(settings)
        self._maintenance = DatabaseMaintenance(settings, self._server)
        self._remote = self._maintenance.remote
        self._schema = read_schema(self._remote, DATABASE)
        missing = (KEPT_TABLES | {tables.FREED_NUMBERS}) - self._schema["tables"].keys()
        if missing:
            raise UserError(
                f"the database is older than this release, and has no table {min(missing)}",
                "upgrade the database first: vswitchctl db upgrade",
            )
        self._backup = self._maintenance.read_backup(path, self._schema)

    def preview(self) -> Restored:
        """Return what the restore would do now, without changing anything."""
        return self._plan().result

    def read_topologies(self) -> tuple[CopiedTopologies, CopiedTopologies]:
        """Return the topologies that the database has now, and those that it would have after the restore."""
        current = read_rows(self._remote, self._schema)
        restored = _Plan(self._settings, self._backup, current, with_tokens=self._with_tokens).adopted_rows
        return CopiedTopologies(current, self._schema), CopiedTopologies(restored, self._schema)

    def read_other_hosts(self) -> dict[str, StoredHost]:
        """Return the other hosts of the site with their releases."""
        rows = read_rows(self._remote, self._schema, (HOST,))[HOST].values()
        others = (row for row in rows if row["name"] != self._settings.host)
        return {row["name"]: StoredHost(row["name"], row["version"]) for row in others}

    def run(self) -> tuple[Path, Restored]:
        """Restore the backup in one transaction. Return a backup of the previous contents, and the result.

        If the host gets another name, its daemon must be restarted afterwards.
        """
        previous = self._maintenance.save_before_restore()
        for attempt in range(1, MAX_ATTEMPTS + 1):
            plan = self._plan()
            try:
                transact(self._remote, DATABASE, list(plan.operations()))
                break
            except UserError:
                if attempt == MAX_ATTEMPTS:
                    raise
        self._server.mark.renew()
        return previous, plan.result

    def _plan(self) -> _Plan:
        # One transaction reads all of these, so the guard on the last write also covers the tokens.
        needed = (TOPOLOGY, HOST, MEMBER, WRITE_LOG, tables.TOKENS, tables.CLUSTER_RECORD)
        current = read_rows(self._remote, self._schema, (*needed, *NEEDED_TABLES))
        return _Plan(self._settings, self._backup, current, with_tokens=self._with_tokens)


def _names(rows: Rows, table: str) -> set[str]:
    return {row["name"] for row in rows[table].values()}


class _Plan:
    """The transaction that restores a backup into a database with the rows `current`, and its effects."""

    def __init__(self, settings: Settings, backup: Rows, current: Rows, *, with_tokens: bool) -> None:
        self._settings = settings
        self._current = current
        self._host = settings.host
        self._site_hosts = _names(current, HOST) | {settings.host}
        # A backup of a single machine may know that machine under other names (see `former_names.py`).
        former_names = machine_names(backup) - self._site_hosts
        if Embedded(settings).intent_is_private and not settings.has_fixed_name:
            self._host = choose_name(backup, former_names & listed_names(backup), settings.host)
            self._site_hosts.add(self._host)
        adoption = plan_adoption(backup, former_names - {self._host}, self._host)
        self._tokens = RestoredTokens(backup, current, with_unknown=with_tokens)
        self.adopted_rows = {**adoption.applied_to(backup), tables.TOKENS: self._tokens.rows}
        vpn_keys = RestoredVpnKeys(self.adopted_rows, current)
        self.adopted_rows[tables.NAMESPACE.name] = vpn_keys.rows
        self._topologies = _names(backup, TOPOLOGY)
        self._nics = Nics(backup)
        self._addresses = plan_addresses(self._nics, Nics(current), self._topologies)
        self._moves = list(self._restored_moves())
        warnings = (
            *(WarningView(code="host-not-adopted", message=problem) for problem in adoption.problems),
            *self._host_warnings(former_names),
            *self._address_warnings(),
            *self._topology_warnings(),
            *vpn_keys.warnings,
        )
        self.result = Restored(
            host=self._host,
            topologies=sorted(self._topologies),
            tokens=sorted(_names(self.adopted_rows, tables.TOKENS)),
            revoked_tokens=sorted(self._tokens.revoked),
            left_out_tokens=sorted(self._tokens.left_out),
            reserved=self._addresses.reserved,
            warning_details=warnings,
        )

    def operations(self) -> Iterator[Operation]:
        yield from self._guards()
        yield from replace_operations(without_keys(self.adopted_rows, KEPT_TABLES))
        yield delete_rows(tables.CLUSTER_RECORD, kind=tables.ACCEPTED_WARNING)
        for row in self.adopted_rows[tables.CLUSTER_RECORD].values():
            if row["kind"] == tables.ACCEPTED_WARNING:
                yield {"op": "insert", "table": tables.CLUSTER_RECORD, "row": row}
        yield from self._tokens.record_operations()
        yield delete_rows(APPLIED)  # A topology is in sync only when its hosts have reported again.
        created_or_destroyed = _names(self._current, TOPOLOGY) ^ self._topologies
        for name in sorted(created_or_destroyed):
            yield from (delete_rows(table, topology=name) for table in (MEMBER, MOVE, ARRIVAL, FAILED_TUNNEL))
        # The host of a renumbered VM writes the deleted rows again, with the reserved addresses.
        for nic, _ in self._addresses.renumbered:
            yield delete_rows(MEMBER, topology=nic.topology, domain=nic.uuid)
            # Delete the VM's notes too. A note has no network, and stores the VM's UUID in the column `name`.
            yield delete_rows(MEMBER, topology=nic.topology, network="", name=nic.uuid)
        yield delete_rows(MEMBER, host=CLUSTER, network="", problem=RESERVATION)
        yield from (nic.note.insertion() for nic in self._addresses.reserved)
        yield from ({"op": "insert", "table": MOVE, "row": move} for move in self._moves)
        if self._host != self._settings.host:  # The daemon finds this name when it starts.
            yield {"op": "insert", "table": HOST, "row": {"name": self._host}}

    def _guards(self) -> Iterator[Operation]:
        """Fail if a NIC or a topology has changed since the plan, and stop the writes that are under way."""
        columns = ["topology", "network", "mac", "ip"]
        nics = [
            {name: row[name] for name in columns} for row in self._current[MEMBER].values() if row["network"]
        ]
        yield {
            "op": "wait",
            "table": MEMBER,
            "timeout": 0,
            "where": [["network", "!=", ""]],
            "columns": columns,
            "until": "==",
            "rows": nics,
        }
        number = last_write(self._current) + 1
        yield {"op": "insert", "table": WRITE_LOG, "row": {"number": number}}  # See `write_log.py`.

    def _restored_moves(self) -> Iterator[dict[str, Any]]:
        """Yield the last migration of each node that a file declares, unless its topology exists already.

        A joined VM needs no migration, because it may come back on any host.
        """
        existing = _names(self._current, TOPOLOGY)
        declared = set[tuple[str, str]]()
        for row in self.adopted_rows[TOPOLOGY].values():
            if row["name"] in existing:
                continue
            for column, table in (("vms", "VM"), ("namespaces", "Namespace")):
                for _, uuid in elements(row[column]):
                    declared.add((row["name"], self.adopted_rows[table][uuid]["name"]))
        moves = sorted(self.adopted_rows[MOVE].values(), key=lambda move: int(move["number"]))
        last_moves = {(move["topology"], move["node"]): move for move in moves}
        for node in sorted(declared & last_moves.keys()):
            yield last_moves[node] | {"host": CLUSTER}

    def _host_warnings(self, former_names: set[str]) -> Iterator[WarningView]:
        if self._host != self._settings.host:
            yield WarningView(
                code="host-renamed",
                message=f"this host takes the name '{self._host}', because the topologies of the backup "
                "list that host. The daemon is restarted",
            )
        for row in sorted(self.adopted_rows[TOPOLOGY].values(), key=lambda row: str(row["name"])):
            missing = sorted(hosts_of(row) - self._site_hosts - former_names)
            if missing:
                yield WarningView(
                    code="hosts-missing",
                    message=f"topology '{row['name']}' needs hosts that are not part of this site yet: "
                    f"{', '.join(missing)}. Their networks come back when they join the cluster "
                    "under these names",
                )
        for move in self._moves:
            yield WarningView(
                code="node-migrated",
                message=f"node '{move['node']}' of topology '{move['topology']}' had migrated to host "
                f"{move['to']}, and has its network only on that host",
            )

    def _address_warnings(self) -> Iterator[WarningView]:
        for now, former in self._addresses.renumbered:
            yield WarningView(
                code="vm-renumbered",
                message=f"{now.description} gets its former address {' '.join(former.addresses)} instead "
                f"of {' '.join(now.addresses)}",
                remedy="Restart the VM, or renew its DHCP lease",
            )
        for nic, holder in self._addresses.lost:
            yield WarningView(
                code="address-taken",
                message=f"{nic.description} does not get its address {' '.join(nic.addresses)} back, "
                f"because {holder.description} has it now",
                remedy="If that NIC still needs the address, assign it after the restore with "
                "'vswitchctl vm address'",
            )
        yield from self._name_warnings()

    def _name_warnings(self) -> Iterator[WarningView]:
        """Warn about each name that several VMs of a network had, if one of these VMs is absent now."""
        absent = {nic.key for nic in self._addresses.reserved}
        vms = {(nic.topology, nic.network, nic.vm, nic.uuid): nic.key for nic in self._nics.joined}
        counts = Counter((topology, network, name) for topology, network, name, _ in vms)
        ambiguous = set[tuple[str, str, str]]()
        for (topology, network, name, _), key in vms.items():
            if counts[topology, network, name] > 1 and key in absent:
                ambiguous.add((topology, network, name))
        for topology, network, name in sorted(ambiguous):
            yield WarningView(
                code="vm-name-ambiguous",
                message=f"several VMs in network {topology}/{network} had the name '{name}'. In ACLs and "
                "NAT rules, the name will mean the VM that comes back first",
            )

    def _topology_warnings(self) -> Iterator[WarningView]:
        removed = sorted(_names(self._current, TOPOLOGY) - self._topologies)
        if removed:
            yield WarningView(
                code="topologies-destroyed",
                message="the restore destroys the topologies that the backup does not have: "
                f"{', '.join(removed)}",
            )
        for row in self.adopted_rows[tables.CONFIRMATION].values():
            yield WarningView(
                code="unconfirmed",
                message=f"generation {row['generation']} of topology '{row['topology']}' was not "
                "confirmed at the time of the backup, so it is rolled back after its deadline. The effect "
                "of that rollback on traffic is unknown",
                remedy="To keep it, apply it again",
            )
        unreadable = sorted(self._unreadable_files())
        if unreadable:
            yield WarningView(
                code="file-text-lost",
                message="the comments and the layout of these topology files are lost: "
                f"{', '.join(unreadable)}. This host lacks the key of the stored text, but the "
                "topologies themselves are complete",
            )

    def _unreadable_files(self) -> Iterator[str]:
        keys = TextKeys(self._settings.pki_dir, self._settings.state_dir)
        for history in self.adopted_rows[tables.HISTORY].values():
            for _, uuid in elements(history["generations"]):
                row = self.adopted_rows[tables.GENERATION][uuid]
                if row["number"] == history["latest"] and row["text"] and keys.decrypt(row["text"]) is None:
                    yield history["topology"]
