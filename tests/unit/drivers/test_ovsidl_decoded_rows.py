"""The cache of decoded rows relies on the indexes of `ovs`, so it is compared with a fresh decoding."""

import time
from collections.abc import Iterator
from typing import Any

import pytest
from ovs.db import idl
from ovs.poller import Poller

from tests.support.database.intent_server import IntentServer, intent_server
from vswitchctl.drivers.ovsdb.client import ReplicaIdl
from vswitchctl.drivers.ovsidl import Identity, read_decoded
from vswitchctl.intent.schema_file import schema_path
from vswitchctl.runtime.time_scale import scaled

TABLE = "Host"


@pytest.fixture
def server() -> Iterator[IntentServer]:
    with intent_server() as running:
        yield running


@pytest.fixture
def replica(server: IntentServer) -> Iterator[ReplicaIdl]:
    """A replica without a thread, which talks to the server only while the test runs it."""
    client = ReplicaIdl(server.remote, idl.SchemaHelper(str(schema_path())), Identity(None))
    yield client
    client.close()


def decode(row: Any) -> str:
    return str(row.name)


def combine(names: list[str]) -> list[str]:
    return sorted(names)


def insert(name: str) -> dict[str, Any]:
    return {"op": "insert", "table": TABLE, "row": {"name": name}}


def rename(old: str, new: str) -> dict[str, Any]:
    return {"op": "update", "table": TABLE, "where": [["name", "==", old]], "row": {"name": new}}


def delete(name: str) -> dict[str, Any]:
    return {"op": "delete", "table": TABLE, "where": [["name", "==", name]]}


def decode_afresh(replica: ReplicaIdl) -> list[str]:
    return combine([decode(row) for row in replica.tables[TABLE].rows.values()])


def assert_cache_follows(replica: ReplicaIdl, expected: list[str]) -> None:
    """Run the replica until it has the expected rows, and check that the cache has them too."""
    deadline = time.monotonic() + scaled(10)
    replica.run()
    while not replica.in_step or decode_afresh(replica) != expected:
        assert time.monotonic() < deadline, f"the replica has {decode_afresh(replica)}"
        poller = Poller()
        replica.wait(poller)
        poller.timer_wait(100)
        poller.block()
        replica.run()

    cached = read_decoded(replica.tables[TABLE], decode, combine)
    assert cached == decode_afresh(replica)
    assert read_decoded(replica.tables[TABLE], decode, combine) is cached


def test_cached_rows_equal_a_fresh_decoding(server: IntentServer, replica: ReplicaIdl) -> None:
    server.transact(insert("a"), insert("b"), insert("c"))
    assert_cache_follows(replica, ["a", "b", "c"])

    server.transact(insert("d"))
    assert_cache_follows(replica, ["a", "b", "c", "d"])

    server.transact(rename("a", "e"))
    assert_cache_follows(replica, ["b", "c", "d", "e"])

    server.transact(delete("b"))
    assert_cache_follows(replica, ["c", "d", "e"])

    # The replica misses these changes, and discards all its rows when it has reconnected.
    server.kill()
    server.start()
    server.transact(delete("c"), rename("d", "f"), insert("g"))
    assert_cache_follows(replica, ["e", "f", "g"])
