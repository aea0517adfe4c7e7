"""Sends frames towards a host's IP stack, and observes which frames the stack receives."""

import json
import os
import socket
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

from tests.support.traffic import frames

ETHERTYPES = {0x0800: "IPv4", 0x0806: "ARP", 0x86DD: "IPv6"}

LINK_LOCAL_MACS = tuple(f"01:80:c2:00:00:{number:02x}" for number in (0, 2, 3, 14, 15))
"""A Linux bridge passes frames for most of these addresses to the host, whatever the frames contain."""


@contextmanager
def listening(pid: int | None = None) -> Iterator[Callable[[str], set[str]]]:
    """Listen at the IP stack of this network namespace, or of the network namespace of a process.

    The result is a function that returns what the stack has received from a MAC address since the last call.
    A packet socket for one EtherType receives a frame at the same point as the protocol's own handler: after
    tc filters, bridges and the kernel datapath (__netif_receive_skb_core in net/core/dev.c).
    """

    def open_sockets() -> list[socket.socket]:
        if pid is not None:
            descriptor = os.open(f"/proc/{pid}/ns/net", os.O_RDONLY)
            os.setns(descriptor, os.CLONE_NEWNET)
            os.close(descriptor)
        return [socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(kind)) for kind in ETHERTYPES]

    def received_from(mac: str) -> set[str]:
        received = set()
        for sock in sockets:
            with suppress(BlockingIOError):
                while True:
                    frame, (device, ethertype, *_) = sock.recvfrom(2048, socket.MSG_DONTWAIT)
                    if frame[6:12] == frames.octets(mac):
                        received.add(f"{ETHERTYPES[ethertype]} for {frame[:6].hex(':')} on {device}")
        return received

    with ExitStack() as stack, ThreadPoolExecutor(1) as thread:
        sockets = [stack.enter_context(sock) for sock in thread.submit(open_sockets).result()]
        for sock in sockets:
            sock.setsockopt(socket.SOL_SOCKET, 33, 1 << 23)  # SO_RCVBUFFORCE in asm-generic/socket.h
        yield received_from


def macs_of(links_json: str) -> set[str]:
    """Return the MAC addresses in the output of `ip -j link`."""
    return {link["address"] for link in json.loads(links_json) if link.get("link_type") == "ether"}


def frames_for_the_host(sender: frames.Host, host_macs: Iterable[str]) -> Iterator[bytes]:
    """Yield a UDP packet, an ARP request and a router advertisement for each MAC address of a host."""
    advertisement = bytes([64, 0, 0, 60]) + bytes(8)
    for mac in (*host_macs, frames.BROADCAST, frames.ALL_NODES_MAC, *LINK_LOCAL_MACS):
        yield frames.ipv4(sender.mac, mac, sender.ip, "192.0.2.1", 17, frames.udp(7000, 7000))
        yield frames.arp(sender.mac, op=1, sha=sender.mac, spa=sender.ip, tpa="192.0.2.1", dst=mac)
        yield frames.icmpv6(sender.mac, mac, sender.ip6, frames.ALL_NODES, 134, advertisement)


def commands_for_a_vm(host_macs: Iterable[str]) -> str:
    """Return shell commands with which a VM in 10.1.0.0/24 pings each MAC address that a host accepts."""
    macs = " ".join((*host_macs, frames.BROADCAST, *LINK_LOCAL_MACS[1::2]))
    neighbour = "arp -i eth0 -s 10.1.0.$n $mac"
    return f"n=200; for mac in {macs}; do n=$((n+1)); {neighbour}; ping -qc1 -W1 10.1.0.$n & done; wait"
