"""Ask the machines behind the host's network devices whether one of them has an address.

The probes use packet sockets, so they work before a device is a port, and on both datapaths afterwards. Their
source is the device's own MAC address, to which the replies come without promiscuous mode. An ARP probe has
the sender address 0.0.0.0, so it changes no cache (RFC 5227 section 2.1.1). A neighbour solicitation comes
from the device's link-local address, because one from '::' would make a starting machine give up its address
(RFC 4862 section 5.4.3).
"""

import selectors
import socket
import struct
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import ExitStack, suppress
from ipaddress import IPv6Address, ip_address
from pathlib import Path
from typing import Final, NamedTuple

from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.vm_probe.tap_socket import DISCOVERY_FILTER, ETH_P_ALL, MAX_FRAME_BYTES, SOL_PACKET
from vswitchctl.model.ip_numbers import eui64
from vswitchctl.runtime.time_scale import scaled
lazy from vswitchctl import frames
lazy from vswitchctl.drivers.vm_probe.frames import is_router_advertisement, sender_of

ROUTERS: Final = "ff02::2"
"""A question for this address asks for any IPv6 router."""

ROUNDS: Final = 3
ROUND_SECONDS: Final = scaled(0.15)
"""A plan and its write each ask once, and together take less than a second."""

# Linux takes the VLAN tag out of a frame, and reports it in `struct tpacket_auxdata` (packet(7)).
_PACKET_AUXDATA: Final = 8
_AUXDATA: Final = struct.Struct("=I12xH2x")
_TP_STATUS_VLAN_VALID: Final = 1 << 4
_VLAN_ID_BITS: Final = 0x0FFF


class Question(NamedTuple):
    """An address on the LAN behind a device, or behind the members of a bond. `vlan` is 0 if untagged."""

    devices: tuple[str, ...]
    vlan: int
    address: str


def has_carrier(device: str) -> bool:
    with suppress(OSError):  # The file cannot be read while the device is down.
        return Path("/sys/class/net", device, "carrier").read_text().strip() == "1"
    return False


def find_holders(
    questions: Collection[Question], ignored_macs: Collection[str], round_seconds: float = ROUND_SECONDS
) -> dict[Question, str]:
    """Return the MAC address that answers each question, if any does. Raises OSError."""
    asked: dict[tuple[str, int, str], list[Question]] = {}
    for question in questions:
        for device in filter(has_carrier, question.devices):
            asked.setdefault((device, question.vlan, question.address), []).append(question)
    holders: dict[Question, str] = {}
    with ExitStack() as stack:
        sockets = {device: stack.enter_context(_open(device)) for device in {key[0] for key in asked}}
        probes = [
            (sockets[device], _probe(sockets[device], vlan, address)) for device, vlan, address in asked
        ]
        for _ in range(ROUNDS if probes else 0):
            for sender, frame in probes:
                with suppress(OSError):  # The device is congested, so a later round asks again.
                    sender.send(frame)
            for key, mac in _receive(sockets.values(), round_seconds):
                if key in asked and mac not in ignored_macs:
                    holders.update(dict.fromkeys(asked[key], mac))
            if len(holders) == len(questions):
                break
    return holders


def _open(device: str) -> socket.socket:
    # With the protocol 0, the socket receives nothing until it has its filter and its device.
    opened = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)
    try:
        bpf.attach(opened, DISCOVERY_FILTER)
        opened.setsockopt(SOL_PACKET, _PACKET_AUXDATA, 1)
        opened.bind((device, ETH_P_ALL))
    except OSError:
        opened.close()
        raise
    return opened


def _probe(sender: socket.socket, vlan: int, address: str) -> bytes:
    mac = sender.getsockname()[-1]
    target = ip_address(address)
    if target.version == 4:
        frame = frames.arp_request(frames.Station(mac, bytes(4)), target.packed)
    else:
        link_local = IPv6Address("fe80::") + eui64(int.from_bytes(mac))
        asker = frames.Station(mac, link_local.packed)
        if address == ROUTERS:
            frame = frames.router_solicitation(asker)
        else:
            frame = frames.neighbour_solicitation(asker, target.packed)
    if not vlan:
        return frame
    destination, source, ethertype = struct.unpack_from("!6s6sH", frame)
    return frames.ethernet_frame(source, destination, ethertype, frame[14:], vlan)


def _receive(sockets: Iterable[socket.socket], seconds: float) -> Iterator[tuple[tuple[str, int, str], str]]:
    """Yield the device, the VLAN and the address that each arriving frame claims, with its MAC address."""
    deadline = time.monotonic() + seconds
    with selectors.DefaultSelector() as selector:
        for receiver in sockets:
            selector.register(receiver, selectors.EVENT_READ, receiver)
        while (remaining := deadline - time.monotonic()) > 0:
            for ready, _ in selector.select(remaining):
                frame, notes, _, source = ready.data.recvmsg(
                    MAX_FRAME_BYTES, socket.CMSG_SPACE(_AUXDATA.size)
                )
                ((_, _, auxdata),) = notes
                status, tag = _AUXDATA.unpack(auxdata)
                vlan = tag & _VLAN_ID_BITS if status & _TP_STATUS_VLAN_VALID else 0
                if sender := sender_of(frame):
                    mac, address = sender
                    yield (source[0], vlan, ROUTERS if is_router_advertisement(frame) else address), mac
