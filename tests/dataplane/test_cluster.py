"""`vswitchctl db`: a file becomes a cluster, hosts join and leave it, copies of it. Real ovsdb-servers."""

import contextlib
import json
import socket
import stat
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.database.clients import Client, lans, rich
from tests.support.database.cluster_hosts import Host, hosts, unite
from tests.support.waiting import until
from vswitchctl.cli.main import run as type_command
from vswitchctl.cluster.database import members
from vswitchctl.drivers.processes.database_file import run_tool
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.errors import Conflict, NotFound, Unreachable, UserError
from vswitchctl.intent.copies.restore import Restore
from vswitchctl.intent.schema_file import schema_path
from vswitchctl.model.views.tokens import Role, StoredToken


@pytest.fixture
def three() -> Iterator[list[Host]]:
    with hosts(3) as made:
        yield made


@contextlib.contextmanager
def client(host: Host, **keys: float) -> Iterator[Client]:
    with contextlib.closing(Client(host.remote, host=host.settings.host, **keys)) as opened:
        yield opened


def write(host: Host, name: str) -> None:
    with client(host) as opened:
        opened.write(lans(name), {})


def names(host: Host) -> list[str]:
    with client(host) as opened:
        return list(opened.read())


def test_a_file_becomes_a_cluster_with_all_that_is_in_it(three: list[Host]) -> None:
    first, second, third = three
    first.embedded.up_intent()
    with client(first) as there:
        before = there.write(rich(), {"topology": "rich.yaml:1"})

        unite(*three)

        assert there.read()["rich"] == before, "the client of before goes on"
        with client(second) as one, client(third) as other:
            assert one.read()["rich"] == other.read()["rich"] == before
            for number in range(20):
                written = one.write(lans("late", f"net{number}"), {})
                assert one.read()["late"] == written, "a follower's client reads what it wrote"
            assert other.wait_for("late", 20) == there.wait_for("late", 20) == written
    view = third.db.status()
    assert (view.kind, view.writable, view.role) == ("cluster", True, "follower")
    assert {member.address for member in view.members if member.reachable} == {host.place for host in three}
    assert [member.address for member in view.members if member.here] == [third.place]
    assert view.leader == first.place

    second.embedded.down()
    second.embedded.up_intent()
    assert "late" in names(second), "'up' starts the member that the host has"


def test_commands_print_what_they_did(
    three: list[Host], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def db(host: Host, *arguments: str) -> tuple[int, str]:
        for name, value in host.settings.environment().items():
            monkeypatch.setenv(name, value)
        code = type_command(["db", *arguments])
        said = capsys.readouterr()
        return code, said.out + said.err

    first, second, _ = three
    code, said = db(first, "status")
    assert code == 1 and "run 'vswitchctl up' to create an empty database" in said
    made = (
        "the database is now a cluster with one member; to add another host, run 'vswitchctl db join' on "
        f"that host\nthe previous database is saved in the file {first.file}"
    )
    assert db(first, "init", first.address) == (0, f"{made}.before-cluster\n")
    code, said = db(second, "join", second.address, first.address)
    assert code == 0, said
    code, said = db(second, "status", "--json")
    assert code == 0 and json.loads(said)["leader"] == first.place
    code, said = db(second, "status")
    *table, advice, note = said.splitlines()[2:]
    assert [line.split()[0] for line in table] == [first.place, second.place]
    assert advice.startswith("warning: the cluster has only two members") and second.place in advice
    assert note.startswith(
        "note: cannot check whether the other hosts use the same database: cannot connect to the daemon"
    )
    assert db(second, "upgrade")[1] == f"the database already has the latest schema, version {version()}\n"
    assert "compacted the database from" in db(second, "compact")[1]
    code, said = db(second, "leave")
    assert code == 0, said
    code, said = db(first, "leave")
    assert (code, said) == (
        0,
        "this host was the last member, so the database is now a standalone database again\n",
    )


def version() -> str:
    return str(json.loads(schema_path().read_text())["version"])


def test_what_cannot_work_is_refused_and_nothing_is_touched(three: list[Host]) -> None:
    first, second, _ = three
    first.embedded.up_intent()
    write(first, "mine")
    pid, content = first.pid, first.file.read_bytes()
    with socket.create_server((first.address.partition(":")[2], 6643)):
        refusals = {
            first.address: "Address already in use",
            "tcp:198.51.100.1": "would send unencrypted data over the network",
            "ssl:198.51.100.1": "Cannot assign requested address",
            first.address.replace("tcp", "ssl") + ":6699": "ca.crt is missing",
            "hv1": "is not a valid address for a cluster member",
            "127.0.0.1:port": "is not a valid address for a cluster member",
        }
        for address, why in refusals.items():
            with pytest.raises(UserError, match=why) as caught:
                first.db.init(address)
            assert caught.value.remedy
    with pytest.raises(Conflict, match="would discard the topologies in this host's local database: mine"):
        first.db.join(first.address, [second.address])
    with pytest.raises(Unreachable, match=r"cannot connect to any member of the cluster: .* refused"):
        second.db.join(second.address, [first.address])
    assert (first.pid, first.file.read_bytes()) == (pid, content)
    assert not second.file.exists()


def test_a_join_that_nobody_answers_is_undone(three: list[Host], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(members, "JOIN_SECONDS", 1.0)
    first, second, _ = three
    second.embedded.up_intent()
    with (
        socket.create_server((first.address.partition(":")[2], 6643)),
        pytest.raises(
            Unreachable, match="did not accept this host within 1 second \\(member state: joining cluster"
        ),
    ):
        second.db.join(second.address, [first.address])
    assert second.db.status().kind == "file"
    write(second, "still-works")


def test_members_leave_and_the_last_one_has_a_file_again(three: list[Host]) -> None:
    first, second, third = three
    unite(*three)
    write(third, "kept")
    with pytest.raises(Conflict, match="cannot purge this host, because it is a member"):
        third.embedded.down(purge=True)

    left = first.db.leave()

    assert left is not None and left.exists()
    with pytest.raises(UserError, match="has left the cluster"):
        first.embedded.up_intent()
    assert {member.address for member in second.db.status().members} == {second.place, third.place}
    write(second, "without-the-first")
    third.db.leave()
    assert second.db.leave() is None
    assert second.db.status().kind == "file"
    assert names(second) == ["kept", "without-the-first"]


def test_a_lost_member_is_taken_out_and_a_lost_majority_left_behind(three: list[Host]) -> None:
    first, second, third = three
    unite(*three)
    write(first, "kept")
    first.kill()
    second.db.remove(first.ip)
    with pytest.raises(NotFound, match="has no member"):
        second.db.remove(first.place)
    with pytest.raises(UserError, match=r"--member can remove only other hosts .*, not the local host"):
        second.db.remove(second.place)
    assert [member.address for member in third.db.status().members] != [first.place]

    third.kill()
    assert IntentServer(second.settings).wait(60, "==", {"connected": False}), "the majority is missed"
    for agreed in (second.db.leave, lambda: second.db.remove(third.ip)):
        with pytest.raises(
            Unreachable, match=f"cannot remove .*unreachable members: {third.place}"
        ) as caught:
            agreed()
        assert f"vswitchctl db init --recover {second.place}" in caught.value.remedy
    second.db.init(second.address, recover=True)

    assert [member.address for member in second.db.status().members] == [second.place]
    write(second, "anew")
    assert names(second) == ["anew", "kept"]


def test_a_member_that_the_others_do_not_let_go_stays_one(
    three: list[Host], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The majority is lost in the moment of leaving, before the member misses it."""
    monkeypatch.setattr(members, "LEAVE_SECONDS", 1.0)
    first, second, _ = three
    unite(first, second)
    second.freeze()
    with pytest.raises(Unreachable, match=r"did not agree within 1 second to remove this host"):
        first.db.leave()
    second.thaw()
    # With the pre-votes of newer releases, this election can take longer than a write waits.
    until(lambda: first.db.status().writable, "the members have a leader")
    write(first, "still-a-member")
    assert {member.address for member in first.db.status().members} == {first.place, second.place}


def test_a_stalled_leader_removes_a_member_after_the_command_has_failed(
    three: list[Host], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(members, "LEAVE_SECONDS", 1.0)
    leader, follower, _ = three
    unite(leader, follower)
    leader.freeze()
    with pytest.raises(Unreachable, match="may still do so"):
        follower.db.leave()
    leader.thaw()
    until(lambda: len(leader.db.status().members) == 1, "the leader has read the request")


def test_a_copy_holds_everything_and_takes_its_place_again(three: list[Host], tmp_path: Path) -> None:
    first, second, third = three
    unite(first, second)
    copy = tmp_path / "copy.db"
    with client(first) as there:
        stored = there.write(rich(), {"topology": "rich.yaml:1"})
        there.add_token(StoredToken("1", "monitoring", Role.VIEWER, digest="d", created=1))
        tokens = there.tokens()
        there.add_token(StoredToken("2", "revoked", Role.VIEWER, digest="e", created=2))
        second.upkeep.backup(copy)
        there.remove_token("2")
        assert stat.S_IMODE(copy.stat().st_mode) == 0o600
        there.delete("rich")
        there.write(lans("later"), {})

        before, _ = Restore(first.settings, copy).run()

        assert there.wait_for("rich") == stored
        assert list(there.read()) == ["rich"]
        assert list(tokens) == ["1"] and there.tokens() == tokens
        assert [one.number for one in there.history("rich")] == [1]
    third.embedded.up_intent()
    Restore(third.settings, before).run()
    assert names(third) == ["later"], "what was replaced is in a copy, too"
    with pytest.raises(UserError, match="is not a backup of the intent database"):
        Restore(third.settings, first.file)
    with pytest.raises(UserError, match="does not exist"):
        Restore(third.settings, before.with_name("missing"))


def test_a_running_cluster_gets_the_schema_of_this_version(three: list[Host], tmp_path: Path) -> None:
    schema = json.loads(schema_path().read_text())
    schema["version"] = "1.0.0"
    del schema["tables"]["Topology"]["columns"]["description"]
    older = tmp_path / "older.ovsschema"
    older.write_text(json.dumps(schema))
    first, second, _ = three
    first.settings.make_directories()
    run_tool("create-cluster", str(first.file), str(older), first.place)
    first.embedded.up_intent()
    second.db.join(second.address, [first.address])
    write(first, "with-a-description")
    assert second.upkeep.upgrade() == (version(), version())

    second.db.leave()
    write(first, "alone")
    assert first.db.leave() is None
    assert names(first) == ["alone", "with-a-description"], "the file has the schema that it was given"


def test_a_lost_majority_is_left_behind_soon_after_an_upgrade(three: list[Host], tmp_path: Path) -> None:
    schema = json.loads(schema_path().read_text())
    schema["version"] = "1.0.0"
    older = tmp_path / "older.ovsschema"
    older.write_text(json.dumps(schema))
    first, second, _ = three
    first.settings.make_directories()
    run_tool("create-cluster", str(first.file), str(older), first.place)
    first.embedded.up_intent()
    second.db.join(second.address, [first.address])
    with client(first) as there:
        for number in range(5):
            there.write(lans("kept", f"net{number}"), {})
        second.kill()
        first.db.init(first.address, recover=True)
        there.write(lans("by-a-daemon-that-runs"), {})
        with pytest.raises(Conflict, match="already a member of a cluster"):
            second.db.join(second.address, [first.address])
        kept = second.db.join(second.address, [first.address], replace=True)
        assert kept is not None and kept.exists()
        assert names(second) == ["by-a-daemon-that-runs", "kept"]
        assert {member.address for member in first.db.status().members} == {first.place, second.place}
