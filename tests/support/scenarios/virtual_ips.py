"""A topology with virtual IPs, and the announcements that move them between endpoints."""

import contextlib
import re
from collections.abc import Iterator

from tests.support.commands import inside
from tests.support.traffic import frames
from tests.support.waiting import PATIENCE
from vswitchctl.runtime.time_scale import scaled

FLOATING = {4: "10.1.0.100", 6: "fd00:1::100"}

FAILOVER_SECONDS = scaled(1.0)
"""From the new holder's announcement until clients reach it."""
INTERVAL = 0.2
"""Seconds from one packet to the next."""

MACS = {"lb1": "02:00:00:00:01:01", "lb2": "02:00:00:00:01:02", "other": "02:00:00:00:01:03"}

TOPOLOGY = """\
name: floating
tenants: {red: {}}
networks:
  web: {tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"]}
  office: {tenant: red, subnets: [10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"]}
routers: {red: {tenant: red, networks: [web, office]}}
nodes:
  br-a: {kind: bridge}
  br-b: {kind: bridge}
  br-c: {kind: bridge}
  lb1:
    kind: namespace
    tenant: red
    interfaces:
      eth0:
        network: web
        ip: [10.1.0.11/24, "fd00:1::11/64"]
        mac: "02:00:00:00:01:01"
        allowed: &allowed
          - {ip: 10.1.0.100}
          - {ip: "fd00:1::100"}
          - {mac: "00:00:5e:00:01:07", ip: 10.1.0.107}
          - {ip: 10.1.0.107}
  lb2:
    kind: namespace
    tenant: red
    interfaces:
      eth0: {network: web, ip: [10.1.0.12/24, "fd00:1::12/64"], mac: "02:00:00:00:01:02", allowed: *allowed}
  other:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: web, ip: [10.1.0.13/24, "fd00:1::13/64"], mac: "02:00:00:00:01:03"}}
  near:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: office, ip: [10.2.0.11/24, "fd00:2::11/64"]}}
  far:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: office, ip: [10.2.0.12/24, "fd00:2::12/64"]}}
links:
  - {ends: ["lb1:eth0", br-a]}
  - {ends: ["near:eth0", br-a]}
  - {ends: ["lb2:eth0", br-b]}
  - {ends: ["other:eth0", br-b]}
  - {ends: ["far:eth0", br-c]}
  - {ends: [br-a, br-b]}
  - {ends: [br-b, br-c]}
"""


def announce(namespace: str, address: str, mac: str = "") -> None:
    """As keepalived does when it becomes master: gratuitous ARP, or an unsolicited advertisement."""
    mac = mac or MACS[namespace]
    if ":" in address:
        body = frames.neighbour(address, (frames.TARGET_OPTION, mac), flags=0x20000000)
        to = frames.ALL_NODES_MAC, address, frames.ALL_NODES
        frame = frames.icmpv6(mac, *to, 136, body)
    else:
        frame = frames.arp(mac, op=1, sha=mac, spa=address, tpa=address)
    with frames.packet_socket(namespace, "eth0") as sender:
        sender.send(frame)


@contextlib.contextmanager
def holding(namespace: str, address: str, *, silent: bool = False) -> Iterator[None]:
    """The machine has the address, and says so."""
    there = f"{address}/{128 if ':' in address else 32}", "dev", "eth0"
    inside("ip", "address", "add", *there, *(["nodad"] if ":" in address else []), namespace=namespace)
    try:
        if not silent:
            announce(namespace, address)
        yield
    finally:
        inside("ip", "address", "del", *there, namespace=namespace)


def reaches_soon(client: str, address: str) -> None:
    """By a packet of the first second, however late its answer comes on a busy machine."""
    ping = ("ping", "-c", "1", "-i", str(INTERVAL), "-w", f"{PATIENCE:.0f}", address)
    said = inside(*ping, namespace=client, check=False)  # one packet after the other until one is answered
    answered = re.search(r"icmp_seq=(\d+) (?:ttl|hlim)", said)
    assert answered is not None, said
    assert (int(answered[1]) - 1) * INTERVAL <= FAILOVER_SECONDS, said
