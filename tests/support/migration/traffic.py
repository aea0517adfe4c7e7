"""What a guest and its peer say to each other while it moves, and what it says that nobody may hear."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from tests.support.migration.guests import GuestLab
from tests.support.migration.peer import ANSWERED, DENIED, PORT
from tests.support.vms.console import Console
from tests.support.waiting import until

PEER = Path(__file__).with_name("peer.py")
PEERS = {"4": "10.1.0.3", "6": "fd00:1::3"}
GUESTS = {"4": "10.1.0.10", "6": "fd00:1::10"}
STREAMS = {"tcp4": "", "tcp6": "", "udp4": "-u", "udp6": "-u"}
"""Files of the guest, and how it opens the connections that fill them."""

READ = """'$1 in seen {twice++} {seen[$1]}
 NR > 1 && $1 != last + 1 {if (!gaps || $1 > gap + 100) gaps++; gap = $1} {last = $1}
 END {print NR, twice + 0, gaps + 0}'"""
"""awk(1)."""


class Stream(NamedTuple):
    """Numbered lines as they came. gaps: how often some were missing, within a second of each other."""

    lines: int
    twice: int
    gaps: int


class Peer:
    """See `peer.py`."""

    def __init__(self, running: subprocess.Popen[str]) -> None:
        self._running = running

    def ask(self, line: str = "") -> dict[str, Any]:
        assert self._running.stdin is not None and self._running.stdout is not None
        self._running.stdin.write(f"{line}\n")
        self._running.stdin.flush()
        said = self._running.stdout.readline()
        assert said.startswith("{"), f"the peer failed: {said}"
        return dict(json.loads(said))


@contextmanager
def peer(hosts: GuestLab) -> Iterator[Peer]:
    """It talks until the end."""
    argv = ("ip", "netns", "exec", "peer", sys.executable, str(PEER), *GUESTS.values())
    with hosts.process("hv3", *argv) as running:
        one = Peer(running)
        one.ask()
        yield one
        running.communicate()


@contextmanager
def console(hosts: GuestLab, name: str) -> Iterator[Console]:
    """A guest's, where it runs now."""
    one = hosts.console(hosts.where(name), name)
    try:
        yield one
    finally:
        one.close()


def add_ipv6_address(guest: Console) -> None:
    """Give `db` the IPv6 address that the file declares. Its kernel command line sets only IPv4."""
    if not guest.succeeds(f"ip address show dev eth0 | grep -q {GUESTS['6']}"):
        assert guest.succeeds(f"ip address add {GUESTS['6']}/64 dev eth0")
        until(lambda: not guest.succeeds("ip address show dev eth0 | grep -q tentative"), "it has IPv6")


def open_streams(guest: Console) -> None:
    """It opens a connection of each kind, and says nothing more; and would hear who comes uninvited."""
    add_ipv6_address(guest)
    if not guest.succeeds("test -L /bin/hear"):
        for version in GUESTS:
            guest.run(f"{{ netcat -{version}kul {DENIED} </dev/null >>/tmp/uninvited & }}")
        guest.run("ln -s netcat /bin/hear")
    guest.run("killall hear")
    for name, option in STREAMS.items():
        asks = f"hear {option} {PEERS[name[-1]]} {PORT}"
        guest.run(f"{{ {{ echo; sleep 100000; }} | {asks} >/tmp/{name} & }}")
    for name in STREAMS:
        until(lambda name=name: guest.succeeds(f"test -s /tmp/{name}"), f"{name} is open")  # type: ignore[misc]


def streams(guest: Console, sent: int) -> dict[str, Stream]:
    """What came by the connections of `open_streams`, up to this line at least."""
    found = {}
    for name in STREAMS:
        until(lambda name=name: int(guest.run(f"tail -n1 /tmp/{name}")[1]) >= sent, f"{name} goes on")  # type: ignore[misc]
        # The last line of TCP may have come by half.
        found[name] = Stream(*map(int, guest.run(f"sed '$d' /tmp/{name} | awk {READ}")[1].split()))
    return found


def generate(hosts: GuestLab, guest: Console, *sources: str, size: int, interval_us: int) -> None:
    """Have the kernel send to the peer from these addresses, 'MAC IP', from now on."""
    to = hosts.run("hv3", "ip", "netns", "exec", "peer", "cat", "/sys/class/net/eth0/address").strip()
    control = "/proc/net/pktgen"
    guest.run(f"echo reset >{control}/pgctrl")
    for number, (mac, address) in enumerate(source.split() for source in sources):
        device = f"eth0@{number}"
        assert guest.succeeds(f"echo add_device {device} >{control}/kpktgend_0")
        ports = [f"udp_{end}_{bound} {ANSWERED}" for end in ("src", "dst") for bound in ("min", "max")]
        for setting in (
            "count 0", f"delay {interval_us * 1000}", f"pkt_size {size}",
            f"dst_mac {to}", f"dst {PEERS['4']}", f"src_mac {mac}",
            f"src_min {address}", f"src_max {address}", *ports,
        ):  # fmt: skip
            assert guest.succeeds(f"echo {setting} >{control}/{device}"), setting
    guest.run(f"{{ echo start >{control}/pgctrl & }}")
