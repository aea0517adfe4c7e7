"""Configure the timeouts of conntrack zones in Open vSwitch's database.

This module needs the tables Datapath, CT_Zone and CT_Timeout_Policy (ovs-vswitchd.conf.db(5)), which some
remote switches lack. It opens a separate connection, so that a missing table cannot break the daemon's main
connection.

Since release 3.3, ovs-vswitchd applies the policy of a zone only when it changes, and not when it first reads
the zone's row (ct_zones_reconfigure in vswitchd/bridge.c). A row is therefore created without the policy, and
loses it for a moment after each restart.
"""

import threading
from collections.abc import Callable, Iterator, Mapping, Set
from contextlib import closing
from pathlib import Path
from typing import Any, Final, NamedTuple
from uuid import UUID

from ovsdbapp.backend.ovs_idl.idlutils import RowNotFound

from vswitchctl.drivers.ovsdb.commands import IncrementNextCfgCommand, ReconfigureCommand, root_row
from vswitchctl.drivers.ovsdb.port_qos import optional_value
from vswitchctl.drivers.ovsdb.replica_schema import TIMEOUTS_SCHEMA
from vswitchctl.drivers.ovsdb.switch_database import SwitchDatabase, TransactionRefused
from vswitchctl.drivers.ovsdb.transaction import Command, DatabaseApi
from vswitchctl.drivers.ovsidl import Identity, read_columns
from vswitchctl.errors import ApplyError
from vswitchctl.model.document.releases import parse_version
from vswitchctl.model.state.conntrack import HALF_CLOSED_TIMEOUT, UDP_TIMEOUT, TimeoutResult
from vswitchctl.runtime.time_scale import scaled

MARK: Final = "vswitchctl-timeouts"
"""This key in external_ids identifies the rows that vswitchctl created for conntrack timeouts.

All topologies on a host share these rows.
"""

LIMIT_MARK: Final = "vswitchctl-limit"
"""This key marks a zone whose row has a limit from `zone_limits.py`. A row can have both marks."""

INSTANCE_KEY: Final = "vswitchctl-instance"
"""This key of the policy names the run of ovs-vswitchd that has applied it."""

WRITE_TIMEOUT: Final = scaled(10.0)

_TIMEOUTS: Final = {
    "udp_first": UDP_TIMEOUT,
    "udp_single": UDP_TIMEOUT,
    "udp_multiple": UDP_TIMEOUT,
    "tcp_close_wait": HALF_CLOSED_TIMEOUT,
}


class _ZoneRow(NamedTuple):
    marks: Mapping[str, str]
    policy: UUID | None


class _ZoneRows:
    """Remembers the rows of CT_Zone until they change. The caller must hold the database's lock."""

    def __init__(self) -> None:
        self._rows: dict[int, _ZoneRow] = {}  # An integer is a ten times faster key than its UUID.

    def read(self, api: DatabaseApi, uuid: UUID) -> _ZoneRow:
        if uuid.int not in self._rows:
            columns = read_columns(api.tables["CT_Zone"].rows[uuid], ("external_ids", "timeout_policy"))
            self._rows[uuid.int] = _ZoneRow(
                columns["external_ids"], optional_value(columns["timeout_policy"])
            )
        return self._rows[uuid.int]

    def forget(self, uuid: UUID) -> None:
        self._rows.pop(uuid.int, None)


class ZoneTimeouts:
    """Sets the timeouts of the conntrack zones that NAT uses. The class is thread-safe.

    While NAT uses any zone, the database connection stays open, so that the zones are not downloaded again on
    every call.
    """

    def __init__(self, remote: str | Callable[[], str], pki_dir: Path | None = None) -> None:
        self._remote = remote
        self._pki_dir = pki_dir
        self._database: SwitchDatabase | None = None
        self._known = _ZoneRows()
        self._lock = threading.RLock()
        self._inputs: tuple[object, ...] = ()
        self._result = TimeoutResult(complete=False)

    def assign(self, zones: Mapping[str, Set[int]], next_cfg: int = 0, instance: str = "") -> TimeoutResult:
        """Set the NAT timeouts on the given conntrack zones, and remove them from all other zones.

        `zones` maps a datapath type to zone IDs. To see recently added bridges, the method first waits for
        its copy of the database to reach the sequence number `next_cfg`. `instance` must change when
        ovs-vswitchd restarts. Raises Unreachable and ApplyError.
        """
        with self._lock:
            if self._database is None:
                identity = Identity(self._pki_dir)
                self._known = _ZoneRows()
                self._database = SwitchDatabase(
                    self._remote,
                    on_change=None,
                    on_row=self._known.forget,
                    timeout=WRITE_TIMEOUT,
                    identity=identity,
                    schema=TIMEOUTS_SCHEMA,
                )
            try:
                self._database.require_contact()
                # The rows need no second look while the database has not changed.
                inputs = (zones, next_cfg, instance, self._database, self._database.seqno)
                if inputs != self._inputs or not self._result.complete:
                    self._result = _assign(self._database, self._known, zones, next_cfg, instance)
                    self._inputs = inputs
                return self._result
            finally:
                if not zones:
                    self.close()

    def close(self) -> None:
        """Close the database connection, if it is open."""
        with self._lock:
            if self._database is not None:
                self._database.close()
                self._database = None


def set_zone_timeouts(
    remote: str, zones: Mapping[str, Set[int]], pki_dir: Path | None = None
) -> TimeoutResult:
    """Connect to the database, assign the timeout policy to the given zones, and disconnect."""
    with closing(ZoneTimeouts(remote, pki_dir)) as timeouts:
        return timeouts.assign(zones)


def _assign(
    database: SwitchDatabase, known: _ZoneRows, zones: Mapping[str, Set[int]], next_cfg: int, instance: str
) -> TimeoutResult:
    api = DatabaseApi(database)

    def is_current() -> bool:
        root = root_row(api.tables)
        return not root or root.next_cfg >= next_cfg

    def is_applied() -> bool:
        root = root_row(api.tables)
        return not root or root.cur_cfg >= root.next_cfg

    with database.updated:
        if not database.updated.wait_for(is_current, WRITE_TIMEOUT):
            raise database.unreachable()
    result = _write(database, api, known, zones, instance)
    with database.updated:
        if result.complete or not _ignores_new_rows(root_row(api.tables)):
            return result
        database.updated.wait_for(is_applied, WRITE_TIMEOUT)
    return _write(database, api, known, zones, instance)


def _ignores_new_rows(root: Any) -> bool:
    """Only the start scripts record the release. Without it, take the steps that work with every release."""
    version = optional_value(root.ovs_version) if root else None
    return not version or parse_version(version) >= parse_version("3.3")


def _write(
    database: SwitchDatabase, api: DatabaseApi, known: _ZoneRows, zones: Mapping[str, Set[int]], instance: str
) -> TimeoutResult:
    with database.lock:
        transactions, result = _plan_transactions(api, known, zones, instance)
    try:
        for commands in filter(None, transactions):
            database.commit(commands)
    except TransactionRefused as refusal:
        reason = refusal.details or refusal.error
        raise ApplyError(f"the database at {database.remote} refused a change: {reason}") from refusal
    except RowNotFound:  # Another program has just deleted a row, so the caller has to try again.
        return TimeoutResult(complete=False, foreign_zones=result.foreign_zones)
    return result


def _plan_transactions(
    api: DatabaseApi, known: _ZoneRows, zones: Mapping[str, Set[int]], instance: str
) -> tuple[list[list[Command]], TimeoutResult]:
    """Build one OVSDB transaction per datapath to set the timeouts of its conntrack zones.

    Zones of other programs are skipped. The returned `TimeoutResult` lists those zones, and says whether a
    retry is needed.
    """
    transactions = []
    complete = True
    foreign_zones = frozenset[int]()
    root = root_row(api.tables)
    datapath_types = (zones.keys() | root.datapaths.keys()) if root else ()
    for datapath_type in datapath_types:
        datapath = _Datapath(api, known, datapath_type, instance)
        requested = frozenset(zones.get(datapath_type, ()) if datapath.bridges else ())
        foreign_zones |= requested & datapath.foreign_zones
        wanted = requested - datapath.foreign_zones
        if not wanted or datapath.has_lost_policy():
            transactions.append(list(datapath.clear()))
            if wanted:  # The next call creates the lost policy again.
                complete = False
        elif _ignores_new_rows(root) and datapath.needs_empty_rows(wanted):
            transactions.append(list(datapath.make_empty_rows(wanted)))
            complete = False
        elif datapath.can_extend_to(wanted) or root.cur_cfg >= root.next_cfg:
            transactions.append(list(datapath.assign(wanted)))
        else:  # A new policy has to wait until ovs-vswitchd has applied the earlier changes.
            complete = False
    return transactions, TimeoutResult(complete, foreign_zones)


class _AddZonesCommand(Command):
    """Adds conntrack zones to a datapath. Unlike `db_add`, the command does not send the existing zones.

    The OVSDB operation `mutate` does not overwrite a zone that another program has added in the meantime (RFC
    7047 section 5.1).
    """

    def __init__(self, api: DatabaseApi, datapath: UUID, policy: UUID | None, zones: Set[int]) -> None:
        super().__init__(api)
        self._datapath = datapath
        self._policy = policy
        self._zones = zones

    def run_idl(self, txn: Any) -> None:
        policy = ["uuid", str(self._policy)] if self._policy else ["set", []]
        row = {"timeout_policy": policy, "external_ids": ["map", [[MARK, "nat"]]]}
        for zone in self._zones:
            txn.add_op({"op": "insert", "table": "CT_Zone", "uuid-name": f"zone{zone}", "row": row})
        entries = [[zone, ["named-uuid", f"zone{zone}"]] for zone in self._zones]
        txn.add_op(
            {
                "op": "mutate",
                "table": "Datapath",
                "where": [["_uuid", "==", ["uuid", str(self._datapath)]]],
                "mutations": [["ct_zones", "insert", ["map", entries]]],
            }
        )


class _Datapath:
    """Builds the ovsdbapp commands that change the conntrack zones of one datapath type."""

    def __init__(self, api: DatabaseApi, known: _ZoneRows, datapath_type: str, instance: str) -> None:
        self._api = api
        self._instance = instance
        self._datapath_type = datapath_type
        self._root = root_row(api.tables)
        self._row = self._root.datapaths.get(datapath_type)
        bridges = api.tables["Bridge"].rows.values()
        self.bridges = {
            str(bridge.uuid) for bridge in bridges if (bridge.datapath_type or "system") == datapath_type
        }
        # Read the references as UUIDs, because looking up the policy's row for each zone would be slow.
        references = read_columns(self._row, ["ct_zones"])["ct_zones"] if self._row else {}
        zones = {zone: known.read(api, uuid) for zone, uuid in references.items()}
        self.own_zones = {zone for zone, row in zones.items() if MARK in row.marks}
        self._limited = {zone for zone, row in zones.items() if LIMIT_MARK in row.marks}
        self.foreign_zones = zones.keys() - self.own_zones - self._limited
        self._zone_rows = {zone: references[zone] for zone in zones.keys() - self.foreign_zones}
        self._with_policy = {zone for zone in self.own_zones if zones[zone].policy}
        # The own zones share one policy. If they disagree, the policy counts as missing.
        policies = {zones[zone].policy for zone in self._with_policy}
        self._stored_policy = (
            api.tables["CT_Timeout_Policy"].rows.get(policies.pop()) if len(policies) == 1 else None
        )

    def has_lost_policy(self) -> bool:
        """Return whether ovs-vswitchd has forgotten the conntrack timeout policy of this datapath.

        This happens when the datapath's last bridge is deleted (ct_zones_reconfigure in vswitchd/bridge.c).
        The database does not show the loss. vswitchctl therefore saves a list of bridges with the policy, and
        checks whether all of them are gone.
        """
        saved_bridges = self._stored_policy.external_ids.get(MARK, "") if self._stored_policy else ""
        return bool(self._with_policy) and self.bridges.isdisjoint(saved_bridges.split())

    def clear(self) -> Iterator[Command]:
        """Yield the commands that delete vswitchctl's conntrack timeout settings from this datapath."""
        if (
            self._row
            and MARK in self._row.external_ids
            and not self.foreign_zones
            and self._limited <= self.own_zones
        ):
            yield self._api.db_remove("Open_vSwitch", self._root.uuid, "datapaths", self._datapath_type)
        elif self._row and self.own_zones:
            yield self._api.db_remove("Datapath", self._row.uuid, "ct_zones", *self.own_zones)
        if self.own_zones:
            yield IncrementNextCfgCommand(self._api)

    def _has_restarted(self) -> bool:
        policy = self._stored_policy
        return policy is not None and policy.external_ids.get(INSTANCE_KEY) != self._instance

    def needs_empty_rows(self, zones: Set[int]) -> bool:
        return self._has_restarted() or not self._zone_rows.keys() >= zones

    def make_empty_rows(self, zones: Set[int]) -> Iterator[Command]:
        """Yield the commands that leave a row without a policy for each zone whose policy is not in force."""
        for zone in self._with_policy if self._has_restarted() else ():
            yield self._api.db_clear("CT_Zone", self._zone_rows[zone], "timeout_policy")
        yield from self._add_rows(zones, policy=None)
        yield ReconfigureCommand(self._api)

    def can_extend_to(self, zones: Set[int]) -> bool:
        """Check whether the policy exists, and no row needs it that ovs-vswitchd may not have read yet."""
        return bool(self._with_policy) and self._with_policy >= self._zone_rows.keys() & zones

    def assign(self, zones: Set[int]) -> Iterator[Command]:
        """Yield the commands that set the NAT timeouts on `zones` and remove them from other zones."""
        api = self._api
        policy = self._stored_policy  # This is a stored row, or else the command that creates the row.
        notes = {MARK: " ".join(sorted(self.bridges)), INSTANCE_KEY: self._instance}
        columns = {"timeouts": _TIMEOUTS, "external_ids": notes}
        if policy is None:
            policy = api.db_create("CT_Timeout_Policy", **columns)
            yield policy
        elif any(getattr(policy, column) != value for column, value in columns.items()):
            # Clear the columns first, because `db_set` merges the new keys into the existing map.
            yield from (api.db_clear("CT_Timeout_Policy", policy.uuid, column) for column in columns)
            yield api.db_set("CT_Timeout_Policy", policy.uuid, **columns)
        for zone in (self._zone_rows.keys() & zones) - self._with_policy:
            yield api.db_set(
                "CT_Zone", self._zone_rows[zone], timeout_policy=policy, external_ids={MARK: "nat"}
            )
        yield from self._add_rows(zones, policy)
        unwanted_zones = self.own_zones - zones
        if unwanted_zones:
            yield api.db_remove("Datapath", self._row.uuid, "ct_zones", *unwanted_zones)

    def _add_rows(self, zones: Set[int], policy: Any) -> Iterator[Command]:
        """Yield the commands that add the missing rows, with a policy that may be None or be new."""
        api = self._api
        mark = {MARK: "nat"}
        missing_zones = zones - self._zone_rows.keys()
        if not missing_zones:
            return
        if self._row is not None and (policy is None or policy is self._stored_policy):
            yield _AddZonesCommand(api, self._row.uuid, policy and policy.uuid, missing_zones)
            return
        if self._row is None:
            datapath = api.db_create("Datapath", external_ids=mark)
            yield datapath
            yield api.db_add("Open_vSwitch", self._root.uuid, "datapaths", {self._datapath_type: datapath})
        else:
            datapath = self._row.uuid
        columns = {} if policy is None else {"timeout_policy": policy}
        new_zones = {zone: api.db_create("CT_Zone", external_ids=mark, **columns) for zone in missing_zones}
        yield from new_zones.values()
        yield api.db_add("Datapath", datapath, "ct_zones", new_zones)
