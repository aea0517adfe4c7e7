"""An endpoint learns of a new IPv4 address when it renews, and gains nothing else from its old address."""

import contextlib
import json
import socket
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack, kill
from tests.support.scenarios.dhcp_network import (
    GATEWAY,
    SERVICES,
    apply_endpoints,
    dnsmasq_pids,
    service_directory,
    write_topology,
)
from tests.support.scenarios.service_isolation import (
    SENDER,
    VICTIM,
    apply_network,
    ask_service,
    capture,
    dhcp4_frame,
    send_to_service,
)
from tests.support.traffic import frames
from tests.support.traffic.dhcp_clients import RENEW, Dhcp6Client, dhcp4_message, lease_ipv4, resolve
from tests.support.traffic.pings import until_addressed
from tests.support.waiting import until
from vswitchctl.drivers.dnsmasq.instance import lock_directory

pytestmark = pytest.mark.both_datapaths

MAC, OLD_ADDRESS = "02:00:00:00:00:11", "10.1.0.11"
REQUEST, ACK, NAK = bytes([53, 1, 3]), 5, 6


def exchange(frame: bytes, offset: int, expected: bytes) -> bytes:
    """Send a frame from web1 until a frame arrives that has the expected bytes, and return that frame."""
    replies: list[bytes] = []
    with frames.packet_socket("web1", "eth0") as client:
        client.settimeout(0.3)

        def is_answered() -> bool:
            client.send(frame)
            with contextlib.suppress(TimeoutError):
                while not (reply := client.recv(2000)).startswith(expected, offset):
                    pass
                replies.append(reply)
            return bool(replies)

        until(is_answered, "a reply arrives")
    return replies[0]


def resolve_server(destination_mac: str) -> str:
    """Send an ARP request for the original server from the old address, and return the server's MAC."""
    client, server = frames.octets(MAC) + socket.inet_aton(OLD_ADDRESS), socket.inet_aton(GATEWAY)
    header = bytes.fromhex("0001 0800 06 04 00")
    request = frames.ethernet(MAC, destination_mac, 0x0806, header + b"\1" + client + bytes(6) + server)
    reply = exchange(request, 14, header + b"\2")
    assert reply[28:42] == server + client
    return reply[22:28].hex(":")


def renew_and_rebind(server_mac: str, reply_address: str) -> list[int]:
    """Return the types of the replies to a unicast and a broadcast request from the old address."""
    reply_types = []
    for mac, address in ((server_mac, GATEWAY), (frames.BROADCAST, "255.255.255.255")):
        datagram = frames.udp(68, 67, dhcp4_message(MAC, REQUEST, ciaddr=OLD_ADDRESS))
        request = frames.ipv4(MAC, mac, OLD_ADDRESS, address, 17, datagram)
        reply_types.append(
            exchange(request, 30, socket.inet_aton(reply_address) + bytes([0, 67, 0, 68]))[284]
        )
    return reply_types


@pytest.mark.parametrize(
    ("subnet", "port_security"), [pytest.param(1, True, marks=pytest.mark.ci), (2, True), (2, False)]
)
def test_a_renewal_of_the_old_address_is_refused(
    stack: Stack, tmp_path: Path, subnet: int, port_security: bool
) -> None:
    def apply(subnet: int, host: int) -> None:
        file = write_topology(tmp_path, web1=host)
        topology = json.loads(
            file.read_text().replace("10.1.", f"10.{subnet}.").replace("fd00:1", f"fd00:{subnet}")
        )
        topology["acls"] = {"closed": [{"direction": way, "action": "deny"} for way in ("in", "out")]}
        topology["nodes"]["web1"]["interfaces"]["eth0"].update(
            mac=MAC, acls=["closed"], port_security=port_security
        )
        file.write_text(json.dumps(topology))
        stack.apply(file)
        until_addressed("web1", service_directory().name)

    apply(1, 11)
    run("ip", "netns", "exec", service_directory().name, "sysctl", "-w", "net.ipv4.conf.all.rp_filter=2")
    server_mac, client = resolve_server(frames.BROADCAST), Dhcp6Client("web1")
    assert renew_and_rebind(server_mac, OLD_ADDRESS) == [ACK, ACK]
    assert client.lease() == "fd00:1::11"
    # The learned default route must not keep the daemon from setting the namespace's new default route.
    until(
        lambda: run("ip", "-n", "web1", "-6", "route", "show", "default", "proto", "ra"),
        "a router is advertised",
    )

    apply(subnet, 21)

    if port_security:
        assert resolve_server(frames.BROADCAST if subnet == 1 else server_mac) == server_mac
        service_mac = run("ip", "-br", "-n", service_directory().name, "link", "show", "eth0").split()[2]
        assert resolve_server(service_mac) == service_mac
    for reply_address in ("255.255.255.255", OLD_ADDRESS):
        assert renew_and_rebind(server_mac, reply_address) == [NAK, NAK]
    assert lease_ipv4("web1") == f"10.{subnet}.0.21"
    assert client.lifetimes(RENEW, "fd00:1::11") == {"fd00:1::11": 0, f"fd00:{subnet}::21": 3600}


def test_a_foreign_source_address_reaches_neither_the_service_nor_its_owner(
    stack: Stack, tmp_path: Path
) -> None:
    service = apply_network(stack, tmp_path, acls=False)
    requests = [
        dhcp4_frame(dhcp4_message(SENDER.mac, options, ciaddr=VICTIM.ip), VICTIM.ip)
        for options in (REQUEST, bytes([53, 1, 1]), bytes([53, 1, 8]))
    ]
    requests.append(frames.ipv4(SENDER.mac, VICTIM.mac, VICTIM.ip, VICTIM.ip, 17, frames.udp(68, 67)))
    with capture(service.namespace) as at_service, capture(VICTIM.namespace) as at_victim:
        send_to_service(service, *requests)
        ask_service(VICTIM, service)

    sources = [frame[26:30] for frame in at_service if frame[34:38] == bytes([0, 68, 0, 67])]
    assert sources == [bytes(4)] * len(requests)
    dhcp_frames = [
        frame for frame in at_victim if frame[34:38] in (bytes([0, 68, 0, 67]), bytes([0, 67, 0, 68]))
    ]
    assert [(frame[:6].hex(":"), frame[284]) for frame in dhcp_frames] == [(frames.BROADCAST, NAK)]


def test_dns_replies_reach_the_new_owner_of_an_address(stack: Stack, tmp_path: Path) -> None:
    for name in ("old", "new"):
        apply_endpoints(stack, tmp_path, **{name: 11})
        for server in (GATEWAY, "fd00:1::1"):
            assert resolve(name, f"{name}.web.internal", server) == "10.1.0.11"


def test_a_query_is_not_rejected_while_dnsmasq_restarts(stack: Stack, tmp_path: Path) -> None:
    service = apply_network(stack, tmp_path, acls=False)
    ask_service(SENDER, service)
    with lock_directory(SERVICES):  # The keeper cannot start dnsmasq without this lock.
        kill(*dnsmasq_pids())
        for family, address in ((socket.AF_INET, service.ip), (socket.AF_INET6, service.ip6)):
            with frames.socket_in(SENDER.namespace, family, socket.SOCK_DGRAM) as client:
                client.settimeout(0.5)
                client.connect((address, 53))
                client.send(b"query")
                with pytest.raises(TimeoutError):
                    client.recv(512)
    until(dnsmasq_pids, "dnsmasq runs again")
