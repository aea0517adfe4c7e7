"""The exemptions from ACLs end at the local link, and a denied peer has no way in by link-local IPv6."""

import itertools
import socket

import pytest

from tests.support.traffic import frames
from tests.support.traffic.frames import Host
from tests.support.traffic.pings import until_addressed
from vswitchctl.model.document.derived_macs import gateway_mac

pytestmark = pytest.mark.both_datapaths

TOPOLOGY = """
name: exempt
networks:
  near: {subnets: [10.7.1.0/24, "2001:db8:71::/64"], gateway: [10.7.1.254, "2001:db8:71::fe"]}
  far: {subnets: [10.7.2.0/24, "2001:db8:72::/64"], gateway: [10.7.2.254, "2001:db8:72::fe"]}
routers: {r: {networks: [near, far]}}
acls:
  closed:
    - {direction: in, action: allow, protocol: udp, ports: 7}
    - {direction: out, action: allow, protocol: udp, ports: 7}
  picky:
    - {direction: in, action: allow, protocol: udp, ports: 7}
    - {direction: in, action: deny, from: {interface: "ex-bad:eth0"}}
    - {direction: in, action: deny, protocol: udp, ports: [9, 11], from: {network: near}}
    - {direction: in, action: deny, protocol: udp, ports: 10, from: {network: far}}
    - {direction: in, action: allow}
    - {direction: out, action: allow, protocol: udp, ports: 7}
    - {direction: out, action: deny, to: {interface: "ex-bad:eth0"}}
    - {direction: out, action: allow}
nodes:
  ex-br: {kind: bridge}
"""


def host(name: str, network: int, number: int) -> Host:
    return Host(
        name,
        f"02:00:00:07:0{network}:0{number}",
        f"10.7.{network}.{number}",
        f"2001:db8:7{network}::{number}",
    )


GUEST, PICKY, BAD, GOOD = (
    host(f"ex-{name}", 1, n) for n, name in enumerate(("guest", "picky", "bad", "good"), 1)
)
STRANGER, SERVER = host("ex-stranger", 2, 1), host("ex-server", 2, 2)
CLOSED_SERVER, RELAY = host("ex-closed", 1, 5), host("ex-relay", 2, 3)
SETTINGS = {
    GUEST: "acls: closed",
    PICKY: "acls: picky",
    BAD: "",
    GOOD: "",
    STRANGER: "port_security: false",
    SERVER: "dhcp_server: true",
    CLOSED_SERVER: "dhcp_server: true, acls: closed",
    RELAY: "dhcp_server: true, acls: closed",
}
_numbers = itertools.count(1)


def network_of(member: Host) -> str:
    return "near" if member.ip.startswith("10.7.1.") else "far"


@pytest.fixture(scope="module", autouse=True)
def applied(shared, tmp_path_factory):
    file = tmp_path_factory.mktemp("exempt") / "exempt.yaml"
    nodes = (
        f"  {one.namespace}: {{kind: namespace, bridge: ex-br, interfaces: {{eth0: {{"
        f"network: {network_of(one)}, mac: '{one.mac}', ip: [{one.ip}/24, '{one.ip6}/64'], {more}}}}}}}\n"
        for one, more in SETTINGS.items()
    )
    file.write_text(TOPOLOGY + "".join(nodes))
    shared.apply(file)
    until_addressed(*(one.namespace for one in SETTINGS))


def macs(sender: Host, receiver: Host) -> tuple[str, str]:
    is_routed = network_of(sender) != network_of(receiver)
    return sender.mac, gateway_mac("exempt", network_of(sender)) if is_routed else receiver.mac


def arriving(sender: Host, receiver: Host, build) -> set[str]:
    """Send the frames that `build` makes from a mark, and name those whose mark reaches the receiver."""
    prefix = b"mark %d " % next(_numbers)
    tried = build(lambda name: prefix + name.encode() + b";")
    ends = *macs(sender, receiver), sender.ip, receiver.ip
    heard = b""
    with (
        frames.packet_socket(receiver.namespace, "eth0") as hearing,
        frames.packet_socket(sender.namespace, "eth0") as sending,
    ):
        for frame in tried.values():
            sending.send(frame)
        frames.Upcalls().wait()
        # The first fence can overtake the frames that the switch reads in the same batch.
        for fence in (prefix + b"first fence", prefix + b"second fence"):
            sending.send(frames.ipv4(*ends, 17, frames.udp(7, 7, fence)))
            while fence not in heard:
                frame, (_, _, kind, *_) = hearing.recvfrom(2000)
                heard += frame if kind != socket.PACKET_OUTGOING else b""
    return {name for name in tried if prefix + name.encode() + b";" in heard}


def link_protocols(sender: Host, receiver: Host, *, replies: bool, source: Host | None = None):
    def build(mark):
        ends4 = *macs(sender, receiver), (source or sender).ip, receiver.ip
        ends6 = *macs(sender, receiver), (source or sender).ip6, receiver.ip6
        order = slice(None, None, -1 if replies else 1)
        return {
            "DHCP": frames.ipv4(*ends4, 17, frames.udp(*(68, 67)[order], mark("DHCP"))),
            "DHCPv6": frames.udp6(*ends6, frames.udp(*(546, 547)[order], mark("DHCPv6"))),
            **{
                str(kind): frames.icmpv6(*ends6, kind, bytes(20) + mark(str(kind)))
                for kind in (130, 131, 132, 133, 143)
            },
        }

    return build


def test_a_closed_guest_sends_nothing_through_a_router() -> None:
    assert not arriving(GUEST, STRANGER, link_protocols(GUEST, STRANGER, replies=False))


def test_a_closed_guest_receives_nothing_through_a_router() -> None:
    assert not arriving(STRANGER, GUEST, link_protocols(STRANGER, GUEST, replies=True))


def test_a_forged_neighbour_s_address_does_not_make_a_routed_packet_local() -> None:
    assert not arriving(STRANGER, GUEST, link_protocols(STRANGER, GUEST, replies=True, source=GOOD))


def test_dhcp_with_a_declared_server_crosses_a_router() -> None:
    assert arriving(GUEST, SERVER, link_protocols(GUEST, SERVER, replies=False)) == {"DHCP", "DHCPv6"}
    assert arriving(SERVER, GUEST, link_protocols(SERVER, GUEST, replies=True)) == {"DHCP", "DHCPv6"}


def datagrams(sender: Host, receiver: Host, *port_pairs: tuple[int, int], ip4=None, ip6=None):
    """Build a datagram for each pair of ports, in the IP version whose DHCP has the larger one."""

    def build(mark):
        built = {}
        for ports in port_pairs:
            name = "{}>{}".format(*ports)
            udp = frames.udp(*ports, mark(name))
            if max(ports) > 500:
                built[name] = frames.udp6(*macs(sender, receiver), *(ip6 or (sender.ip6, receiver.ip6)), udp)
            else:
                built[name] = frames.ipv4(
                    *macs(sender, receiver), *(ip4 or (sender.ip, receiver.ip)), 17, udp
                )
        return built

    return build


REQUESTS = (68, 67), (546, 547)
REPLIES = (67, 68), (547, 546)
RELAYED = (67, 67), (547, 547)
OTHERS = (69, 67), (68, 53), (67, 53), (548, 547), (546, 553), (547, 553)


def test_a_closed_server_answers_clients_that_have_no_address() -> None:
    asking = {"ip4": ("0.0.0.0", "255.255.255.255"), "ip6": ("fe80::ff:fe07:101", "ff02::1:2")}
    requests = datagrams(GUEST, CLOSED_SERVER, *REQUESTS, **asking)
    assert arriving(GUEST, CLOSED_SERVER, requests) == {"68>67", "546>547"}
    answering = {
        "ip4": (CLOSED_SERVER.ip, "255.255.255.255"),
        "ip6": ("fe80::ff:fe07:105", "fe80::ff:fe07:101"),
    }
    replies = datagrams(CLOSED_SERVER, GUEST, *REPLIES, **answering)
    assert arriving(CLOSED_SERVER, GUEST, replies) == {"67>68", "547>546"}


@pytest.mark.parametrize("client", [GUEST, GOOD, STRANGER], ids=lambda client: client.namespace)
def test_a_closed_server_renews_leases_and_opens_nothing_else(client: Host) -> None:
    requests = datagrams(client, CLOSED_SERVER, *REQUESTS, *OTHERS)
    assert arriving(client, CLOSED_SERVER, requests) == {"68>67", "546>547"}
    replies = datagrams(CLOSED_SERVER, client, *REPLIES, *(pair[::-1] for pair in OTHERS))
    assert arriving(CLOSED_SERVER, client, replies) == {"67>68", "547>546"}


def test_a_closed_relay_and_a_closed_server_reach_each_other() -> None:
    for sender, receiver in ((RELAY, CLOSED_SERVER), (CLOSED_SERVER, RELAY)):
        assert arriving(sender, receiver, datagrams(sender, receiver, *RELAYED, *OTHERS)) == {
            "67>67",
            "547>547",
        }


def test_a_closed_server_hears_no_stranger_from_beyond_the_topology() -> None:
    foreign = {"ip4": ("203.0.113.5", CLOSED_SERVER.ip), "ip6": ("2001:db8:99::5", CLOSED_SERVER.ip6)}
    requests = datagrams(STRANGER, CLOSED_SERVER, *REQUESTS, *RELAYED, **foreign)
    assert not arriving(STRANGER, CLOSED_SERVER, requests)


def test_a_closed_guest_beside_a_server_receives_no_requests() -> None:
    assert not arriving(CLOSED_SERVER, GUEST, datagrams(CLOSED_SERVER, GUEST, *REQUESTS, *RELAYED))


def test_verify_agrees_with_the_exemptions(shared) -> None:
    shared.cli("verify", "exempt")


def test_mld_reaches_the_groups_of_the_link() -> None:
    def build(mark):
        ends = GOOD.mac, "33:33:00:00:00:01", "fe80::ff:fe07:104", "ff02::1"
        return {"query": frames.icmpv6(*ends, 130, bytes(20) + mark("query"))}

    assert arriving(GOOD, GUEST, build) == {"query"}


def link_local(sender: Host, receiver: Host):
    def build(mark):
        ends = sender.mac, receiver.mac, "fe80::5c3a:91d2:7be4:a680", "fe80::77a1:91d2:7be4:1"
        return {
            str(port): frames.udp6(*ends, frames.udp(next(_numbers) + 3000, port, mark(str(port))))
            for port in (8, 9, 10)
        }

    return build


def test_a_rule_that_denies_an_interface_denies_its_link_local_traffic() -> None:
    assert not arriving(BAD, PICKY, link_local(BAD, PICKY))
    assert not arriving(PICKY, BAD, link_local(PICKY, BAD))
    assert arriving(PICKY, GOOD, link_local(PICKY, GOOD)) == {"8", "9", "10"}


def test_a_rule_that_denies_a_network_denies_the_link_local_traffic_of_that_network_alone() -> None:
    assert arriving(GOOD, PICKY, link_local(GOOD, PICKY)) == {"8", "10"}
