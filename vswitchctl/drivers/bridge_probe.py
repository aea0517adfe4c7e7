"""Test whether a Linux bridge forwards IP packets, which the host's firewall can prevent."""

import os
import socket
import time
from collections.abc import Collection
from typing import Final

from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink.classic_bpf import Instruction
from vswitchctl.drivers.netns import run_in_namespace
from vswitchctl.model.state.resources import VethEnd

ETH_P_ALL: Final = 3

SOURCE_MAC = bytes.fromhex("0e7800000011")
UNKNOWN_MAC = bytes.fromhex("0e7800000012")

PACKETS: Final = {
    # 0.0.0.0 to 255.255.255.255, and 100::1 (RFC 6666) to ff05::114 (RFC 4727). A firewall that rejects
    # such packets sends no ICMP error. Both have the protocol 253, which is for experiments (RFC 3692).
    4: bytes.fromhex("0800 4500 001c 0000 0000 01fd b8e6 00000000 ffffffff"),
    6: bytes.fromhex(f"86dd 60000000 0008 fd01 0100{'00' * 13}01 ff05{'00' * 12}0114"),
}
CONTROL: Final = bytes.fromhex("88b6")
"""The start of a frame that no IP firewall sees. IEEE 802 reserves this EtherType for experiments."""

_ONLY_PROBES: Final = bpf.assemble(
    [
        Instruction(bpf.LOAD_WORD, 8),
        Instruction(bpf.IF_EQUAL, int.from_bytes(SOURCE_MAC[2:]), otherwise="ignore"),
        Instruction(bpf.RETURN, 128),
        "ignore",
        Instruction(bpf.RETURN, 0),
    ]
)


def find_dropped_versions(
    entry: VethEnd, exit_port: str, versions: Collection[int], timeout: float
) -> set[int]:
    """Return the IP versions whose packets a bridge drops although it forwards other frames. Raises OSError.

    The probes are sent from `entry`, the peer of one port of the bridge, and awaited at another port. If
    the control frame does not arrive either, the cause is not a firewall.
    """
    nonce = os.urandom(8)
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as receiver, _open_socket(entry) as sender:
        bpf.attach(receiver, _ONLY_PROBES)
        receiver.bind((exit_port, ETH_P_ALL))
        frames = {UNKNOWN_MAC + SOURCE_MAC + PACKETS[version] + nonce: version for version in versions}
        control = UNKNOWN_MAC + SOURCE_MAC + CONTROL + nonce
        for frame in (*frames, control):
            sender.send(frame)
        deadline = time.monotonic() + timeout
        forwards = False
        while frames:
            remaining = deadline - time.monotonic()
            if remaining <= 0:
                break
            receiver.settimeout(remaining)
            try:
                received = receiver.recv(128)
            except TimeoutError:
                break
            forwards |= received == control
            frames.pop(received, None)
    return set(frames.values()) if forwards else set()


def _open_socket(device: VethEnd) -> socket.socket:
    def open_here() -> socket.socket:
        sender = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        try:
            sender.bind((device.name, 0))
        except OSError:
            sender.close()
            raise
        return sender

    return run_in_namespace(device.namespace, open_here) if device.namespace else open_here()
