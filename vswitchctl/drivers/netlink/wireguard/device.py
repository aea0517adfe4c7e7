"""Create, correct and delete the WireGuard device, with its ingress filter and its routes."""

import errno
import logging
import socket
from collections.abc import Collection
from contextlib import closing
from dataclasses import dataclass, field
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

from pyroute2 import IPRoute, WireGuard

from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink import ingress_filter, message
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.classic_bpf import Instruction
from vswitchctl.drivers.netlink.parse import Link, parse_link
from vswitchctl.drivers.netlink.pyroute2_calls import call_iproute, call_socket
from vswitchctl.drivers.netlink.wireguard.settings import Peer, correct_settings
from vswitchctl.errors import ApplyError
from vswitchctl.model.state.resources import ROUTE_PROTOCOL
from vswitchctl.topology.queries.encryption import WIREGUARD_DEVICE

LOG = logging.getLogger(__name__)

DEVICE_GROUP: Final = 0x76000004
"""The device group (IFLA_GROUP) that serves as the ownership mark of the WireGuard device."""

IPV4_SETTINGS: Final = Path("/proc/sys/net/ipv4/conf")


@dataclass(frozen=True, kw_only=True)
class DeviceSpec:
    """The desired state of the device. The device accepts only packets to `udp_ports` at `address`."""

    private_key: str = field(repr=False)
    public_key: str
    address: str
    mtu: int
    udp_ports: frozenset[int]
    peers: tuple[Peer, ...]


def read_device() -> Link | None:
    """Return the device that has the name of the WireGuard device, or None. Raises OSError."""
    with closing(Channel(0)) as channel:
        try:
            return parse_link(channel.ask(message.get_link(channel.index(WIREGUARD_DEVICE))))
        except OSError as error:
            if error.errno != errno.ENODEV:
                raise
            return None


def is_owned(link: Link) -> bool:
    """Return whether vswitchctl has created the device."""
    return link.kind == "wireguard" and link.group == DEVICE_GROUP


def configure_device(spec: DeviceSpec) -> None:
    """Bring the device to its desired state, and read the state back. Raises ApplyError."""
    try:
        if read_device() is None:
            LOG.info("creating the WireGuard device %s", WIREGUARD_DEVICE)
            call_iproute(
                lambda ip: ip.link("add", ifname=WIREGUARD_DEVICE, kind="wireguard", group=DEVICE_GROUP)
            )
        has_changed = _correct_device(spec)
        # A second pass must find nothing left to correct.
        if has_changed and _correct_device(spec):
            raise ApplyError(
                f"device '{WIREGUARD_DEVICE}' does not keep its configuration",
                "check whether another program manages the device",
            )
    except OSError as error:
        raise ApplyError(
            f"the kernel refused to configure device '{WIREGUARD_DEVICE}': {error.strerror}"
        ) from error


def delete_device() -> None:
    """Delete the device with its routes, if vswitchctl has created it. Raises ApplyError."""
    try:
        link = read_device()
        if link is not None and is_owned(link):
            LOG.info("deleting the WireGuard device %s", WIREGUARD_DEVICE)
            call_iproute(lambda ip: ip.link("del", index=link.index))
    except OSError as error:
        raise ApplyError(
            f"the kernel refused to delete device '{WIREGUARD_DEVICE}': {error.strerror}"
        ) from error


def _correct_device(spec: DeviceSpec) -> bool:
    """Correct all settings, and return whether any setting differed. The filter comes first."""
    link = read_device()
    if link is None or not is_owned(link):
        raise ApplyError(f"another program has deleted or replaced device '{WIREGUARD_DEVICE}'")
    has_changed = correct_filter(link.index, _tunnel_filter(spec.address, spec.udp_ports))
    has_changed |= call_socket(
        WireGuard, lambda wg: correct_settings(wg, spec.private_key, spec.public_key, spec.peers)
    )
    route_localnet = IPV4_SETTINGS / WIREGUARD_DEVICE / "route_localnet"
    if not link.up or link.mtu != spec.mtu or not int(route_localnet.read_text()):
        LOG.info("bringing the WireGuard device %s up with MTU %d", WIREGUARD_DEVICE, spec.mtu)
        route_localnet.write_text("1")
        call_iproute(lambda ip: ip.link("set", index=link.index, mtu=spec.mtu, state="up"))
        has_changed = True
    addresses = {peer.address for peer in spec.peers}
    return call_iproute(lambda ip: _correct_routes(ip, link.index, addresses)) or has_changed


def _tunnel_filter(address: str, udp_ports: Collection[int]) -> bytes:
    """Return a BPF program that accepts only tunnel packets for this host.

    Without the filter, `route_localnet` would let the peers reach services that listen on 127.0.0.1. A
    WireGuard device has no link-layer header, so the offsets count from the IPv4 header (RFC 791).
    """
    return bpf.assemble(
        [
            Instruction(bpf.LOAD_BYTE, 0),
            Instruction(bpf.IF_EQUAL, 0x45, otherwise="drop"),  # The header is IPv4 without options.
            Instruction(bpf.LOAD_BYTE, 9),  # Load the protocol.
            Instruction(bpf.IF_EQUAL, socket.IPPROTO_UDP, otherwise="drop"),
            Instruction(bpf.LOAD_WORD, 16),  # Load the destination address.
            Instruction(bpf.IF_EQUAL, int(IPv4Address(address)), otherwise="drop"),
            # Reading beyond the end of a packet would end the program with 0, which accepts the packet.
            Instruction(bpf.LOAD_HALF, 2),  # Load the total length.
            Instruction(bpf.IF_GREATER, 27, otherwise="drop"),  # The IPv4 and UDP headers need 28 bytes.
            Instruction(bpf.LOAD_HALF, 22),  # Load the UDP destination port.
            *(Instruction(bpf.IF_EQUAL, port, then="accept") for port in sorted(udp_ports)),
            "drop",
            Instruction(bpf.RETURN, ingress_filter.TC_ACT_SHOT),
            "accept",
            Instruction(bpf.RETURN, ingress_filter.TC_ACT_UNSPEC),
        ]
    )


def correct_filter(index: int, program: bytes) -> bool:
    """Give a device of the caller's namespace an ingress filter, and return whether it had another."""
    with closing(Channel(0)) as channel:
        if ingress_filter.has_program(channel, index, program):
            return False
        for error in channel.run(
            [ingress_filter.add_qdisc(index), ingress_filter.set_filter(index, program)]
        ):
            if error is not None and error.errno != errno.EEXIST:
                raise error
    return True


def _correct_routes(iproute: IPRoute, index: int, addresses: set[str]) -> bool:
    """Route the inner addresses of the peers through the device, and return whether any route differed.

    The routes are in the table `local`, because they must override that table's route to 127.0.0.0/8.
    """
    route = {"table": message.RT_TABLE_LOCAL, "oif": index, "proto": ROUTE_PROTOCOL}
    present = {reply.get_attr("RTA_DST") for reply in iproute.route("dump", family=socket.AF_INET, **route)}
    for address in present ^ addresses:
        iproute.route("add" if address in addresses else "del", dst=f"{address}/32", scope="link", **route)
    return present != addresses
