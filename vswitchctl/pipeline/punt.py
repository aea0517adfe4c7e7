"""Send (punt) packets from the switch to the daemon, and build the daemon's packet-out replies.

Each packet-in carries an opcode that gives the reason, such as an expired TTL. Plugins register a handler for
each opcode.

Flows can neither log a packet nor build most replies, such as a TCP reset or an ICMP error. The daemon
receives only a copy, however. The flows alone decide what happens to the original packet, and the switch
learns addresses by itself, so only the daemon's own tasks stop with it.

A share for each tenant
-----------------------
A tenant that causes too many packet-ins should lose only its own resets, errors and log lines, so each shared
resource is divided:

- The meter for the packet-ins of a bridge allows a tenant 1,000 per second with a burst of 50. More than four
  tenants share 4,000 equally, but each gets at least 100.
- The daemon's queue of 1,024 packets serves the tenants in turn. A full queue drops the oldest packet of the
  tenant that has the most.
- Each tenant that uses a rule gets its full `log` rate.
- Among the last 1,000 lines of the ACL log, a new line replaces the oldest one of the tenant that has the
  most.

A packet-in counts for the tenant of the packet's network. For a routed packet, that is the sender's tenant on
the routing bridge, and the destination's on later bridges. A packet from the outside network of a NAT router
counts for the receiver.

Apps that call `punt` instead of `tenant_punt` share the bridge's meter `OFPM_CONTROLLER`, which the daemon
sets to 1,000 packets per second. If a datapath does not accept the ID of a tenant's meter, only the shares
inside the daemon apply.
"""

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
"""The magic byte that starts the userdata of vswitchctl's packet-ins, and also its flow cookies."""

SHARED = bytes([MAGIC, 0])
"""The userdata prefix of packet-ins that are rate-limited per tenant.

A hash of the tenant's name follows the prefix. The hash is called the share, because it selects the tenant's
share of the packet-in rate. The reason for the packet-in is stored separately, in a register.
"""

OFPP_CONTROLLER = 0xFFFFFFFD
"""The reserved port number of the controller (OpenFlow 1.4.1 section 7.2.1).

A switch does not send a packet back to its ingress port. The daemon therefore uses this port as the in_port
of its replies.
"""


class Opcode(IntEnum):
    """The reason why the switch sent a packet to the daemon.

    The packet-in carries this code in a register or in the second byte of its userdata.
    """

    REJECT_SENDER = 1
    """An outbound ACL rule rejected the packet.

    The daemon sends a TCP reset or an ICMP error directly out of the packet's ingress port.
    """
    REJECT_RECEIVER = 2
    """An inbound ACL rule rejected the packet.

    The daemon returns a TCP reset or an ICMP error to the sender through the OpenFlow tables.
    """
    LOG = 16
    """The packet matched an ACL rule with logging. The daemon logs the packet and sends no reply."""
    TIME_EXCEEDED = 3
    """The packet's TTL or hop limit expired at a gateway."""
    NO_ROUTE = 4
    """The router has no route to the packet's destination."""
    TOO_LARGE = 7
    """The packet exceeds the MTU of the network that it is routed to."""
    TOO_LARGE_AFTER_NAT = 11
    """The packet comes from outside a NAT router, and exceeds the MTU of its inside network."""
    NEXT_HOP = 5
    """The MAC address of a next hop or a virtual IP is unknown or out of date."""
    OUTER_NEIGHBOUR = 10
    """A NAT router needs to resolve or refresh the MAC address of a neighbour in its outside subnet."""
    FORGOTTEN = 8
    """The ACLs denied a TCP segment, possibly because its conntrack entry was lost.

    The segment may be a legitimate reply, so the daemon tries to recover the connection.
    """
    ASKED = 9
    """The packet is a TCP probe with which the daemon tests the ACLs.

    Before the daemon restores a lost conntrack entry, it sends a probe to confirm that the connection is
    allowed.
    """
    RENEWED = 6
    """The packet matched an incomplete conntrack entry that was copied from another switch.

    The entry is incomplete until conntrack has seen traffic in both directions. The daemon therefore
    simulates one ACK from each side.
    """
    VLAN_PROBE = 32
    """The packet is a reply to this host's VLAN connectivity probe."""


@dataclass(frozen=True, slots=True)
class PacketIn:
    """A packet that the switch sent to the daemon. Every attribute except `bridge` is untrusted.

    - `table` is the table of the flow that sent the packet.
    - `cookie` is that flow's cookie. With per-tenant rate limiting, it is valid only for ACL logging.
    - `fields` holds in_port and the registers by name. A missing entry means 0.
    - `data` is the Ethernet frame, including changes by earlier tables.
    - `share` is a hash of the tenant's name, or empty if the tenant is unknown.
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
    """A plugin that handles packet-ins. `answers` maps each packet-in opcode to a handler function."""

    @property
    def answers(self) -> Mapping[int, Answer]: ...


def answers_of(apps: Sequence[App]) -> dict[int, Answer]:
    """Return the packet-in handlers of all apps by opcode. Raises InternalError for a duplicate opcode."""
    handlers: dict[int, Answer] = {}
    for app in apps:
        if isinstance(app, AnsweringApp):
            _add_handlers(handlers, app.answers, app.name)
    return handlers


def _add_handlers(handlers: dict[int, Answer], added: Mapping[int, Answer], app_name: str) -> None:
    for opcode, handler in added.items():
        if opcode in handlers:
            raise InternalError(
                f"OpenFlow app '{app_name}' cannot use opcode {opcode} for packet-in "
                "messages, because another app already uses that opcode"
            )
        handlers[opcode] = handler


def punt(opcode: Opcode) -> Action:
    """Send a copy of the packet to the daemon, subject to the rate limit of the whole bridge."""
    return controller(bytes([MAGIC, opcode]))


def tenant_punt(opcode: Opcode, table: Table) -> list[Action]:
    """Return the actions that send a copy of a packet to the daemon, within the tenant's rate limit.

    The first action saves `opcode` and the table number in a register for the daemon. The second action
    resubmits the packet to the `punt` table, which applies the rate limit.
    """
    table_and_opcode = (table.id << 8) | opcode
    return [load(PUNT_REASON, table_and_opcode), resubmit(PUNT)]


def send_in_share(tenant: str = "", meter: int = 0) -> Action:
    """Return the action that sends a tenant's packets to the daemon, rate-limited by `meter`.

    Each packet-in carries a hash of the tenant's name, so that the daemon can identify the tenant. That hash
    is called the share, because it selects the tenant's share of the packet-in rate.
    """
    share = blake2b(tenant.encode(), digest_size=6).digest() if tenant else b""
    return controller(SHARED + share, meter)


def opcode_of(userdata: bytes) -> int | None:
    """Return the opcode of a packet-in, or None if the userdata does not come from vswitchctl."""
    if len(userdata) != 2:  # `punt` writes two bytes.
        return None
    magic, opcode = userdata
    return opcode if magic == MAGIC else None


def continue_in(
    table: Table, data: bytes, registers: Mapping[Bits, int], in_port: int = OFPP_CONTROLLER
) -> PacketOut:
    """Return a packet-out that sets the given registers and injects a frame into `table`.

    The frame appears to arrive on `in_port`, so it cannot leave through that port.

    Open vSwitch 3.1 drops a frame from the controller port if it crosses a patch port and then enters
    conntrack (xlate_lookup_ofproto_ in ofproto-dpif-xlate.c). For such a frame, set `in_port` to a real port.
    """
    loads = (load(bits, value) for bits, value in registers.items())
    return PacketOut(data, encoded(*loads, resubmit(table)), in_port)
