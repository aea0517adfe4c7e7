"""Checks that a sender learns the path MTU from its gateway."""

import re
import socket
from pathlib import Path

import pytest

from tests.support.commands import inside
from tests.support.installed.sockets import open_socket
from tests.support.traffic.pings import ping, pings

DESK, MIRROR = ("10.2.0.11", "fd00:2::11"), ("10.1.0.12", "fd00:1::12")
GATEWAY, BRANCH = ("10.1.0.1", "fd00:1::1"), ("10.9.0.2", "fd00:9::2")
VERSIONS = pytest.mark.parametrize("version", [0, 1], ids=["IPv4", "IPv6"])
IP_MTU = 14
"""This socket option from linux/in.h returns the path MTU."""

SINK = """
import socket, sys
family = socket.AF_INET6 if ":" in sys.argv[1] else socket.AF_INET
with socket.create_server((sys.argv[1], 80), family=family) as listening:
    print("ready", flush=True)
    taken, _ = listening.accept()
    with taken:
        print(sum(len(part) for part in iter(lambda: taken.recv(65536), b"")), flush=True)
"""
SOURCE = """
import socket, sys
with socket.create_connection((sys.argv[1], 80), timeout=20) as to:
    to.sendall(bytes(int(sys.argv[2])))
"""


def learned(namespace: str, address: str) -> int:
    """The MTU that a host knows of its way there, 0 where nobody has told it."""
    found = re.search(r"\bmtu (\d+)", inside("ip", "route", "get", address, namespace=namespace))
    return int(found[1]) if found else 0


def learns_path_mtu(version: int) -> None:
    """`store` is told by its gateway that a packet to `desk` is too large, and then gets through."""
    said = ping("store", DESK[version], "-M", "do", "-s", "4000")
    assert f"From {GATEWAY[version]}" in said, said
    assert re.search(r"mtu ?= ?1500", said), said
    assert learned("store", DESK[version]) == 1500
    assert pings("store", DESK[version], "-M", "want", "-s", "4000"), "in fragments, which the sender makes"


def check_sender_learns_mtu(
    sender: Path, destination: tuple[str, int], receiver: Path, size: int, mtu: int
) -> None:
    """Check that a UDP socket gets an error for its first packet, and that the next one reaches port 5000.

    Linux reports the error to the socket only if the error quotes the socket's addresses and ports.
    """
    with open_socket(sender, socket.SOCK_DGRAM) as client, open_socket(receiver, socket.SOCK_DGRAM) as server:
        server.bind(("", 5000))
        client.connect(destination)
        client.send(b"a" * (size - 28))
        with pytest.raises(OSError, match="Message too long"):
            client.recv(100)
        client.connect(destination)  # The socket shows the MTU of its route only after a new lookup.
        assert client.getsockopt(socket.IPPROTO_IP, IP_MTU) == mtu
        client.send(b"b" * (size - 28))
        assert server.recv(size) == b"b" * (size - 28)
