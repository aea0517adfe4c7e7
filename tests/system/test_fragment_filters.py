"""The switch sees the port and the ICMP type 0 in a fragment, which must not get it past a filter."""

import contextlib
import socket
import struct

import pytest

from tests.support.traffic.frames import ipv6, packet_socket, socket_in, udp, udp6
from tests.support.traffic.pings import pings, until_addressed

pytestmark = pytest.mark.both_datapaths

SITE = """
name: fragments
networks: {lan: {subnets: [10.6.0.0/24, "fd00:6::/64"]}}
acls:
  low:
    - {direction: in, action: allow, stateful: false, protocol: udp, ports: 0-1023}
    - {direction: in, action: allow, stateful: false, protocol: icmp, icmp_type: 0}
  all:
    - {direction: in, action: allow, stateful: false, protocol: udp, ports: [0-1023, 1024-65535]}
  ssh:
    - {direction: in, action: allow, protocol: tcp, ports: 22}
  none:
    - {direction: in, action: deny, stateful: false, protocol: udp, ports: 0-65535}
    - {direction: in, action: allow}
nodes:
  fr-br: {kind: bridge}
"""
SETTINGS = {"guest": "", "client": "", "server": "dhcp_server: true", "open": "port_security: false"}
SETTINGS |= {name: f"acls: {name}" for name in ("low", "all", "none", "ssh")}
LARGE = b"x" * 2900
VERSIONS = pytest.mark.parametrize("version", [4, 6], ids=["IPv4", "IPv6"])


def address(name: str, version: int) -> str:
    number = list(SETTINGS).index(name) + 1
    return f"10.6.0.{number}" if version == 4 else f"fd00:6::{number}"


@pytest.fixture(scope="module", autouse=True)
def site(shared, tmp_path_factory):
    nodes = "".join(
        f"  fr-{name}: {{kind: namespace, bridge: fr-br, interfaces: {{eth0: {{network: lan, "
        f"ip: [{address(name, 4)}/24, '{address(name, 6)}/64'], {more}}}}}}}\n"
        for name, more in SETTINGS.items()
    )
    file = tmp_path_factory.mktemp("fragments") / "fragments.yaml"
    file.write_text(SITE + nodes)
    shared.apply(file)
    until_addressed(*(f"fr-{name}" for name in SETTINGS))


def arrives(source: tuple[str, int], to: tuple[str, int], version: int, data: bytes = LARGE) -> bool:
    """Send a datagram between two pairs of a name and a port."""
    family = socket.AF_INET if version == 4 else socket.AF_INET6
    with (
        socket_in(f"fr-{source[0]}", family, socket.SOCK_DGRAM) as sender,
        socket_in(f"fr-{to[0]}", family, socket.SOCK_DGRAM) as receiver,
    ):
        sender.bind(("", source[1]))
        receiver.bind(("", to[1]))
        receiver.settimeout(0.5)
        for _ in range(4):
            sender.sendto(data, (address(to[0], version), to[1]))
            with contextlib.suppress(TimeoutError):
                return receiver.recv(4000) == data
    return False


@VERSIONS
def test_a_range_from_port_0_admits_no_fragments_for_other_ports(version):
    assert arrives(("guest", 4000), ("low", 1000), version, b"small")
    assert not arrives(("guest", 4000), ("low", 5000), version)


def test_a_rule_for_all_ports_admits_fragments():
    assert arrives(("guest", 4000), ("all", 5000), 4)


@VERSIONS
def test_a_denial_from_port_0_drops_fragments(version):
    assert pings("fr-guest", address("none", version), "-s", "2900")
    assert not arrives(("guest", 4000), ("none", 5000), version)


def test_a_rule_for_ping_replies_admits_no_fragmented_request():
    assert pings("fr-low", address("guest", 4))
    assert pings("fr-guest", address("client", 4), "-s", "2900")
    assert not pings("fr-guest", address("low", 4), "-s", "2900")


@pytest.mark.parametrize(("version", "server", "client"), [(4, 67, 68), (6, 547, 546)], ids=["IPv4", "IPv6"])
def test_only_a_dhcp_server_may_send_its_replies_in_fragments(version, server, client):
    assert arrives(("guest", 4000), ("client", 4000), version)
    for ports in ((server, 4000), (4000, client)):
        assert arrives(("server", ports[0]), ("client", ports[1]), version)
        assert not arrives(("guest", ports[0]), ("client", ports[1]), version)


def mac(name: str) -> str:
    with packet_socket(f"fr-{name}", "eth0") as device:
        return device.getsockname()[4].hex(":")


def hidden_reply_arrives(source: str, to: str) -> bool:
    """Send a DHCPv6 reply whose first fragment ends between two headers of destination options.

    Check that both fragments reach the device, because only some kernels go on to reassemble them.
    """
    data = b"x" * 200
    ends = mac(source), mac(to), address(source, 6), address(to, 6)
    datagram = udp6(*ends, udp(547, 546, data))[14 + 40 :]
    padding = bytes([0, 1, 4, 0, 0, 0, 0])  # RFC 8200 section 4.2
    first = 1, bytes([socket.IPPROTO_DSTOPTS]) + padding  # The lowest bit announces more fragments.
    last = 8, bytes([socket.IPPROTO_UDP]) + padding + datagram
    with packet_socket(f"fr-{source}", "eth0") as device, packet_socket(f"fr-{to}", "eth0") as receiver:
        receiver.settimeout(0.5)
        for number in range(4):
            missing = set()
            for offset, part in (last, first):
                fragment = struct.pack("!BBHI", socket.IPPROTO_DSTOPTS, 0, offset, number) + part
                device.send(ipv6(*ends, socket.IPPROTO_FRAGMENT, fragment))
                missing.add(fragment)
            with contextlib.suppress(TimeoutError):
                while missing:
                    missing.discard(receiver.recv(4000)[14 + 40 :])
                return True
    return False


@pytest.mark.userspace_only  # The kernel datapath cannot tell such a first fragment from a later one.
def test_port_security_drops_a_reply_behind_extension_headers():
    assert hidden_reply_arrives("open", "client")
    assert not hidden_reply_arrives("guest", "client")


def test_an_inbound_acl_drops_a_reply_behind_extension_headers():
    assert hidden_reply_arrives("open", "client")
    assert not hidden_reply_arrives("guest", "ssh")
