"""Encrypted tunnels between two lab hosts, observed with packet sockets on the underlay."""

import json
import socket
import struct
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import pytest

from tests.support.lab.labs import Lab
from tests.support.samples.encrypted_site import VNI, encrypted_site
from tests.support.traffic import frames
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.encryption import inner_address

DEVICE, WIREGUARD, VXLAN = "vswitchctl-wg", 6644, 4789
SECRET = b"top-secret-text!"
KEY_FILE = "/var/lib/vswitchctl/wireguard.key"
SO_RCVBUFFORCE = 33


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    file = tmp_path_factory.mktemp("encryption") / "site.json"
    file.write_text(json.dumps(encrypted_site()))
    with Lab(file).running() as lab:
        assert {host["datapath"] for host in lab.api("hv1", "/hosts")} == {"system"}
        until(lambda: pings(lab), "the tunnel works")
        yield lab


def apply(lab: Lab, document: dict[str, Any]) -> None:
    lab.file.write_text(json.dumps(document))
    lab.run("hv1", "vswitchctl", "apply", str(lab.file), "--yes")
    until(lambda: pings(lab), "the tunnel works")


def pings(lab: Lab, host: str = "hv1", source: str = "one", to: int = 2, size: int = 200) -> bool:
    options = "-c1", "-W3", "-Mdo", f"-s{size - 28}", f"-p{SECRET.hex()}"
    return lab.succeeds(host, "ip", "netns", "exec", source, "ping", *options, f"10.1.0.{to}")


def namespace_of(lab: Lab, host: str, endpoint: str = "") -> str:
    machine = lab.machine(host)
    return str(machine.path(f"/run/netns/{endpoint}")) if endpoint else f"/proc/{machine.pid}/ns/net"


@contextmanager
def capture(lab: Lab, host: str = "hv1", endpoint: str = "") -> Iterator[list[bytes]]:
    """Capture both directions of the underlay or of an endpoint. The list is filled at the end."""
    captured: list[bytes] = []
    with frames.packet_socket(namespace_of(lab, host, endpoint), "eth0" if endpoint else "eth1") as wire:
        wire.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 64 << 20)
        yield captured
        wire.setblocking(False)
        with suppress(BlockingIOError):
            while True:
                captured.append(wire.recv(65535))


def udp_ports(captured: list[bytes]) -> set[int]:
    """Return the destination ports of the UDP packets. No packet may be a fragment."""
    ipv4 = [frame for frame in captured if frame[12:14] == b"\x08\x00"]
    ipv6 = [frame for frame in captured if frame[12:14] == b"\x86\xdd"]
    assert not any(int.from_bytes(frame[20:22]) & 0x3FFF for frame in ipv4)
    assert not any(frame[20] == socket.IPPROTO_FRAGMENT for frame in ipv6)
    ports = [frame[36:38] for frame in ipv4 if frame[23] == socket.IPPROTO_UDP]
    ports += [frame[56:58] for frame in ipv6 if frame[20] == socket.IPPROTO_UDP]
    return set(map(int.from_bytes, ports))


def shows_secret(captured: list[bytes]) -> bool:
    return any(SECRET in frame for frame in captured)


def delivered_forgeries(lab: Lab) -> set[str]:
    """Send unencrypted VXLAN packets to hv1, and return the kinds of outer addresses that reach `one`."""

    def mac(host: str, device: str, *options: str) -> str:
        return json.loads(lab.run(host, "ip", "-j", *options, "link", "show", device))[0]["address"]

    addresses = {
        "underlay": ("192.0.2.2", "192.0.2.1"),
        "inner": (inner_address("hv2"), inner_address("hv1")),
        "mixed": (inner_address("hv2"), "192.0.2.1"),
    }
    outer_macs, sender = (mac("hv2", "eth1"), mac("hv1", "eth1")), mac("hv2", "eth0", "-n", "two")
    inner = {
        kind: frames.ethernet(sender, frames.BROADCAST, frames.EXPERIMENT, kind.encode())
        for kind in addresses
    }
    with (
        capture(lab, "hv1", "one") as received,
        frames.packet_socket(namespace_of(lab, "hv2"), "eth1") as wire,
    ):
        for kind, ips in addresses.items():
            payload = frames.udp(1234, VXLAN, struct.pack("!II", 8 << 24, VNI << 8) + inner[kind])
            wire.send(frames.ipv4(*outer_macs, *ips, socket.IPPROTO_UDP, payload))
        time.sleep(scaled(0.2))  # While WireGuard is down, no later frame can mark the end of the wait.
    return {kind for kind, frame in inner.items() if frame in received}


def endpoint_mtu(lab: Lab) -> int:
    return json.loads(lab.run("hv1", "ip", "-j", "-n", "one", "link", "show", "eth0"))[0]["mtu"]


def test_the_underlay_shows_only_wireguard_while_an_endpoint_sends_and_moves(lab: Lab) -> None:
    assert endpoint_mtu(lab) == 1390
    stream = "ping", "-q", "-i0.2", f"-w{scaled(60):.0f}", f"-p{SECRET.hex()}", "10.1.0.3"
    with capture(lab) as captured, lab.process("hv1", "ip", "netns", "exec", "one", *stream) as pinging:
        try:
            until(lambda: pings(lab, "hv2", "mover", to=1, size=1390), "the endpoint sends from hv2")
            lab.run("hv1", "vswitchctl", "migrate", "mover", "--to", "hv1")
            until(lambda: pings(lab, "hv1", "mover", to=2, size=1390), "the endpoint sends from hv1")
        finally:
            pinging.terminate()
    assert udp_ports(captured) == {WIREGUARD}
    assert max(map(len, captured)) == 14 + 1500
    assert not shows_secret(captured)


def test_a_forged_packet_is_not_delivered(lab: Lab) -> None:
    assert delivered_forgeries(lab) == set()


def test_a_peer_cannot_reach_other_services_through_wireguard(lab: Lab) -> None:
    with (
        frames.socket_in(namespace_of(lab, "hv1"), socket.AF_INET, socket.SOCK_DGRAM) as service,
        frames.socket_in(namespace_of(lab, "hv2"), socket.AF_INET, socket.SOCK_DGRAM) as peer,
    ):
        service.bind((inner_address("hv1"), 5000))
        peer.bind((inner_address("hv2"), 0))
        peer.sendto(b"filtered", service.getsockname())
        until(lambda: pings(lab), "a later packet has passed through WireGuard")
        lab.run("hv1", "tc", "qdisc", "del", "dev", DEVICE, "clsact")
        peer.sendto(b"unfiltered", service.getsockname())
        service.settimeout(scaled(5))
        assert service.recv(100) == b"unfiltered"
    until(lambda: lab.run("hv1", "tc", "filter", "show", "dev", DEVICE, "ingress"), "the filter is restored")


def test_nothing_passes_in_the_clear_without_the_device_and_the_daemon(lab: Lab) -> None:
    lab.run("hv1", "ip", "route", "replace", "default", "via", "192.0.2.2")
    lab.ok("fail", "daemon", "hv1")
    assert pings(lab), "forwarding does not need the daemon"
    for damage in (("set", DEVICE, "down"), ("delete", DEVICE)):
        with capture(lab) as captured:
            lab.run("hv1", "ip", "link", *damage)
            assert not pings(lab)
        assert udp_ports(captured) <= {WIREGUARD}
        assert not shows_secret(captured)
        assert delivered_forgeries(lab) == set()
    lab.ok("heal")
    until(lambda: pings(lab), "the daemon has restored the device")


def test_a_setting_that_admits_forged_packets_is_reported_and_refused(lab: Lab) -> None:
    setting = "net/ipv4/conf/eth1/route_localnet"
    lab.run(
        "hv1", "sysctl", f"{setting}=1", "net/ipv4/conf/all/rp_filter=0", "net/ipv4/conf/eth1/rp_filter=0"
    )
    try:
        assert delivered_forgeries(lab) == {"inner"}
        until(lambda: setting in lab.output("hv1", "vswitchctl", "status"), "status names the setting")
        lab.file.write_text(json.dumps(encrypted_site(port=4790)))
        assert "host 'hv1' cannot encrypt" in lab.output("hv1", "vswitchctl", "plan", str(lab.file))
    finally:
        lab.run("hv1", "sysctl", f"{setting}=0")
    until(lambda: lab.in_sync("hv1"), "the failure has ended")


def test_a_key_survives_a_power_cut_and_can_be_replaced(lab: Lab) -> None:
    key = lab.run("hv2", "cat", KEY_FILE)
    with capture(lab) as captured:
        lab.ok("fail", "host", "hv2")
        lab.ok("heal")
        until(lambda: pings(lab), "the tunnel works after the boot")
    assert udp_ports(captured) == {WIREGUARD}
    assert lab.run("hv2", "cat", KEY_FILE) == key
    peers_file = lab.machine("hv1").path("/var/lib/vswitchctl/wireguard-peers.json")
    peer_keys = peers_file.read_text()
    lab.run("hv2", "rm", KEY_FILE)
    until(lambda: peers_file.read_text() != peer_keys and pings(lab), "the tunnel works with a new key")


def test_a_daemon_restores_the_device_without_the_database(lab: Lab) -> None:
    lab.ok("fail", "mgmt", "hv2")
    lab.ok("fail", "daemon", "hv2")
    try:
        lab.run("hv2", "ip", "link", "delete", DEVICE)
        lab.ok("exec", "hv2", "--", "vswitchctl", "up")
        until(lambda: pings(lab), "the tunnel works with the keys from the disk")
    finally:
        lab.ok("heal")


def test_geneve_is_encrypted_on_an_ipv6_underlay(lab: Lab) -> None:
    apply(lab, encrypted_site("2001:db8::{}/64", encapsulation="geneve"))
    assert endpoint_mtu(lab) == 1370
    with capture(lab) as captured:
        until(lambda: pings(lab, size=1370), "a packet of the full size passes")
    assert udp_ports(captured) == {WIREGUARD}
    assert max(map(len, captured)) == 14 + 1500
    assert "encrypted with WireGuard" in lab.run("hv1", "vswitchctl", "trace", "one", "two")


def test_without_encryption_the_capture_and_the_forgery_succeed(lab: Lab) -> None:
    apply(lab, encrypted_site(encryption="none"))
    until(lambda: DEVICE not in lab.run("hv1", "ip", "link"), "the device is deleted")
    with capture(lab) as captured:
        assert pings(lab, size=1450)
    assert VXLAN in udp_ports(captured) and shows_secret(captured)
    assert delivered_forgeries(lab) == {"underlay"}
    apply(lab, encrypted_site())
    assert delivered_forgeries(lab) == set()
    lab.run("hv1", "vswitchctl", "plan", str(lab.file))  # The exit code 0 means that nothing would change.
    lab.run("hv1", "vswitchctl", "verify", "site")
