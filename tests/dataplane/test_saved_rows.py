"""A client restores its topologies from its disk while the database is down, and catches up later."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.database.clients import Open, acl, connect, lans, rich
from tests.support.database.intent_server import IntentServer
from tests.support.waiting import until
from vswitchctl.errors import ApplyError, Unreachable
from vswitchctl.intent.copies.saved_rows import RowFile

__all__ = ["connect"]


@pytest.fixture
def file(tmp_path: Path) -> RowFile:
    return RowFile(tmp_path / "saved")


def restored_intent(connect: Open, file: RowFile) -> dict[str, object]:
    client = connect(f"unix:{file.path}.missing", only_own=True)
    assert client.restore(file)
    return dict(client.read())


@pytest.mark.ci
def test_the_saved_topologies_follow_each_change(connect: Open, file: RowFile) -> None:
    writer, host, topology = connect(), connect(only_own=True), rich()
    changes = (
        lambda: writer.write(topology, {}),
        lambda: writer.write_policy(topology.name, acl("new", 22)),
        lambda: writer.write_policy(topology.name, acl("new", 80, 443)),
        lambda: writer.write(lans("other", "a", description="text"), {}),
        lambda: writer.write(lans("other", "a", "b"), {}),
        lambda: writer.delete(topology.name),
    )
    for change in changes:
        change()
        until(lambda: host.connected and host.read() == writer.read(), "the host has the change")
        host.save(file)
        assert restored_intent(connect, file) == dict(writer.read())
    assert file.path.stat().st_mode & 0o077 == 0


def test_the_database_replaces_the_restored_rows(server: IntentServer, connect: Open, file: RowFile) -> None:
    writer = connect()
    for name in ("changed", "deleted"):
        writer.write(lans(name, "a"), {})
    writer.save(file)
    writer.write(lans("changed", "b"), {})
    writer.delete("deleted")
    expected = dict(writer.read())
    server.kill()
    host = connect(only_own=True, timeout=0.2)
    assert host.restore(file) and set(host.read()) == {"changed", "deleted"}
    for needs_current_rows in (host.tokens, host.guests_on_their_way, host.kept_migrations):
        with pytest.raises(Unreachable):
            needs_current_rows()
    server.start()
    until(lambda: host.loaded, "the host has connected")
    assert not host.restore(file)
    assert dict(host.read()) == expected
    host.save(file)
    assert restored_intent(connect, file) == expected


def test_a_change_is_saved_only_after_its_confirmation(connect: Open, file: RowFile) -> None:
    writer = connect()
    confirmed = writer.write(lans("site", "a"), {})
    writer.save(file)
    pending = writer.write(lans("site", "b"), {}, confirm=600)
    writer.save(file)
    assert restored_intent(connect, file) == {"site": confirmed}
    writer.confirm("site")
    writer.save(file)
    assert restored_intent(connect, file) == {"site": pending}


def test_a_change_writes_only_its_own_rows(connect: Open, file: RowFile) -> None:
    writer, topology = connect(), rich()
    writer.write(topology, {})
    writer.save(file)
    with closing(sqlite3.connect(file.path)) as database, database:
        database.execute("DELETE FROM saved")
    writer.write_policy(topology.name, acl("new", 22))
    writer.save(file)
    assert sorted(table for table, _, _ in file.read()) == ["ACL", "ACL_Rule"]


def test_a_change_does_not_write_the_list_of_claims(connect: Open, file: RowFile) -> None:
    writer = connect()
    saved_claims = []
    for bridge in ("first", "second"):
        stored = writer.write(lans("site", "a", bridge=bridge), {})
        writer.save(file)
        saved_claims += [columns["claims"] for table, _, columns in file.read() if table == "Topology"]
        assert restored_intent(connect, file) == {"site": stored}
    assert saved_claims[0] == saved_claims[1]


def test_a_damaged_file_is_reported_and_replaced(connect: Open, file: RowFile) -> None:
    writer = connect()
    stored = writer.write(lans("site", "a"), {})
    file.path.write_bytes(b"damaged" * 1000)
    with pytest.raises(ApplyError, match="cannot read the saved topologies"):
        restored_intent(connect, file)
    with pytest.raises(ApplyError, match="cannot write the saved topologies"):
        writer.save(file)
    writer.save(file)
    assert restored_intent(connect, file) == {"site": stored}
