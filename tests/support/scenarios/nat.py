"""Applies the NAT example with an outside network, and runs real clients and servers in it."""

import contextlib
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator

import pytest

from tests.support.commands import inside, run
from tests.support.daemon.stack import Stack
from tests.support.paths import TOPOLOGIES
from tests.support.scenarios.outsiders import outsider
from tests.support.traffic.frames import packet_socket, socket_in
from tests.support.traffic.packets import checksum
from tests.support.traffic.pings import until_pinged

FILE = TOPOLOGIES / "nat.yaml"
RED1, RED2, BLUE1, BLUE2 = "nat-red1", "nat-red2", "nat-blue1", "nat-blue2"
FAR = "203.0.113.5"
"""An address behind the site's router, on a line with an MTU of 1200."""

SERVER = """
import contextlib, select, socket, sys
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as datagrams, socket.create_server(("", 80)) as streams:
    datagrams.bind(("", 53))
    answered = []
    print("ready", flush=True)
    while True:
        ready, _, _ = select.select([streams, datagrams], [], [])
        if streams in ready:
            connection, (address, _) = streams.accept()
            with contextlib.suppress(OSError):  # A health check resets its connection at once.
                connection.sendall(f"{sys.argv[1]} saw {address}".encode())
                connection.shutdown(socket.SHUT_WR)
            answered.append(connection)  # close() would reset it, and that may overtake the answer
        if datagrams in ready:
            _, (address, port) = datagrams.recvfrom(100)
            datagrams.sendto(f"{sys.argv[1]} saw {address}".encode(), (address, port))
"""
ASK = """
import socket, sys
for text in sys.argv[2:]:
    address, port = text.split(":")
    kind = socket.SOCK_DGRAM if port == "53" else socket.SOCK_STREAM
    with socket.socket(socket.AF_INET, kind) as asking:
        asking.settimeout(float(sys.argv[1]))
        try:
            asking.connect((address, int(port)))
            asking.send(b"question")
            print(asking.recv(100).decode())
        except OSError as error:
            print(type(error).__name__)
"""


def asks(namespace: str, *servers: str, patience: float = 5) -> list[str]:
    """What each 'address:port' answers."""
    return inside(sys.executable, "-c", ASK, str(patience), *servers, namespace=namespace).splitlines()


@contextlib.contextmanager
def server(namespace: str) -> Iterator[None]:
    """One that says which address it sees."""
    command = ["ip", "netns", "exec", namespace, sys.executable, "-c", SERVER, namespace]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None and process.stdout.readline() == "ready\n"
            yield
        finally:
            process.kill()


@contextlib.contextmanager
def outside() -> Iterator[None]:
    """The site's router, which has no route to anything inside, and a machine behind it."""
    with outsider("isp", "wan-out", "198.51.100.1/24"):
        run("ip", "netns", "add", "far")
        try:
            run(
                "ip",
                "-n",
                "isp",
                "link",
                "add",
                "far0",
                "type",
                "veth",
                "peer",
                "name",
                "eth0",
                "netns",
                "far",
            )
            for namespace, device, address in (
                ("isp", "far0", "203.0.113.1/24"),
                ("far", "eth0", f"{FAR}/24"),
            ):
                inside("ethtool", "-K", device, "tx", "off", namespace=namespace)
                inside("ip", "address", "add", address, "dev", device, namespace=namespace)
                inside("ip", "link", "set", device, "up", "mtu", "1200", namespace=namespace)
            inside("ip", "route", "add", "default", "via", "203.0.113.1", namespace="far")
            inside("sysctl", "-qw", "net.ipv4.ip_forward=1", namespace="isp")
            yield
        finally:
            run("ip", "netns", "del", "far")


def sources_let_in(sender: str, receiver: str, outer_address: str, port: int, *sources: str) -> set[str]:
    """Send a TCP SYN from each source address to an outer address, and return the sources that arrive.

    The last source must be allowed. Its arrival shows that no earlier packet is still in transit.
    """
    syn = struct.pack("!HHIIBBHHH", 40000, port, 1, 0, 0x50, 2, 1000, 0, 0)
    arrived: set[str] = set()
    with (
        packet_socket(receiver, "eth0") as receiving,
        socket_in(sender, socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW) as sending,
    ):
        for source in sources:
            addresses = socket.inet_aton(source) + socket.inet_aton(outer_address)
            tcp_sum = checksum(addresses + struct.pack("!HH", 6, len(syn)) + syn)
            header = struct.pack("!BBHIBBH", 0x45, 0, 0, 0, 64, 6, 0) + addresses
            sending.sendto(header + syn[:16] + tcp_sum.to_bytes(2) + syn[18:], (outer_address, 0))
        while sources[-1] not in arrived:
            frame = receiving.recv(2000)
            if frame[12:14] == b"\x08\0" and frame[34:36] == syn[:2]:
                arrived.add(socket.inet_ntoa(frame[26:30]))
    return arrived


def check_inside_sources_are_dropped() -> None:
    """Check a floating IP and a port forward of the example against forged inside sources."""
    for receiver, address, port in ((RED1, "198.51.100.11", 80), (BLUE1, "198.51.100.20", 8080)):
        assert sources_let_in("isp", receiver, address, port, "10.1.0.12", "10.1.0.1", FAR) == {FAR}


@pytest.fixture
def translated(stack: Stack) -> Iterator[Stack]:
    with outside():
        stack.apply(FILE)
        until_pinged(RED1, FAR, "the site's router has said its MAC")
        yield stack
        stack.cli("destroy", "nat", "--yes")
