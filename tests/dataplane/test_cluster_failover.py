"""Clients of a database of three: its leader killed, its members frozen, its majority gone and back."""

import contextlib
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.database import cluster_hosts
from tests.support.database.clients import Client, lans
from tests.support.database.cluster_hosts import Host, hosts, unite
from tests.support.waiting import until
from vswitchctl.cluster.backups.backup import DatabaseMaintenance
from vswitchctl.cluster.database.faults import faults
from vswitchctl.cluster.database.known_members import KnownMembers
from vswitchctl.cluster.database.quorum import has_lost_quorum
from vswitchctl.cluster.database.records import ClusterRecord, Contact, Location
from vswitchctl.diagnostics.doctor.collect import database_facts
from vswitchctl.errors import Unreachable
from vswitchctl.hosts.maintenance.database_member import MAX_HANDOVERS, DatabaseMember
from vswitchctl.intent.client import DATABASE_TIMEOUT
from vswitchctl.intent.schema_file import DATABASE
from vswitchctl.model.faults import Fault
from vswitchctl.pki.directory import Directory
from vswitchctl.settings import Settings

MARGIN = 3.0
"""Seconds that a busy machine may add to a limit."""


@pytest.fixture
def three() -> Iterator[list[Host]]:
    with hosts(3) as made:
        unite(*made)
        yield made


def everywhere(three: list[Host]) -> str:
    return ",".join(host.remote for host in three)


def cluster_faults(settings: Settings) -> list[Fault]:
    """What `vswitchctl doctor` says of the database on that host."""
    found = database_facts(settings)
    assert found.cluster is not None, found.unknown
    return list(faults(found.cluster))


def leader(three: list[Host]) -> Host:
    view = three[0].db.status()
    (found,) = [host for host in three if host.place == view.leader]
    return found


def test_no_write_is_lost_and_none_fails_while_the_leader_is_killed(three: list[Host]) -> None:
    victim = leader(three)
    with contextlib.ExitStack() as stack:
        clients = [
            stack.enter_context(contextlib.closing(Client(everywhere(three), host=f"c{number}")))
            for number in range(3)
        ]

        def write(number: int) -> float:
            slowest = 0.0
            for turn in range(40):
                started = time.monotonic()
                clients[number].write(lans(f"l{number}", f"n{turn}"), {})
                slowest = max(slowest, time.monotonic() - started)
                if (number, turn) == (0, 10):
                    victim.kill()
            return slowest

        with ThreadPoolExecutor(3) as pool:
            slowest = max(pool.map(write, range(3)))
        for reader in clients:
            for number in range(3):
                assert list(reader.wait_for(f"l{number}", 40).topology.networks) == ["n39"]
    print(f"slowest write {slowest:.2f} s")
    assert slowest < DATABASE_TIMEOUT


def test_a_frozen_server_is_left_for_another(three: list[Host]) -> None:
    """A client of a follower waits for the next leader, too, which takes a busy machine its time."""
    victim = leader(three)
    with contextlib.closing(Client(everywhere(three), host="c", timeout=3 * DATABASE_TIMEOUT)) as client:
        client.write(lans("l"), {})
        victim.freeze()
        for turn in range(5):
            client.write(lans("l", f"n{turn}"), {})
        victim.thaw()
        assert client.wait_for("l", 6).generation == 6


def test_a_frozen_server_keeps_nobody_who_comes(three: list[Host]) -> None:
    """Its kernel takes their connections. Each begins with one or the other."""
    victim = leader(three)
    other = next(host for host in three if host != victim)
    victim.freeze()
    for number in range(6):
        remotes = f"{victim.remote},{other.remote}"
        with contextlib.closing(Client(remotes, host="c", timeout=3 * DATABASE_TIMEOUT)) as client:
            client.write(lans(f"l{number}"), {})


def test_a_minority_refuses_writes_and_is_read(three: list[Host], tmp_path: Path) -> None:
    here, *others = three
    with contextlib.closing(Client(here.remote, host="c")) as client:
        written = client.write(lans("l"), {})
        for host in others:
            host.freeze()
        for _ in range(2):
            started = time.monotonic()
            with pytest.raises(Unreachable, match="cannot reach a majority of its cluster") as caught:
                client.write(lans("l", "late"), {})
            assert time.monotonic() - started < DATABASE_TIMEOUT + MARGIN
            assert "vswitchctl db status" in caught.value.remedy
            assert client.read() == {"l": written}
        view = here.db.status()
        assert not view.writable
        assert [member.reachable for member in view.members] == [member.here for member in view.members]
        with pytest.raises(Unreachable, match="cannot write a backup, because this member cannot reach"):
            DatabaseMaintenance(here.settings).backup(tmp_path / "backup")
        (fault,) = cluster_faults(here.settings)
        assert fault.severity == "down" and "does not accept writes" in fault.reason
        assert all(host.place in fault.reason for host in others) and here.place in fault.remedy

        for host in others:
            host.thaw()

        until(lambda: client.connected, "the majority is back")
        assert client.write(lans("l", "later"), {}).generation in (2, 3)


def test_a_lost_quorum_is_seen_by_the_silence_of_members(three: list[Host]) -> None:
    """Before the server itself reports it, which takes some elections."""
    here, *others = three
    assert not has_lost_quorum(here.remote, DATABASE)
    others[0].freeze()
    time.sleep(MARGIN)
    assert not has_lost_quorum(here.remote, DATABASE), "two of three are a majority"
    others[1].freeze()
    until(lambda: has_lost_quorum(here.remote, DATABASE), "the majority is missed")


def test_a_host_without_a_member_goes_where_one_is_alive(tmp_path: Path) -> None:
    with cluster_hosts.site(3) as site, contextlib.ExitStack() as stack:
        pki = site.hosts.issue(tmp_path, "hv9")
        operator = stack.enter_context(contextlib.closing(Client(site.members[0].remote, host="hv1")))
        others = [
            stack.enter_context(contextlib.closing(Client(site.gates, host="hv9", pki_dir=pki)))
            for _ in range(4)
        ]
        here = Settings(
            run_dir=tmp_path / "r",
            state_dir=tmp_path / "s",
            host="hv9",
            pki_dir=pki,
            intent_remote=site.gates,
        )
        operator.write(lans("l"), {})
        for victim in site.members[1:]:
            victim.kill()
            assert cluster_faults(here) == []
            for number, host in enumerate(others):
                host.wait_for("l")
                host.report("l", 1, "failed", f"{victim.address} {number}")
            victim.embedded.up_intent()
        operator.write(lans("l", "late"), {})
        for host in others:
            assert host.wait_for("l", 2).generation == 2


def test_two_members_in_maintenance_do_not_pass_the_leadership_back_and_forth() -> None:
    with cluster_hosts.site(5) as (five, _, _):
        members = {host.settings.host: DatabaseMember(host.settings) for host in five}
        contacts = {}
        for host in five:
            location = Location(ip=host.ip, peer_port=6642, relay_port=6641)
            contacts[host.settings.host] = Contact(location=location, identity="")
        for host in five:
            file = KnownMembers(Directory(host.settings.pki_dir).cluster).record_file
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(ClusterRecord(members=contacts, trust={}).model_dump_json())

        def wait_for_leader(other_than: str = "") -> str:
            def find() -> list[str]:
                leaders = [host.settings.host for host in five if host.db.raft_status().role == "leader"]
                return [name for name in leaders if name != other_than]

            return until(find, "a member leads")[0]

        def hand_over(leader: str, maintenance: list[str]) -> str:
            until(lambda: members[leader].step_down(maintenance), "the leader resigns")
            return wait_for_leader(other_than=leader)

        # Some releases choose a fixed successor, and then only a member that has led twice will lead again.
        leaders = [wait_for_leader()]
        while leaders[-1] not in leaders[:-1]:
            leaders.append(hand_over(leaders[-1], []))
        pair = leaders[-2:]
        leader = leaders[-1]
        for _ in range(MAX_HANDOVERS):
            successor = hand_over(leader, pair)
            while successor != leader:  # A release that chooses at random would rarely return it unasked.
                successor = hand_over(successor, [])
        assert not members[leader].step_down(pair)
        (dependency,) = members[leader].dependencies(pair)
        assert "keeps returning" in dependency.reason and not dependency.is_ending
