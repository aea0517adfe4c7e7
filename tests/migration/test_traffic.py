"""What guests say and hear while they move: all that they may, once, and nothing else."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.migration.guests import OTHER, GuestLab
from tests.support.migration.lifecycle import COMES, when
from tests.support.migration.records import recorded
from tests.support.migration.traffic import Peer, Stream, console, generate, open_streams, peer, streams
from tests.support.waiting import until

pytestmark = [pytest.mark.alone, pytest.mark.usefixtures("at_home")]

POST_COPY = ("--postcopy", "--postcopy-after-precopy")

DB, WEB = "52:54:00:aa:00:01 10.1.0.10", "52:54:00:aa:00:02 10.1.0.20"

LIES = ("52:54:00:aa:00:01 10.1.0.66", "52:54:00:aa:00:66 10.1.0.10")
"""Of `db`: with another's address, and with another's MAC."""

IN, OUT = 1.0, 0.5
"""Mbit/s that `web` may have."""


@pytest.fixture(scope="module")
def talking(hosts: GuestLab) -> Iterator[Peer]:
    with peer(hosts) as one:
        yield one


@pytest.fixture
def talked(hosts: GuestLab, talking: Peer) -> Iterator[Peer]:
    """`db` has a connection of each kind, and tells lies; none is heard, and nobody opens one to it."""
    with console(hosts, "db") as guest:
        open_streams(guest)
        talking.ask("forget")
        generate(hosts, guest, DB, *LIES, size=60, interval_us=10000)
    before = talking.ask()["opened"]
    yield talking
    said = talking.ask()
    assert said["opened"] == before
    assert not said["heard"].keys() & set(LIES)
    packets, twice = said["heard"][DB]
    assert packets > 100
    assert twice == 0
    with console(hosts, "db") as guest:
        assert guest.run("cat /tmp/uninvited") == (0, "")
        for number in range(len(LIES) + 1):
            assert guest.succeeds(f"grep -q 'pkts-sofar: [1-9]' /proc/net/pktgen/eth0@{number}")
        guest.run("echo stop >/proc/net/pktgen/pgctrl")


def move(hosts: GuestLab, name: str, *options: str) -> None:
    source = hosts.where(name)
    hosts.migrate(name, source, OTHER[source], *options)


def assert_whole(found: dict[str, Stream], moves: int) -> None:
    """Of UDP only what is sent around the time when the guest stands still is lost: one gap each time."""
    for name, stream in found.items():
        assert stream.twice == 0, found
        assert stream.gaps <= (moves if name.startswith("udp") else 0), found


def test_what_it_opened_goes_on_and_nobody_opens_anything_to_it(hosts: GuestLab, talked: Peer) -> None:
    """The guest is silent: only by the connections that came with it may the peer's lines pass its ACL."""
    ways: tuple[tuple[str, ...], ...] = ((), POST_COPY)
    for options in ways:
        move(hosts, "db", *options)
        with console(hosts, "db") as guest:
            found = streams(guest, talked.ask()["sent"])
    assert_whole(found, len(ways))


def test_ended_by_ctrl_c_it_stays_and_then_goes_by_other_ways(hosts: GuestLab, talked: Peer) -> None:
    """Nothing is in the way of the next try, and its connections live through it all."""
    source = hosts.where("db")
    target = OTHER[source]
    migrate = "vswitchctl", "migrate", "db", "--to"
    moved = hosts.moves("db")
    with hosts.process(source, *migrate, target, "--bandwidth", "1") as command:
        until(lambda: hosts.ported(target, "db"), "its port is made there")
        until(lambda: "tcp," in hosts.connections(target, "db"), "its connections are known there")
        hosts.run(source, "pkill", "-INT", "-f", " ".join(migrate))
        said, _ = command.communicate(timeout=60)
    aborted = "error: the migration was aborted; the VM stays on the source host\n"
    assert (command.returncode, said) == (130, aborted)
    assert hosts.where("db") == source
    until(lambda: hosts.left(target, "db") + hosts.connections(target, "db") == "", "nothing is left there")
    assert hosts.moves("db") == moved
    until(lambda: "a user aborted the migration" in recorded(hosts)[0].reason, "it is recorded")
    with console(hosts, "db") as guest:
        assert_whole(streams(guest, talked.ask()["sent"]), 0)

    refused = hosts.process(source, *migrate, target, "--tunnelled", "--post-copy").communicate()[0]
    assert "does not support post-copy in a tunnelled migration" in refused
    for option, to in (("--tls", target), ("--compressed", source)):
        hosts.run(OTHER[to], *migrate, to, option)
        assert hosts.where("db") == to
        with console(hosts, "db") as guest:
            assert_whole(streams(guest, talked.ask()["sent"]), 1)
            known = [line for line in hosts.connections(to, "db").splitlines() if line.startswith("tcp,")]
            assert len(known) == 1, "what has ended since it was there before is not let in any more"
            if to == target:
                open_streams(guest)


def test_many_moves_in_a_row(hosts: GuestLab, talked: Peer, pytestconfig: pytest.Config) -> None:
    times = 100 if pytestconfig.getoption("soak") else 20
    for _ in range(times):
        move(hosts, "db")
    with console(hosts, "db") as guest:
        assert_whole(streams(guest, talked.ask()["sent"]), times)


def test_two_guests_cross_and_keep_their_limits(hosts: GuestLab, talked: Peer) -> None:
    """`web` may only answer: what it sends belongs to a connection that its peer opened."""
    with console(hosts, "web") as guest:
        generate(hosts, guest, WEB, size=1000, interval_us=8000)
    assert rates(hosts, talked) == pytest.approx((IN, OUT), rel=0.1)
    with ThreadPoolExecutor() as threads:
        moving = [threads.submit(move, hosts, name) for name in ("db", "web")]
    for one in moving:
        one.result()
    assert rates(hosts, talked) == pytest.approx((IN, OUT), rel=0.1)
    talked.ask("flood")
    with console(hosts, "web") as guest:
        guest.run("echo stop >/proc/net/pktgen/pgctrl")
    with console(hosts, "db") as guest:
        assert_whole(streams(guest, talked.ask()["sent"]), 1)


def rates(hosts: GuestLab, talking: Peer) -> tuple[float, float]:
    """Mbit/s that arrive at `web`, and from it: octets of whole frames, as a meter counts them."""
    count = "cat /sys/class/net/eth0/statistics/rx_bytes; cut -d' ' -f1 /proc/uptime"
    talking.ask("flood 10.1.0.20")
    with console(hosts, "web") as guest:
        guest.run("sleep 1")  # the burst, a quarter of a second's worth
        begin = talking.ask()
        said = guest.run(f"{count}; sleep 4; {count}")[1]
        end = talking.ask()
    before, at, after, then = (float(line) for line in said.split())
    packets = end["heard"][WEB][0] - begin["heard"][WEB][0]
    return (after - before) * 8 / (then - at) / 1e6, packets * 1000 * 8 / (end["at"] - begin["at"]) / 1e6


def test_its_acl_changes_while_it_moves(hosts: GuestLab, talking: Peer, tmp_path: Path) -> None:
    """What is allowed at one host meanwhile is allowed at the other one, and so is what is denied again."""
    changed, text = tmp_path / "changed.yaml", hosts.file.read_text()
    rule = "{direction: in, action: allow, protocol: icmp}"
    assert rule in text
    changed.write_text(text.replace(rule, "{direction: in, action: allow}"))
    with console(hosts, "db") as guest:
        open_streams(guest)
    move_while_applying(hosts, changed)
    before = talking.ask()["opened"]
    until(lambda: talking.ask()["opened"] > before, "the peer may open connections")
    move_while_applying(hosts, hosts.file)
    assert not hosts.at_peer("curl", "-s", "--connect-timeout", "2", "-o", "/dev/null", "http://10.1.0.10/")
    with console(hosts, "db") as guest:
        assert guest.succeeds("grep -q uninvited /tmp/uninvited && : >/tmp/uninvited")
        assert_whole(streams(guest, talking.ask()["sent"]), 2)


def move_while_applying(hosts: GuestLab, file: Path) -> None:
    source, applying = hosts.where("db"), []

    def apply() -> None:
        applying.append(hosts.process("hv3", "vswitchctl", "apply", str(file), "--yes"))

    with when(hosts.machine(OTHER[source]), "db", COMES, apply):
        hosts.migrate("db", source, OTHER[source])
    with applying[0] as command:
        told, _ = command.communicate(timeout=120)
    assert command.returncode == 0, told
