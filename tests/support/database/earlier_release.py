"""Make the topologies in a database look as if an earlier release had stored them."""

from typing import Any

from vswitchctl.drivers.processes.database_copy import DATABASE, transact
from vswitchctl.intent.topologies.history import decode_patch, encode_patch


def forget_upgrade_keys(remote: str) -> None:
    """Remove the records in each topology's row and in its history, which 0.13.0 does not keep."""
    _replace_records(remote, {"upgrade_keys_generation": 0}, {})


def forget_declined_keys(remote: str) -> None:
    """Empty the records, as they are in the topologies that 0.14.0 has created."""
    _replace_records(remote, {"upgrade_keys": ""}, {"upgrade_keys": []})


def _replace_records(remote: str, columns: dict[str, Any], in_patches: dict[str, Any]) -> None:
    operations: list[dict[str, Any]] = [{"op": "update", "table": "Topology", "where": [], "row": columns}]
    select = {"op": "select", "table": "Generation", "where": [], "columns": ["_uuid", "back"]}
    for row in transact(remote, DATABASE, [select])[0]["rows"]:
        patch = decode_patch(row["back"])
        patch.pop("upgrade_keys", None)
        patch |= in_patches
        where = [["_uuid", "==", row["_uuid"]]]
        operations.append(
            {"op": "update", "table": "Generation", "where": where, "row": {"back": encode_patch(patch)}}
        )
    transact(remote, DATABASE, operations)
