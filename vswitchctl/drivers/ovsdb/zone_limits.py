"""Store the connection limits of conntrack zones in Open vSwitch's database.

Since release 3.3, one limit in the database makes ovs-vswitchd refuse the commands that set the limits of any
zone (ct_zones_reconfigure in vswitchd/bridge.c). The methods raise Unreachable and ApplyError.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from vswitchctl.drivers.ovsdb.select import Row, as_list, select, transact
from vswitchctl.drivers.ovsdb.zone_timeouts import LIMIT_MARK, MARK
from vswitchctl.errors import ApplyError

Operation = dict[str, Any]

_MARKED = ["map", [[LIMIT_MARK, "tenants"]]]
_INCREMENT = {"op": "mutate", "table": "Open_vSwitch", "where": [], "mutations": [["next_cfg", "+=", 1]]}


class _Datapath(NamedTuple):
    """A row of the table Datapath, with the rows of its zones. An unset limit is an empty list."""

    uuid: str
    default_limit: list[int]
    zones: Mapping[int, Row]

    def has_limits(self) -> bool:
        return bool(self.default_limit) or any(map(_limit_of, self.zones.values()))

    def marked_zones(self) -> set[int]:
        return {zone for zone, row in self.zones.items() if LIMIT_MARK in row["external_ids"]}

    def foreign_zones(self) -> set[int]:
        """Return the zones whose row or whose limit belongs to another program."""
        foreign = {
            zone for zone, row in self.zones.items() if MARK not in row["external_ids"] or _limit_of(row)
        }
        return foreign - self.marked_zones()

    def set_limit(self, zone: int, limit: int, present: int | None) -> Iterator[Operation]:
        """Yield the operations that store a limit. `present` is the limit that the datapath enforces."""
        row = self.zones.get(zone)
        if row is None:
            name = f"zone{zone}"
            columns = {"limit": limit, "external_ids": _MARKED}
            yield {"op": "insert", "table": "CT_Zone", "uuid-name": name, "row": columns}
            yield _mutate(
                "Datapath", self.uuid, "ct_zones", "insert", ["map", [[zone, ["named-uuid", name]]]]
            )
            return
        if _limit_of(row) == [limit]:
            if present == limit:
                return
            limit += 1  # A datapath that was created again gets only the limits that change afterwards.
        yield _update_limit(row, limit)
        yield _mutate("CT_Zone", row["_uuid"], "external_ids", "insert", _MARKED)

    def remove_limit(self, zone: int) -> Iterator[Operation]:
        row = self.zones[zone]
        if MARK in row["external_ids"]:  # The row also has the timeouts of NAT.
            yield _update_limit(row, ["set", []])
            yield _mutate("CT_Zone", row["_uuid"], "external_ids", "delete", _MARKED)
        else:
            yield _mutate("Datapath", self.uuid, "ct_zones", "delete", ["set", [zone]])


class StoredLimits:
    """The limits of vswitchctl in the database at `remote`. The class is not thread-safe."""

    def __init__(self, remote: Callable[[], str]) -> None:
        self._remote = remote
        self._may_exist = True

    def replace(self, kind: str, old: Mapping[int, int], new: Mapping[int, int]) -> bool:
        """Change the limits of a datapath type. Do nothing and return False if the database has no limit."""
        datapath = self._read().get(kind)
        if datapath is None or not datapath.has_limits():
            return False
        self._may_exist = True
        marked = datapath.marked_zones()
        foreign = datapath.foreign_zones()
        wanted = dict(new)
        for zone in old.keys() - new.keys() - marked:
            if [old[zone]] != datapath.default_limit:
                # A command has set this limit earlier. Once it is stored, the next call can remove it.
                wanted[zone] = old[zone]
        operations: list[Operation] = []
        for zone in wanted.keys() - foreign:
            operations += datapath.set_limit(zone, wanted[zone], old.get(zone))
        for zone in marked - wanted.keys():
            operations += datapath.remove_limit(zone)
        if operations:  # The timeouts of a new row wait until ovs-vswitchd has applied this number.
            operations.append(_INCREMENT)
        transact(self._remote(), "Open_vSwitch", operations)
        if new.keys() & foreign:
            raise ApplyError(f"another program has configured conntrack zone {min(new.keys() & foreign)}")
        return True

    def clear(self) -> None:
        """Remove the limits of vswitchctl from all datapaths."""
        if not self._may_exist:
            return
        operations: list[Operation] = []
        for datapath in self._read().values():
            for zone in datapath.marked_zones():
                operations += datapath.remove_limit(zone)
        transact(self._remote(), "Open_vSwitch", operations)
        self._may_exist = False

    def _read(self) -> dict[str, _Datapath]:
        # Whole rows are read, because older releases would refuse a query for the columns of the limits.
        columns = {"Open_vSwitch": ["datapaths"], "Datapath": None, "CT_Zone": None}
        tables = select(self._remote(), "Open_vSwitch", columns)
        rows = {row["_uuid"]: row for row in (*tables["Datapath"], *tables["CT_Zone"])}
        datapaths = {}
        for root in tables["Open_vSwitch"]:
            for kind, uuid in root["datapaths"].items():
                zones = {zone: rows[reference] for zone, reference in rows[uuid]["ct_zones"].items()}
                datapaths[kind] = _Datapath(uuid, as_list(rows[uuid].get("ct_zone_default_limit", [])), zones)
        return datapaths


def _limit_of(row: Row) -> list[int]:
    return as_list(row.get("limit", []))


def _where(uuid: str) -> list[object]:
    return [["_uuid", "==", ["uuid", uuid]]]


def _update_limit(row: Row, limit: object) -> Operation:
    return {"op": "update", "table": "CT_Zone", "where": _where(row["_uuid"]), "row": {"limit": limit}}


def _mutate(table: str, uuid: str, *mutation: object) -> Operation:
    return {"op": "mutate", "table": table, "where": _where(uuid), "mutations": [list(mutation)]}
