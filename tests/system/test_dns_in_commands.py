"""Commands in a namespace resolve names as a VM does, and the host hears the multicast DNS of a guest."""

import socket
import struct
from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.traffic import frames
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

TOPOLOGY = """
name: names
networks:
  web:
    subnets: 10.1.0.0/24
    dhcp: {resolvers: [], search: corp.example, records: {api.corp.example: 10.1.0.99}}
  lab: {subnets: 10.2.0.0/24}
  lan: {subnets: [10.3.0.0/24, "fd00:3::/64"]}
nodes:
  br0: {kind: bridge}
  h1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  shop_db: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}
  plain1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lab, ip: 10.2.0.11/24}}}
  plain2: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lab, ip: 10.2.0.12/24}}}
  guest:
    kind: namespace
    bridge: br0
    interfaces: {eth0: {network: lan, mac: "02:00:00:00:03:11", ip: [10.3.0.11/24, "fd00:3::11/64"]}}
  host:
    kind: host-port
    bridge: br0
    interfaces: {lan0: {network: lan, ip: [10.3.0.250/24, "fd00:3::250/64"], acls: datagrams}}
acls:
  datagrams: [{direction: in, action: allow, protocol: udp}]
"""
GUEST_MAC = "02:00:00:00:03:11"


@pytest.fixture
def site(stack: Stack, tmp_path: Path) -> Stack:
    file = tmp_path / "names.yaml"
    file.write_text(TOPOLOGY)
    stack.apply(file)
    return stack


def test_a_shell_resolves_the_names_of_its_network_and_of_its_topology(site: Stack) -> None:
    def resolve(node: str, name: str) -> str:
        return site.call("exec", node, "sh", "-c", f"getent hosts {name}").stdout.partition(" ")[0]

    files = [Path("/etc", name) for name in ("hosts", "resolv.conf", "nsswitch.conf")]
    before = [file.read_bytes() for file in files]
    (listed,) = [one["dns_name"] for one in site.json("show", "interfaces") if one["node"] == "shop_db"]
    assert listed == "shop-db.web.internal"
    assert listed in site.cli("show", "interfaces")
    until(lambda: resolve("h1", listed) == "10.1.0.12", "the DNS service replies")
    assert resolve("h1", "shop-db") == "10.1.0.12"
    assert resolve("h1", "api") == "10.1.0.99"
    assert resolve("plain1", "plain2") == "10.2.0.12"
    assert resolve("plain1", "localhost") in ("127.0.0.1", "::1")
    assert [file.read_bytes() for file in files] == before


def datagram_to(group: str, port: int) -> bytes:
    datagram = frames.udp(5353, port)
    if ":" in group:
        return frames.udp6(GUEST_MAC, f"33:33:00:00:00:{group[-2:]}", "fe80::ff:fe00:311", group, datagram)
    mac = f"01:00:5e:00:00:{socket.inet_aton(group)[-1]:02x}"
    return frames.ipv4(GUEST_MAC, mac, "10.3.0.11", group, socket.IPPROTO_UDP, datagram)


def listen(group: str, port: int) -> socket.socket:
    index = socket.if_nametoindex("lan0")
    listener = socket.socket(socket.AF_INET6 if ":" in group else socket.AF_INET, socket.SOCK_DGRAM)
    if ":" in group:
        membership = socket.inet_pton(socket.AF_INET6, group) + struct.pack("i", index)
        listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, membership)
        listener.bind((group, port, 0, index))
    else:
        membership = socket.inet_aton(group) + struct.pack("4xi", index)
        listener.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, membership)
        listener.bind((group, port))
    return listener


def test_a_host_port_receives_multicast_dns_and_no_other_group(site: Stack) -> None:
    for mdns, other in (("224.0.0.251", "224.0.0.252"), ("ff02::fb", "ff02::fc")):
        with (
            frames.packet_socket("guest", "eth0") as guest,
            listen(mdns, 5353) as responder,
            listen(mdns, 5354) as other_port,
            listen(other, 5353) as other_group,
        ):
            for group, port in ((mdns, 5354), (other, 5353), (mdns, 5353)):
                guest.send(datagram_to(group, port))
            responder.settimeout(scaled(10))
            assert responder.recv(100) == b"data"
            for closed in (other_port, other_group):
                closed.settimeout(scaled(0.2))
                with pytest.raises(TimeoutError):
                    closed.recv(100)
