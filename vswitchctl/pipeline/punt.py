"""Packet-in and packet-out: packets that flows punt to the daemon, and the daemon's replies.

A flow punts a copy with `tenant_punt`, and the opcode tells the daemon the reason. The app that compiles such
flows declares their handlers in `answers`. If the daemon is not running, the copy is lost, and the flow still
applies its other actions to the original packet.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from hashlib import blake2b
from typing import Protocol, runtime_checkable

from vswitchctl.errors import InternalError
from vswitchctl.pipeline.actions import Action, controller, encoded, load, resubmit
from vswitchctl.pipeline.app import App
from vswitchctl.pipeline.registers import PUNT_REASON, Bits
from vswitchctl.pipeline.tables import PUNT, Table

__all__ = [
    "MAGIC",
    "OFPP_CONTROLLER",
    "SHARED",
    "Answer",
    "AnsweringApp",
    "Opcode",
    "PacketIn",
    "PacketOut",
    "answers_of",
    "continue_in",
    "opcode_of",
    "punt",
    "send_in_share",
    "tenant_punt",
]

MAGIC = 0x76
"""The first byte of the userdata in vswitchctl's packet-ins. Flow cookies begin with the same byte."""

SHARED = bytes([MAGIC, 0])
"""The prefix of the userdata in packet-ins from table punt.

A hash of the tenant's name follows the prefix. The opcode is in a register.
"""

OFPP_CONTROLLER = 0xFFFFFFFD
"""The reserved port number of the controller (OpenFlow 1.4.1 section 7.2.1).

The daemon's replies use this number as in_port, so that they can leave through any port.
"""


class Opcode(IntEnum):
    """The reason for a packet-in, which is in the second byte of the userdata or in a register."""

    REJECT_SENDER = 1
    """An outbound ACL rule rejected the packet. The reply leaves through the packet's ingress port."""
    REJECT_RECEIVER = 2
    """An inbound ACL rule rejected the packet. The reply passes through the pipeline to the sender."""
    LOG = 16
    """The packet matched an ACL rule with logging. The daemon logs the packet and sends no reply."""
    TIME_EXCEEDED = 3
    """The packet's TTL or hop limit expired at a gateway."""
    NO_ROUTE = 4
    """The router has no route to the packet's destination."""
    TOO_LARGE = 7
    """The packet exceeds the MTU of the network that it is routed to."""
    NEXT_HOP = 5
    """The MAC address of a next hop or a virtual IP is unknown or out of date."""
    OUTER_NEIGHBOUR = 10
    """The MAC address of a destination in the outer subnet of a NAT router is unknown or out of date."""
    FORGOTTEN = 8
    """The ACLs denied a TCP segment of a connection that conntrack may have lost.

    The segment's receiver may have opened the connection.
    """
    ASKED = 9
    """The ACL rules have checked a segment that the daemon sent to recover a lost TCP connection."""
    RENEWED = 6
    """Conntrack has seen only one direction of a transferred connection, and needs packets in both."""
    VLAN_PROBE = 32
    """Another host's switch has replied to a VLAN probe of this host."""


@dataclass(frozen=True, slots=True)
class PacketIn:
    """A packet-in. Every field except `bridge` is untrusted.

    `cookie` and `table` belong to the flow that sent the packet. After `tenant_punt`, the cookie is
    meaningful only for `Opcode.LOG`. `fields` maps the names of the registers and in_port to their values,
    and a missing field is 0. `data` is the frame as it was in that table. `share` identifies the tenant, and
    is empty if the tenant is unknown.
    """

    bridge: str
    opcode: int
    cookie: int
    table: int
    fields: Mapping[str, int]
    data: bytes
    share: bytes = b""

    def register(self, bits: Bits) -> int:
        """Return the value that the given register bits had when the switch sent the packet-in."""
        return (self.fields.get(bits.field.name, 0) & bits.mask) >> bits.offset

    @property
    def in_port(self) -> int:
        return self.fields.get("in_port", 0)


@dataclass(frozen=True, slots=True)
class PacketOut:
    """A packet that the daemon sends to a bridge. `actions` contains the encoded OpenFlow actions."""

    data: bytes
    actions: bytes
    in_port: int = OFPP_CONTROLLER


Answer = Callable[[PacketIn], Iterable[PacketOut]]
"""A packet-in handler, which returns the reply packets.

A handler must be a pure function, and must not raise an exception for any packet.
"""


@runtime_checkable
class AnsweringApp(Protocol):
    """An app whose flows send packets to the daemon. `answers` maps each opcode to its handler."""

    @property
    def answers(self) -> Mapping[int, Answer]: ...


def answers_of(apps: Sequence[App]) -> dict[int, Answer]:
    """Return the packet-in handlers of all apps by opcode. Raises InternalError for a duplicate opcode."""
    handlers: dict[int, Answer] = {}
    for app in apps:
        if isinstance(app, AnsweringApp):
            for opcode, handler in app.answers.items():
                if opcode in handlers:
                    raise InternalError(
                        f"OpenFlow app '{app.name}' cannot use opcode {opcode} for packet-in "
                        "messages, because another app already uses that opcode"
                    )
                handlers[opcode] = handler
    return handlers


def punt(opcode: Opcode) -> Action:
    """Punt a copy of the packet to the daemon, limited by a meter that all tenants of the bridge share."""
    return controller(bytes([MAGIC, opcode]))


def tenant_punt(opcode: Opcode, table: Table) -> list[Action]:
    """Return the actions that send a copy of a packet to the daemon, within the tenant's rate limit.

    `table` is the table of the calling flow. The packet-in comes from table punt, so a register carries the
    opcode and the original table.
    """
    return [load(PUNT_REASON, table.id << 8 | opcode), resubmit(PUNT)]


def send_in_share(tenant: str = "", meter: int = 0) -> Action:
    """Return the controller action for one tenant in table punt.

    The userdata contains a hash of the tenant's name, which is the same on all bridges.
    """
    share = blake2b(tenant.encode(), digest_size=6).digest() if tenant else b""
    return controller(SHARED + share, meter)


def opcode_of(userdata: bytes) -> int | None:
    """Return the opcode of a packet-in, or None if the userdata does not come from vswitchctl."""
    return userdata[1] if len(userdata) == 2 and userdata[0] == MAGIC else None


def continue_in(
    table: Table, data: bytes, registers: Mapping[Bits, int], in_port: int = OFPP_CONTROLLER
) -> PacketOut:
    """Return a packet-out that sets the given registers and injects a frame into `table`.

    The frame cannot leave through `in_port`. A frame needs a real `in_port` if it crosses a patch port and
    then passes conntrack. Otherwise, Open vSwitch 3.1 finds no ingress port and drops the frame
    (xlate_lookup_ofproto_ in ofproto-dpif-xlate.c).
    """
    loads = (load(bits, value) for bits, value in registers.items())
    return PacketOut(data, encoded(*loads, resubmit(table)), in_port)
