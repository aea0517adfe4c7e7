"""A guest that keeps an MTU of 1500 is told by its router, and is named if no router can tell it.

libvirt's test driver describes the VM, and the test writes its frames into the TAP device as QEMU would.
"""

import fcntl
import os
import select
import socket
import struct
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.traffic import frames
from tests.support.waiting import until
from vswitchctl.diagnostics.health.monitor import CACHE_INTERVAL
from vswitchctl.topology.load import load_text

pytestmark = pytest.mark.both_datapaths

GUEST, PEER = "52:54:00:aa:00:11", "02:00:00:00:00:12"
TOPOLOGY = """
name: small
networks:
  web: {subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"], mtu: 1450}
  db: {subnets: [10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"], mtu: 1450}
routers: {edge: {networks: [web, db]}}
nodes:
  br0: {kind: bridge}
  win: {kind: vm, domain: win, bridge: br0, interfaces: {"52:54:00:aa:00:11": {network: web}}}
  db1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: [10.2.0.11/24, "fd00:2::11/64"]}}}
"""
LIBVIRT = """
<node><domain type='test'>
  <name>win</name><uuid>00000000-0000-4000-8000-000000000011</uuid><memory>8192</memory><os><type>hvm</type></os>
  <devices><interface type='ethernet'>
    <mac address='52:54:00:aa:00:11'/><target dev='tap11'/><model type='e1000e'/>
  </interface></devices>
</domain></node>
"""

# These are from linux/if_tun.h and linux/virtio_net.h.
TUNSETIFF = 0x400454CA
TAP_WITH_VNET_HEADER = 0x5002
VNET_HEADER = struct.Struct("=BBHHHH")
PLAIN = bytes(VNET_HEADER.size)


@pytest.fixture
def libvirt(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "libvirt.xml").write_text(LIBVIRT)
    monkeypatch.setenv("VSWITCHCTL_LIBVIRT_URIS", f"test://{tmp_path}/libvirt.xml")


@pytest.fixture
def tap(libvirt: None, fresh_stack: Stack, tmp_path: Path) -> Iterator[int]:
    descriptor = os.open("/dev/net/tun", os.O_RDWR)
    try:
        fcntl.ioctl(descriptor, TUNSETIFF, struct.pack("16sH22x", b"tap11", TAP_WITH_VNET_HEADER))
        run("ip", "link", "set", "tap11", "up")
        (tmp_path / "small.yaml").write_text(TOPOLOGY)
        fresh_stack.apply(tmp_path / "small.yaml")
        yield descriptor
        fresh_stack.cli("destroy", "small", "--yes")
    finally:
        os.close(descriptor)


def exchange(tap: int, frame: bytes) -> list[bytes]:
    os.write(tap, PLAIN + frame)
    received = []
    while select.select([tap], [], [], 0.3)[0]:
        received.append(os.read(tap, 2000)[VNET_HEADER.size :])
    return received


def segments(destination: str, payload: int) -> bytes:
    """Return several TCP segments as one frame, as a guest with segmentation offload sends them."""
    tcp = struct.pack("!HHIIBBHHH", 40000, 80, 1, 1, 0x50, 0x10, 1000, 0, 0) + bytes(4 * payload)
    frame = frames.ipv4(GUEST, destination, "10.1.0.11", "10.1.0.12", socket.IPPROTO_TCP, tcp)
    return VNET_HEADER.pack(1, 1, 54, payload, 34, 16) + frame


def health(stack: Stack) -> dict[str, Any]:
    (part,) = [part for part in stack.get("/health") if part["kind"] == "vm-interface"]
    return dict(part)


def test_the_router_reports_the_mtu_and_status_names_the_rest(tap: int, fresh_stack: Stack) -> None:
    until(lambda: health(fresh_stack)["health"] == "ok", "the VM is connected")
    gateway = load_text(TOPOLOGY).require().gateway_mac("web")
    ipv4 = frames.ipv4(GUEST, gateway, "10.1.0.11", "10.2.0.11", 17, frames.udp(9, 9, bytes(1472)))
    ipv6 = frames.udp6(GUEST, gateway, "fd00:1::11", "fd00:2::11", frames.udp(9, 9, bytes(1452)))

    def is_told(frame: bytes, icmp: int, type_and_code: bytes) -> bool:
        expected = type_and_code + (1450).to_bytes(4)
        return any(
            one[icmp : icmp + 2] + one[icmp + 4 : icmp + 8] == expected for one in exchange(tap, frame)
        )

    until(lambda: is_told(ipv4, 34, b"\3\4"), "the guest gets 'fragmentation needed'")
    until(lambda: is_told(ipv6, 54, b"\2\0"), "the guest gets 'packet too big'")
    trace = "trace", "win", "db1", "--udp", "9", "--packet", "ip_src=10.1.0.11", "--size", "1500"
    assert "at most 1450 bytes" in fresh_stack.call(*trace).stdout

    os.write(tap, segments(PEER, payload=1410))
    time.sleep(CACHE_INTERVAL)
    assert health(fresh_stack)["health"] == "ok"

    os.write(tap, segments(PEER, payload=1440))
    until(lambda: "packets of 1480 bytes" in health(fresh_stack)["reason"], "the segments are noticed")
    exchange(tap, frames.ipv4(GUEST, PEER, "10.1.0.11", "10.1.0.12", 17, frames.udp(9, 9, bytes(1472))))
    until(lambda: "packets of 1500 bytes" in health(fresh_stack)["reason"], "the datagram is noticed")
    status = " ".join(fresh_stack.call("status").stdout.split())
    assert "VM win" in status and "Set the MTU to 1450 in the guest" in status
