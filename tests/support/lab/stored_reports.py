"""Read the reports and the number of commits from the database server of a lab host, without its daemon."""

import json
from typing import Any

from tests.support.commands import run
from tests.support.lab.labs import Lab


def _select(lab: Lab, member: str, database: str, table: str, **values: str) -> list[dict[str, Any]]:
    socket = lab.machine(member).path("/run/vswitchctl/intent.sock")
    where = [[column, "==", value] for column, value in values.items()]
    query = json.dumps([database, {"op": "select", "table": table, "where": where}])
    (result,) = json.loads(run("ovsdb-client", "--no-leader-only", "query", f"unix:{socket}", query))
    return result["rows"]


def count_commits(lab: Lab, member: str) -> int:
    """Return the index of the last entry that a member has applied from the Raft log."""
    (database,) = _select(lab, member, "_Server", "Database", name="vswitchctl")
    return database["index"]


def stored_reports(lab: Lab, member: str, topology: str) -> dict[str, tuple[int, str]]:
    """Return the generation and the status of each host's report."""
    rows = _select(lab, member, "vswitchctl", "Applied", topology=topology)
    return {row["host"]: (row["generation"], row["status"]) for row in rows}
