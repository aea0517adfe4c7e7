"""Make the topologies in a database look as if release 0.13.0 had stored them."""

from typing import Any

from vswitchctl.drivers.processes.database_copy import DATABASE, transact
from vswitchctl.intent.topologies.history import decode_patch, encode_patch


def forget_upgrade_keys(remote: str) -> None:
    """Remove the records that this release keeps in each topology's row and in its history."""
    operations: list[dict[str, Any]] = [
        {"op": "update", "table": "Topology", "where": [], "row": {"upgrade_keys_generation": 0}}
    ]
    select = {"op": "select", "table": "Generation", "where": [], "columns": ["_uuid", "back"]}
    for row in transact(remote, DATABASE, [select])[0]["rows"]:
        patch = decode_patch(row["back"])
        patch.pop("upgrade_keys", None)
        where = [["_uuid", "==", row["_uuid"]]]
        operations.append(
            {"op": "update", "table": "Generation", "where": where, "row": {"back": encode_patch(patch)}}
        )
    transact(remote, DATABASE, operations)
