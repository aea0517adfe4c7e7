"""Connections put into the kernel's own conntrack, which a firewall asks about the packets it forwards."""

import contextlib
import re
import socket
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from pyroute2 import NFCTSocket

from tests.support.switch.instances import HostNamespace
from tests.support.traffic.silent_ends import SECONDS, opened
from vswitchctl.drivers.conntrack.bulk_packing import UNSUPPORTED_PROTOCOL
from vswitchctl.drivers.conntrack.kernel import put
from vswitchctl.model.state.conntrack import Connection, Ends

ZONE = 5
BULK = 4 << 20
INSIDE, OUTSIDE = ("10.1.0.2", "fd00:1::2"), ("10.2.0.2", "fd00:2::2")


@dataclass
class Firewall:
    """It forwards what `inside` opens, and what belongs to that, by a zone of conntrack."""

    inside: HostNamespace
    outside: HostNamespace
    router: HostNamespace

    def table(self) -> list[str]:
        """As the kernel shows it: of the namespace of the thread that opens the file."""
        with self.router.enter():
            return Path("/proc/thread-self/net/nf_conntrack").read_text().splitlines()

    def forget(self) -> None:
        with self.router.enter(), NFCTSocket() as conntrack:
            conntrack.flush()
        assert self.table() == []

    def dropped(self) -> int:
        """Packets that no rule of the firewall let through."""
        policies = [self.router.run(tables, "-nvxL", "FORWARD") for tables in ("iptables", "ip6tables")]
        return sum(int(re.findall(r"policy DROP (\d+) packets", policy)[0]) for policy in policies)

    def put(self, *connections: Connection) -> dict[str, int]:
        with self.router.enter():
            return dict(put(connections, ZONE))


def _plug(host: HostNamespace, router: HostNamespace, net: int) -> None:
    host.run("ip", "link", "add", "eth0", "type", "veth", "peer", "name", f"net{net}", "netns", router.name)
    host.run("ip", "link", "set", "eth0", "up")
    router.run("ip", "link", "set", f"net{net}", "up")
    for family, prefix, length in (("-4", f"10.{net}.0.", 24), ("-6", f"fd00:{net}::", 64)):
        checked = ["nodad"] if family == "-6" else []
        host.run("ip", "address", "add", f"{prefix}2/{length}", "dev", "eth0", *checked)
        router.run("ip", "address", "add", f"{prefix}1/{length}", "dev", f"net{net}", *checked)
        host.run("ip", family, "route", "add", "default", "via", f"{prefix}1")


@pytest.fixture
def firewall(make_host_ns: Callable[[], HostNamespace]) -> Iterator[Firewall]:
    """tcp_loose off: a packet from the middle of a connection opens none."""
    inside, outside, router = (make_host_ns() for _ in range(3))
    router.run("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
    _plug(inside, router, 1)
    _plug(outside, router, 2)
    for tables in ("iptables", "ip6tables"):
        router.run(tables, "-t", "raw", "-A", "PREROUTING", "-j", "CT", "--zone", str(ZONE))
        router.run(tables, "-P", "FORWARD", "DROP")
        router.run(tables, "-A", "FORWARD", "-m", "conntrack", "--ctstate", "ESTABLISHED", "-j", "ACCEPT")
        router.run(
            *(tables, "-A", "FORWARD", "-i", "net1", "-m", "conntrack", "--ctstate", "NEW", "-j", "ACCEPT")
        )
    router.run("sysctl", "-qw", "net.netfilter.nf_conntrack_tcp_loose=0")
    return Firewall(inside, outside, router)


@pytest.mark.parametrize("ip", OUTSIDE)
@pytest.mark.parametrize("kind", [socket.SOCK_STREAM, socket.SOCK_DGRAM], ids=["tcp", "udp"])
def test_a_stream_to_a_silent_end_goes_on_once_its_connection_is_there(
    firewall: Firewall, ip: str, kind: socket.SocketKind
) -> None:
    stream = opened(kind, firewall.inside, firewall.outside, ip, 9000)
    try:
        stream.flows()
        (entry,) = firewall.table()
        port = int(re.findall(r"sport=(\d+)", entry)[0])
        firewall.forget()
        stream.stands()
        own = INSIDE[OUTSIDE.index(ip)]
        protocol = "tcp" if kind == socket.SOCK_STREAM else "udp"
        there, back = Ends(own, ip, port, 9000), Ends(ip, own, 9000, port)
        assert firewall.put(Connection(protocol, there, back, mark=3)) == {}
        stream.flows()
        (entry,) = firewall.table()
        assert f"mark=3 zone={ZONE}" in entry and "[ASSURED]" in entry
        assert ("ESTABLISHED" in entry) == (protocol == "tcp")
    finally:
        stream.close()


@pytest.mark.parametrize("ip", OUTSIDE)
@pytest.mark.parametrize("kind", [socket.SOCK_STREAM, socket.SOCK_DGRAM], ids=["tcp", "udp"])
def test_a_translated_connection_keeps_its_outer_address_and_port(
    firewall: Firewall, ip: str, kind: socket.SocketKind
) -> None:
    """The peer knows no other. Source NAT by a rule that is gone when the entry is put in."""
    six, protocol = ":" in ip, "tcp" if kind == socket.SOCK_STREAM else "udp"
    own, outer = INSIDE[six], ("10.2.0.1", "fd00:2::1")[six]
    target = f"[{outer}]:{{}}" if six else f"{outer}:{{}}"
    rule = [
        "ip6tables" if six else "iptables",
        "-t",
        "nat",
        "-A",
        "POSTROUTING",
        "-o",
        "net2",
        "-p",
        protocol,
    ]
    firewall.router.run(*rule, "-j", "SNAT", "--to-source", target.format("4007-4007"))
    # The router has no such connection itself, and would reset it.
    firewall.router.run(rule[0], "-A", "INPUT", "-p", protocol, "-j", "DROP")
    stream = opened(kind, firewall.inside, firewall.outside, ip, 9000)
    try:
        stream.flows()
        (entry,) = firewall.table()
        port = int(re.findall(r"sport=(\d+)", entry)[0])
        firewall.forget()
        firewall.router.run(rule[0], "-t", "nat", "-F")
        stream.stands()
        connection = Connection(protocol, Ends(own, ip, port, 9000), Ends(ip, outer, 9000, 4007))
        assert firewall.put(connection) == {}
        stream.flows()
        stream.speak()
        stream.flows()
        (entry,) = firewall.table()
        assert "dport=4007 " in entry
        assert firewall.put(connection._replace(mark=9)) == {}, "a standby host refreshes its copies"
        (entry,) = firewall.table()
        assert "dport=4007 " in entry and "mark=9 " in entry
        stream.flows()
    finally:
        stream.close()


@pytest.mark.parametrize("ip", OUTSIDE)
def test_bulk_data_passes_a_connection_that_was_put_in(firewall: Firewall, ip: str) -> None:
    """What a header says of its window is scaled by what only the first packets name: here by 2**14."""
    firewall.outside.run("sysctl", "-qw", f"net.ipv4.tcp_rmem=4096 131072 {1 << 30}")
    sender, receiver = connected(firewall, ip)
    with sender, receiver:
        assert transfer(sender, receiver) == BULK
        own, port = sender.getsockname()[:2]
        firewall.forget()
        there, back = Ends(own, ip, port, 9000), Ends(ip, own, 9000, port)
        assert firewall.put(Connection("tcp", there, back)) == {}
        before = firewall.dropped()
        arrived = transfer(sender, receiver, lambda: firewall.dropped() > before)
        assert (arrived, firewall.dropped()) == (BULK, before)
        (entry,) = firewall.table()
        assert "ESTABLISHED" in entry


def connected(firewall: Firewall, ip: str) -> tuple[socket.socket, socket.socket]:
    """A TCP connection from inside to outside."""
    family = socket.AF_INET6 if ":" in ip else socket.AF_INET
    with firewall.outside.enter():
        listener = socket.create_server((ip, 9000), family=family)
    with listener, firewall.inside.enter():
        sender = socket.create_connection((ip, 9000), SECONDS)
        return sender, listener.accept()[0]


def transfer(
    sender: socket.socket, receiver: socket.socket, broken: Callable[[], bool] = lambda: False
) -> int:
    """Bytes of BULK that arrived. broken: asked when nothing comes for a moment; then it is given up."""

    def send() -> None:
        with contextlib.suppress(OSError):  # given up
            sender.sendall(bytes(BULK))

    sending = threading.Thread(target=send)
    sending.start()
    receiver.settimeout(0.2)
    arrived, deadline = 0, time.monotonic() + SECONDS
    while arrived < BULK and time.monotonic() < deadline:
        try:
            arrived += len(receiver.recv(BULK))
        except TimeoutError:
            if broken():
                break
    if arrived < BULK:
        sender.shutdown(socket.SHUT_RDWR)
    sending.join()
    return arrived


def test_ten_thousand_are_put_in_and_what_cannot_be_is_counted(firewall: Firewall) -> None:
    def one(number: int, protocol: str = "udp", **rest: int) -> Connection:
        ends = ("10.1.0.2", f"10.2.{number >> 8}.{number & 255}")
        return Connection(protocol, Ends(*ends, 1000, 53), Ends(*ends[::-1], 53, 1000), **rest)

    ping = Connection(
        "icmpv6",
        Ends(INSIDE[1], OUTSIDE[1], icmp=(7, 128, 0)),
        Ends(OUTSIDE[1], INSIDE[1], icmp=(7, 129, 0)),
    )
    many = [one(number, mark=number) for number in range(10_000)]
    left = firewall.put(*many, ping, one(1, "sctp"))
    assert left == {UNSUPPORTED_PROTOCOL.format("sctp"): 1}
    table = firewall.table()
    assert len(table) == len(many) + 1
    assert sum("icmpv6" in entry and "type=128 code=0 id=7" in entry for entry in table) == 1
    assert firewall.put(one(5, mark=9)) == {}, "one that is there gets another mark"
    (changed,) = (entry for entry in firewall.table() if "dst=10.2.0.5 " in entry)
    assert "mark=9" in changed
