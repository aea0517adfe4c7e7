"""Change the intent database while the daemon is stopped, so that it sees only the final state."""

import json
from collections.abc import Iterator
from contextlib import closing, contextmanager

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.database.clients import Client
from tests.support.waiting import PATIENCE
from vswitchctl.topology.load import load_text


@contextmanager
def daemon_stopped(stack: Stack) -> Iterator[None]:
    """Kill the daemon for the duration of the block. The switch and the database keep running."""
    stack.kill_daemon()
    try:
        yield
    finally:
        stack.cli("up")


def store(stack: Stack, text: str) -> None:
    """Store a topology, as the daemon of another host does."""
    with closing(Client(f"unix:{stack.run_dir}/intent.sock", timeout=PATIENCE)) as database:
        database.write(load_text(text).require(), {})


def renumber_zone(stack: Stack, table: str, old: int, new: int) -> None:
    """Replace the stored conntrack zone of one row, without asking the allocator."""
    update = {"op": "update", "table": table, "where": [["zone", "==", old]], "row": {"zone": new}}
    reply = run(
        "ovsdb-client", "transact", f"unix:{stack.run_dir}/intent.sock", json.dumps(["vswitchctl", update])
    )
    assert json.loads(reply) == [{"count": 1}]
