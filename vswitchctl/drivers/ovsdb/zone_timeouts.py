"""Assigns a timeout policy to conntrack zones in Open vSwitch's database.

The tables Datapath, CT_Zone and CT_Timeout_Policy are described in ovs-vswitchd.conf.db(5). They are not in
the replica, because remote switches share the replica's schema and may lack these tables.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Set
from typing import Any, Final

from vswitchctl.drivers.ovsdb.select import Row, select, transact
from vswitchctl.model.state.conntrack import UDP_TIMEOUT, TimeoutResult

MARK: Final = "vswitchctl-timeouts"
"""This key in external_ids is the ownership mark. The rows serve all topologies of the host."""

_DATABASE: Final = "Open_vSwitch"
_TIMEOUTS: Final = dict.fromkeys(("udp_first", "udp_single", "udp_multiple"), UDP_TIMEOUT)
_COLUMNS: Final = {
    "Open_vSwitch": ("_uuid", "datapaths", "cur_cfg", "next_cfg"),
    "Bridge": ("_uuid", "datapath_type"),
    "Datapath": ("_uuid", "ct_zones", "external_ids"),
    "CT_Zone": ("_uuid", "timeout_policy", "external_ids"),
    "CT_Timeout_Policy": ("_uuid", "timeouts", "external_ids"),
}

_Operation = dict[str, Any]
_Tables = Mapping[str, Mapping[str, Row]]


def set_zone_timeouts(remote: str, zones: Mapping[str, Set[int]]) -> TimeoutResult:
    """Give the policy to exactly these zones of each datapath type. Raises Unreachable and ApplyError."""
    tables = {
        table: {row["_uuid"]: row for row in rows}
        for table, rows in select(remote, _DATABASE, _COLUMNS).items()
    }
    complete, foreign_zones = True, frozenset[int]()
    for root in tables["Open_vSwitch"].values():
        for kind in zones.keys() | root["datapaths"].keys():
            datapath = _Datapath(kind, tables, tables["Datapath"].get(root["datapaths"].get(kind)))
            requested = frozenset(zones.get(kind, ()) if datapath.bridges else ())
            foreign_zones |= requested & datapath.foreign_zones
            wanted = requested - datapath.foreign_zones
            if not wanted or datapath.has_lost_policy():
                transact(remote, _DATABASE, list(datapath.clear()))
                complete &= not wanted
            elif datapath.own_zones or root["cur_cfg"] >= root["next_cfg"]:
                transact(remote, _DATABASE, list(datapath.assign(wanted)))
            else:
                complete = False
    return TimeoutResult(complete, foreign_zones)


class _Datapath:
    """The rows of one datapath type, and the operations that change them (RFC 7047 section 5.2)."""

    def __init__(self, kind: str, tables: _Tables, row: Row | None) -> None:
        self._kind, self._row = kind, row
        self.bridges = {
            uuid for uuid, bridge in tables["Bridge"].items() if (bridge["datapath_type"] or "system") == kind
        }
        zones = {zone: tables["CT_Zone"][uuid] for zone, uuid in (row["ct_zones"] if row else {}).items()}
        self.own_zones = {zone for zone in zones if MARK in zones[zone]["external_ids"]}
        self.foreign_zones = zones.keys() - self.own_zones
        policies = {zones[zone]["timeout_policy"] or "" for zone in self.own_zones}
        self._policy = tables["CT_Timeout_Policy"].get(policies.pop()) if len(policies) == 1 else None

    def has_lost_policy(self) -> bool:
        """Check whether the zones must be deleted and added again before they have the policy.

        ovs-vswitchd forgets the policies with the last bridge of a datapath, and does not apply unchanged
        rows again (ct_zones_reconfigure in vswitchd/bridge.c). The policy's mark therefore lists the bridges.
        """
        mark = self._policy["external_ids"].get(MARK, "") if self._policy else ""
        return bool(self.own_zones) and self.bridges.isdisjoint(mark.split())

    def clear(self) -> Iterator[_Operation]:
        """Delete all rows that have the ownership mark."""
        if self._row and MARK in self._row["external_ids"] and not self.foreign_zones:
            yield _mutate("Open_vSwitch", [], "datapaths", "delete", ["set", [self._kind]])
        elif self._row and self.own_zones:
            yield _mutate("Datapath", _where(self._row), "ct_zones", "delete", ["set", list(self.own_zones)])
        if self.own_zones:
            yield _mutate("Open_vSwitch", [], "next_cfg", "+=", 1)

    def assign(self, zones: Set[int]) -> Iterator[_Operation]:
        """Give the policy to these zones, and take it from all other zones."""
        policy: dict[str, Mapping[str, Any]] = {
            "timeouts": _TIMEOUTS,
            "external_ids": {MARK: " ".join(sorted(self.bridges))},
        }
        columns = {column: _map(value) for column, value in policy.items()}
        if self._policy is None:
            yield _insert("CT_Timeout_Policy", "policy", **columns)
        elif any(self._policy[column] != value for column, value in policy.items()):
            yield {
                "op": "update",
                "table": "CT_Timeout_Policy",
                "where": _where(self._policy),
                "row": columns,
            }
        reference = ["uuid", self._policy["_uuid"]] if self._policy else ["named-uuid", "policy"]
        mark, new_zones = _map({MARK: "nat"}), zones - self.own_zones
        for zone in new_zones:
            yield _insert("CT_Zone", f"zone{zone}", timeout_policy=reference, external_ids=mark)
        added = _map({zone: ["named-uuid", f"zone{zone}"] for zone in new_zones})
        if self._row is None:
            yield _insert("Datapath", "datapath", ct_zones=added, external_ids=mark)
            entry = _map({self._kind: ["named-uuid", "datapath"]})
            yield _mutate("Open_vSwitch", [], "datapaths", "insert", entry)
        elif zones != self.own_zones:
            removed = ["set", list(self.own_zones - zones)]
            yield _mutate("Datapath", _where(self._row), "ct_zones", "delete", removed)
            yield _mutate("Datapath", _where(self._row), "ct_zones", "insert", added)


def _insert(table: str, name: str, **columns: Any) -> _Operation:
    return {"op": "insert", "table": table, "uuid-name": name, "row": columns}


def _mutate(table: str, where: list[Any], column: str, mutator: str, value: Any) -> _Operation:
    return {"op": "mutate", "table": table, "where": where, "mutations": [[column, mutator, value]]}


def _where(row: Row) -> list[Any]:
    return [["_uuid", "==", ["uuid", row["_uuid"]]]]


def _map(values: Mapping[Any, Any]) -> list[Any]:
    return ["map", [[key, value] for key, value in values.items()]]
