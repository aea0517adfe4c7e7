"""A database member with a full disk is reported, and one command repairs it."""

from __future__ import annotations

import contextlib
import errno
import mmap
import re
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.database.clients import Client, lans
from tests.support.database.cluster_hosts import Host, hosts, unite
from tests.support.waiting import until
from vswitchctl.cluster.faults import faults
from vswitchctl.drivers.processes.member_file import read_topology_names
from vswitchctl.errors import Unreachable, UserError

SIZE = "600k"
"""Room for a database and its copy, and soon full."""


@pytest.fixture
def three() -> Iterator[list[Host]]:
    """The last one's state directory is a small disk of its own."""
    with hosts(3) as made:
        directory = made[-1].settings.state_dir
        directory.mkdir(parents=True)
        run("mount", "-t", "tmpfs", "-o", f"size={SIZE}", "none", str(directory))
        try:
            unite(*made)
            yield made
        finally:
            made[-1].end()
            run("umount", str(directory))


@contextlib.contextmanager
def full(directory: Path) -> Iterator[None]:
    filling = directory / "filling"
    with filling.open("wb", buffering=0) as file:
        try:
            while True:
                file.write(b"x" * 1000)
        except OSError as error:
            assert error.errno == errno.ENOSPC
    yield
    filling.unlink()


def said(host: Host) -> str:
    """By `vswitchctl db status`, of errors."""
    return " ".join(f"{one.found} {one.remedy}" for one in faults(host.db.status()) if one.level == "error")


def test_a_member_whose_disk_was_full_is_named_and_comes_back(three: list[Host]) -> None:
    first, _, third = three
    assert "0.6 MiB are free" in next(iter(faults(third.db.status()))).found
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
        write(2)
        assert "would fail at its next start" in said(third), "room alone does not mend the log"

        third.upkeep.compact()

        assert said(third) == ""
        third.kill()
        third.embedded.up_intent()

        leave_room_for_a_small_record()
        with full(third.settings.state_dir):
            damage_the_log()
            third.kill()
        member = rf"vswitchctl db join --replace {third.place} .*{first.place}"
        for command in (third.embedded.up_intent, third.db.status, third.db.leave):
            with pytest.raises(
                (UserError, Unreachable), match="ovsdb-server cannot start, because this host's Raft log"
            ) as caught:
                command()
            assert re.search(member, caught.value.remedy)

        assert read_topology_names(third.file) == {"l"}, "what a join would remove is known all the same"
        third.db.join(third.address, [first.address], replace=True)

        write(1)
        assert said(third) == ""
        assert sorted(one.address for one in first.db.status().members) == [host.place for host in three]
        with contextlib.closing(Client(third.remote, host="hv3")) as there:
            assert list(there.wait_for("l").topology.networks) == ["n0"]
