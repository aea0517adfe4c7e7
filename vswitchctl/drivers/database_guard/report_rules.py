"""Decide whether a host that is not a member may run a transaction on the intent database.

The rules look at the text of a transaction. The access control of ovsdb-server cannot do this job, because a
relay checks the rows that match in its own copy, and the member then applies the transaction to other rows.
"""

import json
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from vswitchctl.drivers.database_guard.access import HOST_MAY_WRITE
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.host_quota import MAX_PUBLISHED_ADDRESSES, find_exceeded_quota

Operation = dict[str, Any]
Row = dict[str, Any]
Select = Callable[[str, list[list[str]], Sequence[str]], Awaitable[list[Row]]]
"""Reads rows from the database, given a table, the conditions and the columns."""

PERMISSION_ERROR: Final = "permission error"
"""The error with which ovsdb-server refuses an operation (RBAC in ovsdb-server(1))."""

QUOTA_ERROR: Final = "resources exhausted"
"""The error of RFC 7047 section 4.1.3 for a transaction that needs more than the server allows."""

READS: Final = frozenset({"select", "wait", "comment", "abort"})


class Quota(NamedTuple):
    rows: int
    row_bytes: int


QUOTAS: Final = {
    "Host": Quota(4, 1024),
    "Tunnel_Key": Quota(4, 1024),
    "Host_Address": Quota(2 * MAX_PUBLISHED_ADDRESSES, 1024),
    "Applied": Quota(2048, 32_768),
    "Failed_Tunnel": Quota(16_384, 1024),
    "Move": Quota(16_384, 1024),
    "Arrival": Quota(4096, 1024),
    "Member": Quota(32_768, 4096),
    "Migration": Quota(256, 65_536),
    "Departure": Quota(1024, 1024),
}
"""The limits for each host, by table. A NIC needs about seven rows of table Member, including its locks."""


class Refused(Exception):
    """Raised with the OVSDB error and its details if a transaction is not allowed."""


def is_read_only(operations: Iterable[object]) -> bool:
    return all(
        isinstance(operation, dict) and isinstance(operation.get("op"), str) and operation["op"] in READS
        for operation in operations
    )


def confine(host: str, operations: Iterable[object]) -> list[Operation]:
    """Return a transaction that can change only the rows of `host`, or raise Refused."""
    return [_confine(host, operation) for operation in operations]


def _confine(host: str, operation: object) -> Operation:
    if not isinstance(operation, dict):
        raise Refused(PERMISSION_ERROR, "an operation must be an object")
    kind = str(operation.get("op"))
    table = str(operation.get("table"))
    # A `wait` must not block, because the quota check would be outdated when the transaction continues.
    if kind in READS and (kind != "wait" or operation.get("timeout") == 0):
        return operation
    owner_column = HOST_MAY_WRITE.get(table)
    row = operation.get("row")
    where = operation.get("where")
    # Two kinds of writes are allowed. Any operation that is not returned below is refused at the end.
    if host and owner_column and kind == "insert" and isinstance(row, dict) and row.get(owner_column) == host:
        limit = QUOTAS[table].row_bytes
        if len(json.dumps(row)) > limit:
            raise Refused(QUOTA_ERROR, f"a row of table {table} may have at most {limit} bytes")
        # A string column also accepts ["set", [TEXT]], which the quota of addresses would overlook.
        if all(isinstance(value, str | int) for value in row.values()):
            return operation
    if host and owner_column and kind == "delete" and isinstance(where, list):
        owner_condition = [owner_column, "==", host]
        if owner_condition in where:
            return operation
        # A deletion by UUID is accepted, but is restricted to the rows of this host.
        if len(where) == 1 and isinstance(where[0], list) and where[0][:2] == ["_uuid", "=="]:
            return {**operation, "where": [*where, owner_condition]}
    raise Refused(PERMISSION_ERROR, f"host '{host}' may only insert and delete its own reports")


async def check_quotas(host: str, operations: Sequence[Operation], select: Select) -> None:
    """Raise Refused if a confined transaction would give a host too many rows or addresses."""
    inserted = defaultdict[str, list[Row]](list)
    for operation in operations:
        if operation["op"] == "insert":
            inserted[operation["table"]].append(operation["row"])
    for table, rows in inserted.items():
        columns = ("_uuid", "topology", "network", "ip", "domain") if table == "Member" else ("_uuid",)
        stored = await select(table, [[HOST_MAY_WRITE[table], "==", host]], columns)
        limit = QUOTAS[table].rows
        if len(stored) + len(rows) > limit:
            raise Refused(QUOTA_ERROR, f"host '{host}' may have at most {limit} rows in table {table}")
        if table == "Member":
            await _check_addresses(host, stored, rows, select)


async def _check_addresses(host: str, stored: Iterable[Row], inserted: Iterable[Row], select: Select) -> None:
    """Refuse new addresses beyond the quota. An address that is in use already is never refused."""
    held = _group_addresses(stored)
    for (topology, name), addresses in _group_addresses(inserted).items():
        stored_addresses = held[topology, name]
        scope = [["scope", "==", topology]]
        columns = "subnets", "range", "extra_keys"
        for network in await select("Network", [*scope, ["name", "==", name]], columns):
            subnets = _as_list(network["subnets"])
            ranges = _as_list(network["range"])
            new_addresses = addresses - stored_addresses
            if not find_exceeded_quota(subnets, ranges, held=stored_addresses, new=new_addresses):
                continue
            # Check again without the addresses that other hosts also use, or that the topology assigns.
            where = [["topology", "==", topology], ["network", "==", name], ["host", "!=", host]]
            rows_of_others = await select("Member", where, ("topology", "network", "ip"))
            exempt = _group_addresses(rows_of_others)[topology, name] | _assigned_addresses(network)
            reason = find_exceeded_quota(
                subnets, ranges, held=stored_addresses - exempt, new=new_addresses - exempt
            )
            # The quota applies only if the topology spans several hosts.
            if reason and len(await select("Topology_Host", scope, ("name",))) > 1:
                raise Refused(QUOTA_ERROR, reason)


def _assigned_addresses(network: Row) -> set[str]:
    """Return the addresses in a network's key `addresses`, which only members can write."""
    entries = json.loads(network["extra_keys"] or "{}").get("addresses", {})
    return {strip_prefix_length(text) for addresses in entries.values() for text in addresses}


def _group_addresses(rows: Iterable[Row]) -> defaultdict[tuple[str, str], set[str]]:
    groups = defaultdict[tuple[str, str], set[str]](set)
    for row in rows:
        for network, address in _addresses_of(row):
            groups[str(row.get("topology", "")), network].add(strip_prefix_length(address))
    return groups


def _addresses_of(row: Row) -> Iterator[tuple[str, str]]:
    """Yield (network, address) for a NIC or a lock, whose rows `intent/joined_nics/notes.py` describes."""
    network = str(row.get("network", ""))
    if network:
        yield from ((network, address) for address in str(row.get("ip", "")).split())
        return
    # A lock on an address has no network, and its `domain` is "TOPOLOGY address NETWORK ADDRESS".
    subject = str(row.get("domain", "")).removeprefix(f"{row.get('topology', '')} ")
    match subject.split(" "):
        case ["address", network, address]:
            yield network, address


def _as_list(value: Any) -> list[str]:
    """Decode the strings of a set, or the values of a map (RFC 7047 section 5.1)."""
    if not isinstance(value, list):
        return [value]
    content = value[1]
    if value[0] == "map":
        return [text for _, text in content]
    return list(content)
