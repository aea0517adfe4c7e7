"""Assign a timeout policy to conntrack zones in Open vSwitch's database.

The policy is stored in the tables Datapath, CT_Zone and CT_Timeout_Policy (ovs-vswitchd.conf.db(5)). A remote
switch may lack these tables, so the daemon does not monitor them permanently. Each call reads the tables over
a temporary connection.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Set
from contextlib import closing
from pathlib import Path
from typing import Final

from ovsdbapp.backend.ovs_idl.idlutils import RowNotFound

from vswitchctl.drivers.ovsdb.commands import IncrementNextCfgCommand, root_row
from vswitchctl.drivers.ovsdb.port_qos import optional_value
from vswitchctl.drivers.ovsdb.replica_schema import TIMEOUTS_SCHEMA
from vswitchctl.drivers.ovsdb.switch_database import SwitchDatabase, TransactionRefused
from vswitchctl.drivers.ovsdb.transaction import Command, DatabaseApi
from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.errors import ApplyError
from vswitchctl.model.state.conntrack import UDP_TIMEOUT, TimeoutResult
from vswitchctl.time_scale import scaled

MARK: Final = "vswitchctl-timeouts"
"""This key in external_ids identifies the rows that vswitchctl created for conntrack timeouts.

All topologies on a host share these rows.
"""

WRITE_TIMEOUT: Final = scaled(10.0)

_TIMEOUTS: Final = dict.fromkeys(("udp_first", "udp_single", "udp_multiple"), UDP_TIMEOUT)


def set_zone_timeouts(
    remote: str, zones: Mapping[str, Set[int]], pki_dir: Path | None = None
) -> TimeoutResult:
    """Apply vswitchctl's UDP timeouts to the given conntrack zones, and remove them from unlisted zones.

    `zones` maps a datapath type, such as 'netdev', to zone IDs. Raises Unreachable and ApplyError.
    """
    database = SwitchDatabase(remote, None, lambda _: None, WRITE_TIMEOUT, Identity(pki_dir), TIMEOUTS_SCHEMA)
    with closing(database):
        database.require_contact()
        with database.lock:
            transactions, result = _plan_transactions(DatabaseApi(database), zones)
        try:
            for commands in filter(None, transactions):
                database.commit(commands)
        except TransactionRefused as refusal:
            reason = refusal.details or refusal.error
            raise ApplyError(f"the database at {remote} refused a change: {reason}") from refusal
        except RowNotFound:  # Another program has just deleted a row, so set the timeouts again later.
            return TimeoutResult(False, result.foreign_zones)
    return result


def _plan_transactions(
    api: DatabaseApi, zones: Mapping[str, Set[int]]
) -> tuple[list[list[Command]], TimeoutResult]:
    """Build one OVSDB transaction per datapath to set the timeouts of its conntrack zones.

    Return the transactions and a status. The status says whether a retry is needed. It also lists the zones
    that were skipped because another program manages them.
    """
    transactions = []
    complete, foreign_zones = True, frozenset[int]()
    root = root_row(api.tables)
    for kind in zones.keys() | root.datapaths.keys() if root else ():
        datapath = _Datapath(api, kind)
        requested = frozenset(zones.get(kind, ()) if datapath.bridges else ())
        foreign_zones |= requested & datapath.foreign_zones
        wanted = requested - datapath.foreign_zones
        if not wanted or datapath.has_lost_policy():
            transactions.append(list(datapath.clear()))
            complete &= not wanted
        elif datapath.own_zones or root.cur_cfg >= root.next_cfg:
            transactions.append(list(datapath.assign(wanted)))
        else:
            complete = False
    return transactions, TimeoutResult(complete, foreign_zones)


class _Datapath:
    """Builds the ovsdbapp commands that change the conntrack zones of one datapath type."""

    def __init__(self, api: DatabaseApi, kind: str) -> None:
        self._api, self._kind, self._root = api, kind, root_row(api.tables)
        self._row = self._root.datapaths.get(kind)
        bridges = api.tables["Bridge"].rows.values()
        self.bridges = {str(bridge.uuid) for bridge in bridges if (bridge.datapath_type or "system") == kind}
        zones = self._row.ct_zones if self._row else {}
        self.own_zones = {zone for zone in zones if MARK in zones[zone].external_ids}
        self.foreign_zones = zones.keys() - self.own_zones
        policies = {optional_value(zones[zone].timeout_policy) for zone in self.own_zones}
        self._policy = policies.pop() if len(policies) == 1 else None

    def has_lost_policy(self) -> bool:
        """Return whether ovs-vswitchd has lost the conntrack timeout policy of this datapath.

        ovs-vswitchd forgets the policy when the datapath's last bridge is deleted, and does not reload
        unchanged rows (ct_zones_reconfigure in vswitchd/bridge.c).

        vswitchctl therefore saves a list of the bridges with the policy. If all listed bridges are gone, the
        policy counts as lost.
        """
        mark = self._policy.external_ids.get(MARK, "") if self._policy else ""
        return bool(self.own_zones) and self.bridges.isdisjoint(mark.split())

    def clear(self) -> Iterator[Command]:
        """Yield the commands that delete vswitchctl's conntrack timeout settings from this datapath."""
        if self._row and MARK in self._row.external_ids and not self.foreign_zones:
            yield self._api.db_remove("Open_vSwitch", self._root.uuid, "datapaths", self._kind)
        elif self._row and self.own_zones:
            yield self._api.db_remove("Datapath", self._row.uuid, "ct_zones", *self.own_zones)
        if self.own_zones:
            yield IncrementNextCfgCommand(self._api)

    def assign(self, zones: Set[int]) -> Iterator[Command]:
        """Yield the commands that apply vswitchctl's timeout policy to exactly these conntrack zones."""
        api, policy, mark = self._api, self._policy, {MARK: "nat"}
        columns = {"timeouts": _TIMEOUTS, "external_ids": {MARK: " ".join(sorted(self.bridges))}}
        if policy is None:
            policy = api.db_create("CT_Timeout_Policy", **columns)
            yield policy
        elif any(getattr(policy, column) != value for column, value in columns.items()):
            # Clear the map columns before writing them, because `db_set` does not remove old keys.
            yield from (api.db_clear("CT_Timeout_Policy", policy.uuid, column) for column in columns)
            yield api.db_set("CT_Timeout_Policy", policy.uuid, **columns)
        if self._row is None:
            datapath = api.db_create("Datapath", external_ids=mark)
            yield datapath
            yield api.db_add("Open_vSwitch", self._root.uuid, "datapaths", {self._kind: datapath})
        else:
            datapath = self._row.uuid
        new_zones = {
            zone: api.db_create("CT_Zone", timeout_policy=policy, external_ids=mark)
            for zone in zones - self.own_zones
        }
        if new_zones:
            yield from new_zones.values()
            yield api.db_add("Datapath", datapath, "ct_zones", new_zones)
        if unwanted_zones := self.own_zones - zones:
            yield api.db_remove("Datapath", datapath, "ct_zones", *unwanted_zones)
