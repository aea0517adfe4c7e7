"""Send FTP, TFTP, fragments and ICMP errors through each kind of NAT, on either datapath."""

import contextlib
import itertools
import re
import select
import socket
import struct
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.scenarios.nat import FAR, outside
from tests.support.traffic.frames import socket_in, udp
from tests.support.traffic.pings import until_pinged
from vswitchctl.pipeline.client_shares import port_offset

TOPOLOGY = """
name: protocols
tenants: {red: {}, site: {}}
networks:
  web: {tenant: red, subnets: [10.1.0.0/24], gateway: 10.1.0.1}
  wan: {tenant: site, subnets: [198.51.100.0/24], gateway: 198.51.100.2}
routers:
  red:
    tenant: red
    networks: [web]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.20-23
    floating: {198.51.100.11: np-floating}
    forwards:
      - {port: 21, to: np-server, address: 198.51.100.21}
      - {port: 68-71, protocol: udp, to: np-server, address: 198.51.100.21}
      - {port: 500, protocol: udp, to: "np-server:5000", address: 198.51.100.21}
      - {port: 5000-5002, protocol: udp, to: [np-server, np-client], address: 198.51.100.21}
acls:
  services:
    - {direction: in, action: allow, protocol: tcp, ports: 21}
    - {direction: in, action: allow, protocol: udp, ports: [69, 5000-5002]}
nodes:
  np-br: {kind: bridge}
  wan-out: {kind: uplink, interface: wan-out, network: wan}
  np-floating:
    {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: 10.1.0.11/24, acls: services}}}
  np-server:
    {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: 10.1.0.12/24, acls: services}}}
  np-client:
    {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: 10.1.0.13/24, acls: services}}}
  np-open: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: 10.1.0.14/24}}}
links:
  - {ends: [wan-out, np-br]}
  - {ends: ["np-floating:eth0", np-br]}
  - {ends: ["np-server:eth0", np-br]}
  - {ends: ["np-client:eth0", np-br]}
  - {ends: ["np-open:eth0", np-br]}
"""
FLOATING, SERVER, CLIENT, OPEN = "np-floating", "np-server", "np-client", "np-open"
FLOATING_IP, FORWARD_IP = "198.51.100.11", "198.51.100.21"

PATHS = {
    "source NAT": (OPEN, "far", FAR),
    "source NAT with an ACL": (CLIENT, "far", FAR),
    "from a floating IP": (FLOATING, "far", FAR),
    "to a floating IP": ("far", FLOATING, FLOATING_IP),
    "port forward": ("far", SERVER, FORWARD_IP),
    "hairpin": (CLIENT, SERVER, FORWARD_IP),
}
"""The client, the server, and the address at which the client reaches the server."""

LARGE = bytes(range(250)) * 12
FRAGMENT_SIZE = 1104
IP_MTU_DISCOVER, IP_PMTUDISC_DONT = 10, 0
"""These constants come from linux/in.h."""

_unused_ports = itertools.count(20000, 4)
"""No two checks use the same client port, so that each check opens a new connection."""


@contextlib.contextmanager
def applied(stack: Stack, folder: Path) -> Iterator[Path]:
    """Apply the topology with the site's router, and yield the topology file."""
    file = folder / "protocols.yaml"
    file.write_text(TOPOLOGY)
    with outside():
        stack.apply(file)
        until_pinged(OPEN, FAR, "the site's router is resolved")
        yield file
        stack.cli("destroy", "protocols", "--yes")


def _port_for_target(client: str, position: int) -> int:
    """Return an unused port from which a client reaches the first or the second target of the port range."""
    address = {"isp": "198.51.100.1", CLIENT: "198.51.100.21"}.get(client, FAR)
    return next(_unused_ports) + port_offset(address, position, 2)


def udp_socket(namespace: str, port: int = 0) -> socket.socket:
    """Open a UDP socket whose datagrams routers may fragment."""
    opened = socket_in(namespace, socket.AF_INET, socket.SOCK_DGRAM)
    opened.setsockopt(socket.IPPROTO_IP, IP_MTU_DISCOVER, IP_PMTUDISC_DONT)
    opened.bind(("", port or next(_unused_ports)))
    return opened


def _listen(namespace: str, port: int = 0) -> socket.socket:
    listener = socket_in(namespace, socket.AF_INET, socket.SOCK_STREAM)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.bind(("", port or next(_unused_ports)))
    listener.listen()
    return listener


@contextlib.contextmanager
def _connect(
    namespace: str, address: tuple[str, int], listener: socket.socket
) -> Iterator[tuple[socket.socket, socket.socket]]:
    """Yield the client's and the server's socket of a new TCP connection."""
    with socket_in(namespace, socket.AF_INET, socket.SOCK_STREAM) as client:
        client.connect(address)
        with listener.accept()[0] as server:
            server.settimeout(client.gettimeout())
            yield client, server


def _send_line(sender: socket.socket, receiver: socket.socket, line: str) -> str:
    """Send a line, and return the line that arrives."""
    sender.sendall(f"{line}\r\n".encode())
    return receiver.recv(200).decode().strip()


@contextlib.contextmanager
def ftp_session(client: str, server: str, address: str) -> Iterator[tuple[socket.socket, socket.socket]]:
    """Yield both sockets of an FTP control connection after the login."""
    with _listen(server, 21) as listener, _connect(client, (address, 21), listener) as (commands, replies):
        _send_line(replies, commands, "220 ready")
        _send_line(commands, replies, "USER anonymous")
        _send_line(replies, commands, "230 logged in")
        yield commands, replies


def _format_address(address: str, port: int) -> str:
    return f"{address.replace('.', ',')},{port >> 8},{port & 255}"


@contextlib.contextmanager
def ftp_data(
    client: str, server: str, session: tuple[socket.socket, socket.socket], *, active: bool
) -> Iterator[tuple[socket.socket, socket.socket]]:
    """Negotiate a data connection with PORT or PASV (RFC 959), and yield its two sockets."""
    commands, replies = session
    sender, receiver = session if active else (replies, commands)
    with _listen(client if active else server) as listener:
        offer = _format_address(sender.getsockname()[0], listener.getsockname()[1])
        if active:
            line = _send_line(commands, replies, f"PORT {offer}")
            assert _send_line(replies, commands, "200 accepted") == "200 accepted"
        else:
            assert _send_line(commands, replies, "PASV") == "PASV"
            line = _send_line(replies, commands, f"227 Entering Passive Mode ({offer})")
        *address, high, low = re.findall(r"\d+", line)[-6:]
        peer = receiver.getpeername()[0]
        assert ".".join(address) == peer
        with _connect(server if active else client, (peer, int(high) << 8 | int(low)), listener) as data:
            assert data[1].getpeername()[0] == sender.getpeername()[0]
            yield data


def check_ftp(client: str, server: str, address: str) -> None:
    """Transfer two files in each mode. The second transfer needs the adjusted sequence numbers."""
    for active in (True, False):
        with ftp_session(client, server, address) as session:
            for _ in range(2):
                with ftp_data(client, server, session, active=active) as data:
                    assert _send_line(*data, "file") == "file"


def check_tftp(client: str, server: str, address: str) -> None:
    """Read a small and a fragmented block, which the server sends from a new port (RFC 1350)."""
    with udp_socket(client) as reader, udp_socket(server, 69) as listener, udp_socket(server) as transfer:
        reader.sendto(b"\0\1boot\0octet\0", (address, 69))
        _, peer = listener.recvfrom(100)
        for block in (b"\0\3\0\1small", b"\0\3\0\2" + LARGE):
            transfer.sendto(block, peer)
            data, source = reader.recvfrom(9000)
            assert (data, source[0]) == (block, address)
            reader.sendto(b"\0\4" + block[2:4], source)
            assert transfer.recvfrom(100) == (b"\0\4" + block[2:4], peer)


def check_helpers_open_no_other_path() -> None:
    """Check that PORT cannot name another VM, and that only the server may use an expected connection."""
    for client, intruder in ((CLIENT, "far"), (OPEN, "isp")):
        with (
            ftp_session(client, "far", FAR) as (commands, replies),
            _listen(OPEN) as listener,
            socket_in(intruder, socket.AF_INET, socket.SOCK_STREAM) as attempt,
        ):
            port = listener.getsockname()[1]
            _send_line(commands, replies, f"PORT {_format_address('10.1.0.14', port)}")
            attempt.settimeout(1)
            assert attempt.connect_ex((replies.getpeername()[0], port)) != 0
            check_tftp(OPEN, "far", FAR)  # The SYN is no longer in transit after this exchange.
            assert not select.select([listener], [], [], 0)[0]


def _send_fragments(namespace: str, source_port: int, port: int, order: Sequence[int]) -> None:
    """Send the three fragments of a datagram to the port forwards. The kernel completes the IP header."""
    datagram = udp(source_port, port, LARGE)
    with socket_in(namespace, socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW) as raw:
        for index in order:
            start, end = index * FRAGMENT_SIZE, (index + 1) * FRAGMENT_SIZE
            offset = start // 8 | (0x2000 if end < len(datagram) else 0)
            header = struct.pack("!BBHHHBB6x", 0x45, 0, 0, source_port, offset, 64, socket.IPPROTO_UDP)
            raw.sendto(header + socket.inet_aton(FORWARD_IP) + datagram[start:end], (FORWARD_IP, 0))


def check_fragments(client: str, order: Sequence[int]) -> None:
    """Open connections with a fragmented datagram, to one port and to both targets of a port range."""
    for port, share, target, target_port in (
        (500, 0, SERVER, 5000),
        (5001, 0, SERVER, 5001),
        (5002, 1, CLIENT, 5002),
    ):
        source_port = _port_for_target(client, share)
        with udp_socket(client, source_port) as sender, udp_socket(target, target_port) as receiver:
            _send_fragments(client, next(_unused_ports), 5003, order)  # This port is not forwarded.
            _send_fragments(client, source_port, port, order)
            data, peer = receiver.recvfrom(9000)
            assert (data, peer[1]) == (LARGE, source_port)
            receiver.sendto(LARGE, peer)
            assert sender.recvfrom(9000) == (LARGE, (FORWARD_IP, port))
            for data in (b"no duplicate", LARGE[::-1]):
                sender.sendto(data, (FORWARD_IP, port))
                assert receiver.recvfrom(9000) == (data, peer)


def check_mapping_and_filtering() -> None:
    """Check that a VM keeps its address and port for all servers, and that only those servers can reply."""
    with udp_socket(OPEN) as client, udp_socket("far") as stranger:
        for _ in range(8):
            with udp_socket("far") as server:
                client.sendto(b"request", (FAR, server.getsockname()[1]))
                _, peer = server.recvfrom(100)
                assert peer == ("198.51.100.22", client.getsockname()[1])
                stranger.sendto(b"unsolicited", peer)
                server.sendto(b"reply", peer)
                assert client.recv(100) == b"reply"


def check_icmp_errors(client: str, server: str, address: str) -> None:
    """Check that 'port unreachable' arrives in both directions, and that the error keeps the mapping."""
    port = _port_for_target(client, 0)
    with udp_socket(client, port) as sender:
        _check_refused(sender, (address, 5000))
    with udp_socket(server, 5000) as receiver:
        with udp_socket(client, port) as sender:
            sender.sendto(b"request", (address, 5000))
        _check_refused(receiver, receiver.recvfrom(100)[1])
        with udp_socket(client, port) as sender:
            receiver.send(b"reply")
            assert sender.recv(100) == b"reply"


def _check_refused(sender: socket.socket, address: tuple[str, int]) -> None:
    sender.connect(address)
    sender.send(b"closed port")
    with pytest.raises(ConnectionRefusedError):
        sender.recv(100)
