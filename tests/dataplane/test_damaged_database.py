"""A database that has lost acknowledged changes does not start, whereas one with a torn last write does."""

import random
import shlex
from contextlib import closing

import pytest

from tests.support.commands import run
from tests.support.database.cluster_hosts import hosts, unite
from tests.support.database.log_damage import DAMAGES
from tests.support.waiting import until
from vswitchctl.cluster.database.log_watch import LogWatch
from vswitchctl.cluster.database.members import Cluster
from vswitchctl.drivers.processes.damaged_intent import DamagedDatabase
from vswitchctl.drivers.processes.database_copy import (
    DATABASE,
    encode_record,
    read_rows,
    read_schema,
    transact,
)
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.errors import UserError
from vswitchctl.settings import Settings

NAMES = {"first", "second", "third"}
TORN_WRITE = encode_record({"_date": 1, "_comment": "never acknowledged"})[:-9]


@pytest.fixture
def settings(short_tmp):
    settings = Settings(
        run_dir=short_tmp / "r", state_dir=short_tmp / "s", system_ovs_rundir=short_tmp / "none"
    )
    settings.make_directories()
    return settings


@pytest.fixture(params=["standalone", "only member"])
def server(request, settings, host_ns):
    """A running database with three acknowledged topologies."""
    server = IntentServer(settings)
    with host_ns.enter():
        try:
            server.up()
            if request.param == "only member":
                Cluster(settings).init("tcp:127.0.0.1:6643")
            for name in sorted(NAMES):
                row = {"name": name, "generation": 1, "revision": 1}
                transact(server.remote, DATABASE, [{"op": "insert", "table": "Topology", "row": row}])
            server.mark.renew()
            yield server
        finally:
            server.down()


def topologies(server):
    rows = read_rows(server.remote, read_schema(server.remote, DATABASE), ["Topology"])
    return {row["name"] for row in rows["Topology"].values()}


def flipped(data, position):
    return data[:position] + bytes([data[position] ^ 1]) + data[position + 1 :]


def test_no_damage_of_an_acknowledged_byte_goes_unnoticed(server):
    server.down()
    data = server.file.read_bytes()
    end = data.index(b"\n", data.index(b"third"))
    boundaries = [index for index in range(end) if data.startswith(b"OVSDB ", index)]
    chance = random.Random(1)
    positions = [
        *boundaries,
        *chance.sample(range(end), 10),
        *chance.sample(range(boundaries[1], end), 30),
        end,
    ]
    for position in positions:
        zeroed = data[:position].ljust(len(data), b"\0")
        for damaged in (data[:position], flipped(data, position), zeroed):
            server.file.write_bytes(damaged)
            with pytest.raises(DamagedDatabase, match=r"may be missing.*daily backup"):
                server.up()
            assert server.daemon.pid is None
            assert server.file.read_bytes() == damaged
    server.file.unlink()
    with pytest.raises(DamagedDatabase, match=r"is missing.*daily backup"):
        server.up()
    assert not server.file.exists()


def test_the_error_names_the_lost_changes_and_one_copy(server):
    server.down()
    damaged = flipped(server.file.read_bytes(), server.file.read_bytes().index(b"second"))
    server.file.write_bytes(damaged)
    for _ in range(2):
        with pytest.raises(
            DamagedDatabase, match=r"after 20.* including changes of topology 'third'"
        ) as caught:
            server.up()
    (copy,) = server.file.parent.glob("backups/intent.db.damaged-????????")
    assert str(copy) in caught.value.message
    assert copy.read_bytes() == damaged


@pytest.mark.parametrize("server", ["only member"], indirect=True)
def test_the_only_member_can_go_on_as_the_error_says(server):
    server.down()
    server.file.write_bytes(flipped(server.file.read_bytes(), server.file.read_bytes().index(b"third")))
    with pytest.raises(DamagedDatabase) as caught:
        server.up()
    commands = caught.value.remedy.partition("without the missing changes: ")[2].partition(". ")[0]
    for command in commands.split(" && "):
        run(*shlex.split(command))
    server.up()
    assert topologies(server) == {"first", "second"}


@pytest.mark.parametrize("tail", [TORN_WRITE, b"OVSDB JS", bytes(4096)], ids=["body", "header", "zeros"])
@pytest.mark.parametrize("is_compacted", [False, True])
def test_a_write_that_a_power_cut_has_torn_does_not_prevent_the_start(server, tail, is_compacted):
    if is_compacted:
        server.command("ovsdb-server/compact", DATABASE)
    server.down()
    server.file.write_bytes(server.file.read_bytes() + tail)
    server.up()
    assert topologies(server) == NAMES


def test_a_torn_end_is_refused_if_nothing_says_that_it_was_unacknowledged(server):
    server.down()
    server.mark.path.unlink()
    server.file.write_bytes(server.file.read_bytes() + TORN_WRITE)
    with pytest.raises(DamagedDatabase):
        server.up()


def test_a_running_server_replaces_a_damaged_file_before_it_stops(server):
    position = server.file.read_bytes().index(b"second")
    with server.file.open("r+b") as file:
        file.seek(position)
        file.write(b"\0")
    server.down()
    server.up()
    assert topologies(server) == NAMES


def store_topologies(member):
    for name in sorted(NAMES):
        row = {"name": name, "generation": 1, "revision": 1}
        transact(member.remote, DATABASE, [{"op": "insert", "table": "Topology", "row": row}])


def damage_after_stop(member, damage):
    server = IntentServer(member.settings)
    until(lambda: topologies(server) == NAMES, "the member has the changes")
    with closing(LogWatch(member.settings)) as watch:
        watch.start()
        until(server.rejoin.membership.read, "the member has noted the others")
    server.down()
    DAMAGES[damage](server.file, server.file.read_bytes().index(b"third"))
    return server


@pytest.mark.parametrize("damage", DAMAGES)
def test_a_member_gets_its_lost_changes_from_the_others_as_a_new_server(damage):
    with hosts(3) as members:
        unite(*members)
        founder = members[0]
        store_topologies(founder)
        old_ids = {member.id for member in founder.db.status().members}
        server = damage_after_stop(founder, damage)
        server.up()
        until(lambda: founder.db.maintain(founder.db.status()) is None, "the member has joined again")
        assert topologies(server) == NAMES
        view = founder.db.status()
        assert not view.is_rejoining
        assert [member.id in old_ids for member in view.members] == [False, True, True]


@pytest.mark.parametrize("recovered", [0, 2], ids=["on a damaged member", "on the intact member"])
def test_two_damaged_members_wait_until_the_user_chooses_a_copy(recovered):
    with hosts(3) as members:
        unite(*members)
        store_topologies(members[0])
        for member in members:
            until(
                lambda member=member: topologies(IntentServer(member.settings)) == NAMES, "it has the changes"
            )
        servers = [damage_after_stop(member, "a zeroed end") for member in members[:2]]
        for server in servers:
            server.up()
        assert not servers[0].wait(5, "==", {"connected": True})
        chosen, other = members[recovered], members[1]
        chosen.db.init(chosen.address, recover=True)
        other.db.join(other.address, [chosen.address], replace=True)
        assert topologies(servers[1]) == (NAMES if recovered else {"first", "second"})
        assert not other.db.status().is_rejoining


def test_joining_twice_keeps_the_first_replaced_log():
    with hosts(3) as members:
        unite(*members)
        founder, second, _ = members
        first_copy = second.db.join(second.address, [founder.address], replace=True).read_bytes()
        second.db.join(second.address, [founder.address], replace=True)
        assert [copy.read_bytes() for copy in second.file.parent.glob("backups/*")] == [first_copy]


def test_the_private_switch_starts_after_a_torn_write_but_not_after_damage(settings, host_ns):
    embedded = Embedded(settings)
    file = settings.state_dir / "ovs" / "conf.db"
    with host_ns.enter():
        try:
            embedded.up_ovs()
            embedded.down()
            file.write_bytes(file.read_bytes() + TORN_WRITE)
            embedded.up_ovs()
            embedded.down()
            file.write_bytes(flipped(file.read_bytes(), file.read_bytes().index(b'"_date"')))
            with pytest.raises(UserError, match=r"conf.db of the private Open vSwitch is damaged.*A copy"):
                embedded.up_ovs()
            file.unlink()
            embedded.up_ovs()
        finally:
            embedded.down()
