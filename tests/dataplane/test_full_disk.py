"""A database member with a full disk is reported, and is repaired once the disk has room again."""

import contextlib
import json
import mmap
import re
import time
from collections.abc import Iterator
from functools import partial

import pytest

from tests.support.commands import run
from tests.support.database.clients import Client, lans
from tests.support.database.cluster_hosts import Host, hosts, unite
from tests.support.full_disk import full, leave_room, small_disk
from tests.support.waiting import until
from vswitchctl.cluster.database.faults import faults
from vswitchctl.cluster.database.member_repair import repair_member
from vswitchctl.cluster.database.own_member import LocalMemberMonitor
from vswitchctl.drivers.processes.database_copy import DATABASE
from vswitchctl.drivers.processes.member_file import read_topology_names
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.runtime.time_scale import scaled

SIZE = "600k"
"""Room for a database and its copy, and soon full."""


@pytest.fixture
def three() -> Iterator[list[Host]]:
    """The last one's state directory is a small disk of its own."""
    with hosts(3) as made, small_disk(made[-1].settings.state_dir, SIZE):
        try:
            unite(*made)
            yield made
        finally:
            made[-1].end()


def said(host: Host) -> str:
    """By `vswitchctl db status`, of errors."""
    return " ".join(one.text for one in faults(host.db.status()) if one.severity == "down")


def look(host: Host) -> str:
    """Run the check that the host's daemon runs in the background, and return its problems."""
    monitor = LocalMemberMonitor(host.db, partial(repair_member, host.settings))
    monitor.look()
    return " ".join(monitor.problems())


def test_a_member_that_could_not_store_its_vote_is_restarted(three: list[Host]) -> None:
    first, second, third = three
    with contextlib.closing(Client(first.remote, host="hv1")) as client:
        client.write(lans("l", "first"), {})

    def pad(padding: str) -> None:
        change = {"op": "update", "table": "Topology", "where": [], "row": {"description": padding}}
        run("ovsdb-client", "transact", first.remote, json.dumps([DATABASE, change]))
        until(lambda: padding.encode() in third.file.read_bytes(), "the follower has stored the change")
        time.sleep(scaled(0.5))  # The commit record follows.

    leave_room(third.file, 20, pad)
    assert any(member.here and member.role == "leader" for member in first.db.status().members)
    with full(third.settings.state_dir):
        first.kill()
        until(lambda: "has failed, because the disk" in look(third), "the member gives up in the election")
    look(third)
    with contextlib.closing(Client(second.remote, host="hv2")) as client:
        until(lambda: third.db.status().writable, "the two members have a quorum")
        client.write(lans("l", "last"), {})
    assert said(third) == ""


def test_a_leader_that_could_not_store_a_change_is_restarted() -> None:
    with hosts(1) as (only,), small_disk(only.settings.state_dir, SIZE):
        try:
            unite(only)
            with contextlib.closing(Client(only.remote, host="hv1")) as client:
                client.write(lans("l", "first"), {})
            change = {"op": "update", "table": "Topology", "where": [], "row": {"description": "x" * 10000}}
            with full(only.settings.state_dir):
                request = json.dumps([DATABASE, change])
                run("ovsdb-client", "--timeout=2", "transact", only.remote, request, check=False)
                until(lambda: "has failed, because the disk" in look(only), "the leader gives up")
            look(only)
            until(lambda: only.db.status().writable, "the only member is the leader again")
            with contextlib.closing(Client(only.remote, host="hv1")) as client:
                client.write(lans("l", "last"), {})
        finally:
            only.end()


def test_a_member_whose_disk_was_full_is_named_and_comes_back(three: list[Host]) -> None:
    first, _, third = three
    assert "0.6 MiB are free" in next(iter(faults(third.db.status()))).reason
    with contextlib.closing(Client(first.remote, host="hv1")) as client:

        def write(count: int) -> None:
            for number in range(count):
                client.write(lans("l", f"n{number}"), {})

        def leave_room_for_a_small_record() -> None:
            """Write until the last page of the Raft log has room for a commit record.

            A full disk damages the log only if a large entry is lost and its small commit record still fits.
            """
            for number in range(200):
                client.write(lans("l", f"padding{number}"), {})
                time.sleep(0.05)  # The follower writes its log after the leader has replied.
                if 300 < -third.file.stat().st_size % mmap.PAGESIZE < 900:  # An entry has about 1,000 bytes.
                    return
            pytest.fail("the Raft log never had the required size")

        def damage_the_log() -> None:
            """Wait for the follower, because the leader and the other member are a majority without it."""
            write(4)
            until(lambda: "would fail at its next start" in said(third), "the follower has lost an entry")

        assert said(third) == ""
        leave_room_for_a_small_record()
        with full(third.settings.state_dir):
            damage_the_log()
            assert "would fail at its next start" in said(third) and "vswitchctl db compact" in said(third)
            with pytest.raises(UserError, match="No space left"):
                third.upkeep.compact()
            look(third)
            assert "would fail at its next start" in said(third)
        write(2)
        assert "would fail at its next start" in said(third), "room alone does not mend the log"

        look(third)

        assert said(third) == ""
        third.kill()
        third.embedded.up_intent()

        leave_room_for_a_small_record()
        with full(third.settings.state_dir):
            damage_the_log()
            third.kill()
        member = rf"vswitchctl db join --replace {third.place} .*{first.place}"
        for command in (third.db.status, third.db.leave):
            with pytest.raises(
                (UserError, Unreachable), match="ovsdb-server cannot start, because this host's Raft log"
            ) as caught:
                command()
            assert re.search(f"{member}.* saves it as", caught.value.remedy)

        assert read_topology_names(third.file) == {"l"}, "what a join would remove is known all the same"
        third.embedded.up_intent()
        until(lambda: third.db.maintain(third.db.status()) is None, "the member has joined again")

        write(1)
        assert said(third) == ""
        assert sorted(one.address for one in first.db.status().members) == [host.place for host in three]
        with contextlib.closing(Client(third.remote, host="hv3")) as there:
            assert list(there.wait_for("l").topology.networks) == ["n0"]
