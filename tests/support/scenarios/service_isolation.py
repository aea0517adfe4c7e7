"""A network with DHCP and without a router, in which one endpoint misuses the DHCP and DNS service."""

import contextlib
import json
import socket
from collections.abc import Iterator, Mapping
from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.dhcp_network import service_directory
from tests.support.traffic import frames
from tests.support.traffic.dhcp_clients import dhcp4_message, resolve
from tests.support.traffic.frames import Host
from tests.support.traffic.pings import until_addressed

SENDER = Host("sender", "02:00:00:00:00:11", "10.1.0.11", "fd00:1::11")
VICTIM = Host("victim", "02:00:00:00:00:12", "10.1.0.12", "fd00:1::12")
SERVICE_IP = "10.1.0.254"

DECLINE = bytes([53, 1, 4])
"""This DHCPv4 option sets the message type (RFC 2132 section 9.6)."""


def apply_network(stack: Stack, directory: Path, *, acls: bool) -> Host:
    """Apply the network, with or without ACLs that deny everything, and return its service."""
    nodes = {
        host.namespace: {
            "kind": "namespace",
            "tenant": "red",
            "interfaces": {
                "eth0": {
                    "network": "web",
                    "mac": host.mac,
                    "ip": [f"{host.ip}/24", f"{host.ip6}/64"],
                    "acls": ["closed"] if acls else [],
                }
            },
        }
        for host in (SENDER, VICTIM)
    }
    network = {"tenant": "red", "subnets": ["10.1.0.0/24", "fd00:1::/64"], "dhcp": {"resolvers": []}}
    topology = {
        "name": "guarded",
        "tenants": {"red": {}},
        "networks": {"web": network},
        "acls": {"closed": [{"direction": direction, "action": "deny"} for direction in ("in", "out")]},
        "nodes": {"br-a": {"kind": "bridge"}, **nodes},
        "links": [{"ends": [f"{name}:eth0", "br-a"]} for name in nodes],
    }
    file = directory / "guarded.json"
    file.write_text(json.dumps(topology))
    stack.apply(file)
    namespace = service_directory().name
    until_addressed(*nodes, namespace)
    (device,) = json.loads(run("ip", "-j", "-n", namespace, "address", "show", "eth0"))
    (ip6,) = (entry["local"] for entry in device["addr_info"] if entry["local"].startswith("fd00"))
    return Host(namespace, device["address"], SERVICE_IP, ip6)


def ask_service(host: Host, service: Host) -> None:
    """Send a query by each IP version. Its reply shows that the service has handled all earlier frames."""
    for address in (service.ip, service.ip6):
        assert resolve(host.namespace, "victim.web.internal", address) == VICTIM.ip


def send_to_service(service: Host, *sent_frames: bytes, namespace: str = SENDER.namespace) -> None:
    """Send frames, and wait until the service has handled them."""
    with frames.packet_socket(namespace, "eth0") as sending:
        for frame in sent_frames:
            sending.send(frame)
    ask_service(SENDER, service)


@contextlib.contextmanager
def capture(namespace: str) -> Iterator[list[bytes]]:
    """Yield a list that contains the frames that the namespace has received when the block ends."""
    received: list[bytes] = []
    with frames.packet_socket(namespace, "eth0") as listening:
        yield received
        listening.setblocking(False)
        with contextlib.suppress(BlockingIOError):
            while True:
                frame, address = listening.recvfrom(65535)
                if address[2] != socket.PACKET_OUTGOING:
                    received.append(frame)


def forwarded_to_victim(service: Host) -> set[str]:
    """Send packets for the victim to the service's MAC, and return the names of the packets that arrive."""
    packets: Mapping[str, bytes] = {
        name: build(SENDER.mac, service.mac, source, target, 17, frames.udp(*ports, name.encode()))
        for name, build, source, target, ports in (
            ("plain IPv4", frames.ipv4, SENDER.ip, VICTIM.ip, (7000, 7000)),
            ("plain IPv6", frames.ipv6, SENDER.ip6, VICTIM.ip6, (7000, 7000)),
            ("IPv4 to the port of DNS", frames.ipv4, SENDER.ip, VICTIM.ip, (53, 53)),
            ("IPv4 with the ports of DHCP", frames.ipv4, SENDER.ip, VICTIM.ip, (68, 67)),
            ("IPv6 with the ports of DHCP", frames.ipv6, SENDER.ip6, VICTIM.ip6, (546, 547)),
        )
    }
    ask_service(VICTIM, service)  # The service learns the victim's MAC address.
    with capture(VICTIM.namespace) as received:
        send_to_service(service, *packets.values())
        ask_service(VICTIM, service)
    return {name for name in packets if any(name.encode() in frame for frame in received)}


def dhcp4_frame(message: bytes, source: str = "0.0.0.0", mac: str = SENDER.mac) -> bytes:
    """Return a broadcast frame that carries a DHCPv4 request."""
    return frames.ipv4(mac, frames.BROADCAST, source, "255.255.255.255", 17, frames.udp(68, 67, message))


def declined_address(host: Host) -> bytes:
    """Return the options of a DECLINE that name the host's address and the server."""
    return bytes([50, 4, *socket.inet_aton(host.ip), 54, 4, *socket.inet_aton(SERVICE_IP)])


def decline_frame(host: Host, mac: str = SENDER.mac) -> bytes:
    """Return a frame from `mac` that declines the host's address in the host's name."""
    return dhcp4_frame(dhcp4_message(host.mac, DECLINE + declined_address(host)), mac=mac)
