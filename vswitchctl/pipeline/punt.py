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
"""First byte of our userdata, as of our cookies."""

SHARED = bytes([MAGIC, 0])
"""The start of the userdata in table punt. The tenant's share follows, and the opcode is in a register."""

OFPP_CONTROLLER = 0xFFFFFFFD
"""OpenFlow 1.4.1 section 7.2.1: the in_port of an answer, so that it may leave by any port."""


class Opcode(IntEnum):
    """The reason of a packet-in; the second byte of our userdata."""

    REJECT_SENDER = 1
    """Denied on its ingress bridge: the answer goes back by the port it came from."""
    REJECT_RECEIVER = 2
    """Denied before its receiver: the answer runs through the pipeline to the sender."""
    LOG = 16
    """Matched by a rule with a log: the daemon logs it, and sends no answer."""
    TIME_EXCEEDED = 3
    """Its TTL or hop limit ends at a gateway."""
    NO_ROUTE = 4
    """Its router has no route for it."""
    TOO_LARGE = 7
    """It is over the MTU of the network that it is routed to."""
    NEXT_HOP = 5
    """Its next hop behind an uplink, or its floating address, has no MAC that was learned lately."""
    OUTER_NEIGHBOUR = 10
    """The MAC address of a destination in the outer subnet of a NAT router is unknown or out of date."""
    FORGOTTEN = 8
    """Denied, in a TCP connection that conntrack does not know: its receiver may have opened it."""
    ASKED = 9
    """A packet of that receiver, made by the daemon, has been matched against the rules."""
    RENEWED = 6
    """Conntrack has seen one side of a transferred connection, and has to see both."""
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
        """The value of named register bits."""
        return (self.fields.get(bits.field.name, 0) & bits.mask) >> bits.offset

    @property
    def in_port(self) -> int:
        return self.fields.get("in_port", 0)


@dataclass(frozen=True, slots=True)
class PacketOut:
    """A packet-out, for the bridge that the packet-in came from. actions: as bytes on the wire."""

    data: bytes
    actions: bytes
    in_port: int = OFPP_CONTROLLER


Answer = Callable[[PacketIn], Iterable[PacketOut]]
"""Handler of a packet-in. Pure: the frames that answer it, if any. Raises nothing, whatever the bytes."""


@runtime_checkable
class AnsweringApp(Protocol):
    """An app with flows that punt packets. answers: by opcode."""

    @property
    def answers(self) -> Mapping[int, Answer]: ...


def answers_of(apps: Sequence[App]) -> dict[int, Answer]:
    """Opcode -> handler, of all apps. Raises InternalError where two apps answer the same."""
    answers: dict[int, Answer] = {}
    for app in apps:
        if isinstance(app, AnsweringApp):
            for opcode, answer in app.answers.items():
                if opcode in answers:
                    raise InternalError(
                        f"OpenFlow app '{app.name}' cannot use opcode {opcode} for packet-in "
                        "messages, because another app already uses that opcode"
                    )
                answers[opcode] = answer
    return answers


def punt(opcode: Opcode) -> Action:
    """Punt a copy of the packet to the daemon, limited by a meter that all tenants of the bridge share."""
    return controller(bytes([MAGIC, opcode]))


def tenant_punt(opcode: Opcode, table: Table) -> list[Action]:
    """Return the actions with which a flow of `table` punts a copy within the share of the packet's tenant.

    The packet-in comes from table punt, so a register carries the opcode and the original table.
    """
    return [load(PUNT_REASON, table.id << 8 | opcode), resubmit(PUNT)]


def send_in_share(tenant: str = "", meter: int = 0) -> Action:
    """Return the controller action of table punt. A tenant has the same share on all bridges."""
    share = blake2b(tenant.encode(), digest_size=6).digest() if tenant else b""
    return controller(SHARED + share, meter)


def opcode_of(userdata: bytes) -> int | None:
    """The opcode of a packet-in; None where the userdata is not ours."""
    return userdata[1] if len(userdata) == 2 and userdata[0] == MAGIC else None


def continue_in(
    table: Table, data: bytes, registers: Mapping[Bits, int], in_port: int = OFPP_CONTROLLER
) -> PacketOut:
    """A packet-out that goes on in a table, with these register bits set.

    in_port: it does not leave by that one. One without a port is lost where it crosses a patch port and goes
    through conntrack: Open vSwitch 3.1 finds no port again (xlate_lookup_ofproto_ in ofproto-dpif-xlate.c).
    """
    loads = (load(bits, value) for bits, value in registers.items())
    return PacketOut(data, encoded(*loads, resubmit(table)), in_port)
