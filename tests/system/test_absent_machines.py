"""Nothing answers ARP or neighbour discovery for a machine that is shut off, on any bridge."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.traffic import frames
from tests.support.traffic.frames import BROADCAST, EXPERIMENT, SOURCE_OPTION, TARGET_OPTION, Host, neighbour
from tests.support.traffic.icmpv6_types import NA, NS
from tests.support.traffic.pings import until_addressed

ABSENT = """
name: absent
tenants: {red: {}}
networks: {lan: {tenant: red, subnets: [10.4.0.0/24, "2001:db8:4::/64"]}}
nodes:
  ab-a: {kind: bridge}
  ab-b: {kind: bridge}
  ab-near:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: lan, ip: [10.4.0.1/24, "2001:db8:4::1/64"], mac: "02:00:00:00:04:01"}}
  ab-far:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: lan, ip: [10.4.0.2/24, "2001:db8:4::2/64"], mac: "02:00:00:00:04:02"}}
  ab-off:
    kind: vm
    tenant: red
    domain: ab-off
    interfaces: {"02:00:00:00:04:09": {network: lan, ip: [10.4.0.9/24, "2001:db8:4::9/64"]}}
links:
  - {ends: [ab-a, ab-b]}
  - {ends: ["ab-near:eth0", ab-b]}
  - {ends: ["ab-far:eth0", ab-a]}
  - {ends: ["ab-off:02:00:00:00:04:09", ab-b]}
"""
NEAR = Host("ab-near", "02:00:00:00:04:01", "10.4.0.1", "2001:db8:4::1")
FAR = Host("ab-far", "02:00:00:00:04:02", "10.4.0.2", "2001:db8:4::2")
OFF = Host("", "02:00:00:00:04:09", "10.4.0.9", "2001:db8:4::9")
"""Its bridge is ab-b, as that of ab-near."""


@pytest.fixture
def absent(stack: Stack, tmp_path: Path) -> Iterator[Stack]:
    file = tmp_path / "absent.yaml"
    file.write_text(ABSENT)
    stack.apply(file)
    until_addressed(NEAR.namespace, FAR.namespace)
    yield stack
    stack.cli("destroy", "absent", "--yes")


def questions(me: Host, about: Host) -> dict[str, bytes]:
    group = f"33:33:ff:00:00:0{about.ip6[-1]}"
    solicited = neighbour(about.ip6, (SOURCE_OPTION, me.mac))
    return {
        "request": frames.arp(me.mac, op=1, sha=me.mac, spa=me.ip, tpa=about.ip),
        "probe": frames.arp(me.mac, op=1, sha=me.mac, spa="0.0.0.0", tpa=about.ip),
        "solicitation": frames.icmpv6(me.mac, group, me.ip6, f"ff02::1:ff00:{about.ip6[-1]}", NS, solicited),
    }


def says_where(frame: bytes, host: Host) -> bool:
    """Whether it is an ARP reply or neighbour advertisement that has the host's address and MAC."""
    if frame[12:14] == b"\x08\x06":
        told = frames.octets(host.mac) + frames.IPv4Address(host.ip).packed
        return frame[20:22] == b"\0\2" and frame[22:32] == told
    told = frames.IPv6Address(host.ip6).packed + bytes([TARGET_OPTION, 1]) + frames.octets(host.mac)
    return frame[12:14] == b"\x86\xdd" and frame[54] == NA and frame[62:86] == told


def answered(me: Host, other: Host, about: Host) -> set[str]:
    """Which questions about a machine get an answer until a frame of another one comes."""
    found = set()
    for number, (name, question) in enumerate(questions(me, about).items()):
        there, back = (
            frames.ethernet(src.mac, BROADCAST, EXPERIMENT, f"{number} {about.ip}".encode())
            for src in (me, other)
        )
        with (
            frames.packet_socket(me.namespace, "eth0") as asking,
            frames.packet_socket(other.namespace, "eth0") as fence,
        ):
            asking.send(question)
            asking.send(there)
            frames.heard_until(fence, there)
            fence.send(back)
            heard = frames.heard_until(asking, back)
        if any(says_where(frame, about) for frame in heard if frame[:6] == frames.octets(me.mac)):
            found.add(name)
    return found


def test_only_machines_that_are_there_have_their_addresses_answered_for(absent: Stack) -> None:
    for me, other in ((NEAR, FAR), (FAR, NEAR)):
        assert answered(me, other, other) == {"request", "probe", "solicitation"}, "from the other bridge"
        assert answered(me, other, OFF) == set(), f"asked by {me.namespace}"


def test_a_probe_goes_to_every_machine(absent: Stack) -> None:
    """One that no file declares may have the address, too."""
    last = frames.ethernet(FAR.mac, BROADCAST, EXPERIMENT, b"last")
    assert frames.delivered(FAR, questions(FAR, OFF), NEAR, last) == {"probe"}
