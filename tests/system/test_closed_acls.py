"""Closing an ACL closes everything that it admitted, even if the guest stays silent."""

import contextlib
import socket
import struct
from pathlib import Path

import pytest

from tests.support.daemon.appctl import appctl
from tests.support.scenarios.nat_protocols import ftp_data, ftp_session, udp_socket
from tests.support.traffic import frames
from tests.support.traffic.frames import Host, socket_in
from tests.support.traffic.pings import until_addressed
from tests.support.waiting import until
from vswitchctl.model.state.conntrack import ENDED
from vswitchctl.pipeline.conntrack_text import parse_connections

pytestmark = pytest.mark.both_datapaths

GUEST = Host("ca-guest", "02:00:00:00:09:01", "10.9.0.1", "2001:db8:9::1")
PEER = Host("ca-peer", "02:00:00:00:09:02", "10.9.0.2", "2001:db8:9::2")
FENCE_PORT = 7
FENCE = f"{{direction: in, action: allow, protocol: udp, ports: {FENCE_PORT}}}"
CLOSED = f"[{{direction: out, action: deny}}, {FENCE}]"


def applying(stack, tmp_path: Path):
    def apply(rules: str, settings: str = "") -> None:
        nodes = "".join(
            f"  {host.namespace}: {{kind: namespace, bridge: ca-br, interfaces: {{eth0: {{network: lan, "
            f"mac: '{host.mac}', ip: [{host.ip}/24, '{host.ip6}/64'], {more}}}}}}}\n"
            for host, more in ((GUEST, f"acls: guest, {settings}"), (PEER, ""))
        )
        file = tmp_path / "closing.yaml"
        file.write_text(
            "name: closing\nnetworks: {lan: {subnets: [10.9.0.0/24, '2001:db8:9::/64']}}\n"
            f"acls: {{guest: {rules}}}\nnodes:\n  ca-br: {{kind: bridge}}\n{nodes}"
        )
        stack.apply(file)
        until_addressed(GUEST.namespace, PEER.namespace)

    return apply


def entries(stack, datapath: str):
    dump = appctl(stack, "dpctl/dump-conntrack", "-m", f"{datapath}@ovs-{datapath}")
    return [entry for entry in parse_connections(dump) if entry.zone]


def until_blocked(stack, datapath: str) -> None:
    def is_blocked(entry) -> bool:
        return entry.original.destination_port == FENCE_PORT or (entry.mark & ENDED and not entry.has_helper)

    until(lambda: all(map(is_blocked, entries(stack, datapath))), "the daemon has blocked the connections")


def arrives(sender: socket.socket, receiver: socket.socket) -> bool:
    sender.send(b"data")
    receiver.settimeout(1.5)
    with contextlib.suppress(TimeoutError):
        return receiver.recv(100) == b"data"
    return False


def connects(namespace: str, address) -> bool:
    with socket_in(namespace, socket.AF_INET, socket.SOCK_STREAM) as attempt:
        attempt.settimeout(1.5)
        return attempt.connect_ex(address) == 0


FTP = f"[{{direction: out, action: allow, protocol: tcp, ports: 21}}, {FENCE}]"


@pytest.mark.parametrize("before", [(FTP, ""), (CLOSED, "audit: true")], ids=["rule", "audit"])
def test_ftp_keeps_neither_a_data_connection_nor_an_expectation(stack, tmp_path, datapath, before) -> None:
    apply = applying(stack, tmp_path)
    apply(*before)
    with (
        ftp_session(GUEST.namespace, PEER.namespace, PEER.ip) as session,
        ftp_data(GUEST.namespace, PEER.namespace, session, active=True) as (peer_end, guest_end),
        socket_in(GUEST.namespace, socket.AF_INET, socket.SOCK_STREAM) as service,
    ):
        service.bind(("", 2222))
        service.listen()
        session[0].sendall(b"PORT 10,9,0,1,8,174\r\n")
        assert session[1].recv(100).startswith(b"PORT")
        assert arrives(peer_end, guest_end)
        apply(CLOSED)
        until_blocked(stack, datapath)
        assert not connects(PEER.namespace, (GUEST.ip, 2222))
        assert not arrives(peer_end, guest_end)
        assert not arrives(guest_end, peer_end)


def test_a_transfer_survives_a_change_that_still_allows_its_control_connection(
    stack, tmp_path, datapath
) -> None:
    apply = applying(stack, tmp_path)
    server = "{direction: in, action: allow, protocol: tcp, ports: 21}, {direction: out, action: deny}"
    apply(f"[{{direction: in, action: allow, protocol: udp}}, {server}]")
    with (
        ftp_session(PEER.namespace, GUEST.namespace, GUEST.ip) as session,
        ftp_data(PEER.namespace, GUEST.namespace, session, active=True) as data,
        udp_socket(PEER.namespace) as stream,
    ):
        stream.sendto(b"revoked", (GUEST.ip, 9))
        until(
            lambda: any(entry.protocol == "udp" for entry in entries(stack, datapath)),
            "the stream is tracked",
        )
        apply(f"[{server}]")
        until(lambda: any(entry.mark & ENDED for entry in entries(stack, datapath)), "the stream is blocked")
        assert arrives(*data)
        assert arrives(*reversed(data))


def test_a_download_stops_although_inbound_traffic_has_no_rules(stack, tmp_path, datapath) -> None:
    apply = applying(stack, tmp_path)
    apply("[{direction: out, action: allow, protocol: tcp, ports: 21}]")
    with (
        ftp_session(GUEST.namespace, PEER.namespace, PEER.ip) as session,
        ftp_data(GUEST.namespace, PEER.namespace, session, active=False) as (guest_end, peer_end),
    ):
        assert arrives(peer_end, guest_end)
        apply("[{direction: out, action: deny}]")
        until_blocked(stack, datapath)
        peer_end.send(b"more")
        assert not arrives(guest_end, peer_end)


def test_tftp_keeps_no_transfer(stack, tmp_path, datapath) -> None:
    apply = applying(stack, tmp_path)
    apply(f"[{{direction: out, action: allow, protocol: udp, ports: 69}}, {FENCE}]")
    with (
        udp_socket(GUEST.namespace) as reader,
        udp_socket(PEER.namespace, 69) as listener,
        udp_socket(PEER.namespace) as transfer,
        udp_socket(PEER.namespace) as second,
    ):
        reader.sendto(b"\0\1boot\0octet\0", (PEER.ip, 69))
        _, client = listener.recvfrom(100)
        transfer.connect(client)
        second.connect(client)
        assert arrives(transfer, reader)
        apply(CLOSED)
        until_blocked(stack, datapath)
        assert not arrives(transfer, reader)
        assert not arrives(second, reader)


def test_a_silent_tcp_client_receives_nothing_more(stack, tmp_path, datapath) -> None:
    apply = applying(stack, tmp_path)
    allowed = f"[{{direction: out, action: allow, protocol: tcp}}, {FENCE}]"
    apply(allowed)
    with (
        socket_in(PEER.namespace, socket.AF_INET, socket.SOCK_STREAM) as listener,
        socket_in(GUEST.namespace, socket.AF_INET, socket.SOCK_STREAM) as client,
    ):
        listener.bind(("", 8000))
        listener.listen()
        client.connect((PEER.ip, 8000))
        with listener.accept()[0] as server:
            assert arrives(client, server)
            apply(CLOSED)
            until_blocked(stack, datapath)
            assert not arrives(server, client)
            apply(allowed)
            client.send(b"again")
            server.settimeout(30)
            assert server.recv(100) == b"again", "the connection goes on if the rule returns"


def test_replies_of_protocols_without_ports_stop_too(stack, tmp_path, datapath) -> None:
    def packets(me: Host, other: Host, echo: int, echo6: int) -> dict[str, bytes]:
        ping = struct.pack("!BBHHH", echo, 0, 0xFFFF - (echo << 8) - 10, 9, 1)
        ends = me.mac, other.mac, me.ip, other.ip
        return {
            "ping": frames.ipv4(*ends, 1, ping),
            "ping6": frames.icmpv6(me.mac, other.mac, me.ip6, other.ip6, echo6, struct.pack("!HH", 9, 1)),
            "esp": frames.ipv4(*ends, 50, bytes(16)),
            "esp6": frames.ipv6(me.mac, other.mac, me.ip6, other.ip6, 50, bytes(16)),
        }

    def fences(me: Host, other: Host) -> list[bytes]:
        """Return two frames, because the first can overtake those that the switch reads in the same batch."""
        ends = me.mac, other.mac, me.ip, other.ip
        return [frames.ipv4(*ends, 17, frames.udp(FENCE_PORT, FENCE_PORT, text)) for text in (b"1", b"2")]

    apply = applying(stack, tmp_path)
    apply(f"[{{direction: out, action: allow}}, {FENCE}]")
    requests, replies = packets(GUEST, PEER, 8, 128), packets(PEER, GUEST, 0, 129)
    assert frames.delivered(GUEST, requests, PEER, *fences(GUEST, PEER)) == set(requests)
    assert frames.delivered(PEER, replies, GUEST, *fences(PEER, GUEST)) == set(replies)
    apply(f"[{{direction: out, action: allow, protocol: udp, ports: {FENCE_PORT}}}, {FENCE}]")
    until_blocked(stack, datapath)
    assert not frames.delivered(PEER, replies, GUEST, *fences(PEER, GUEST))
