"""Actions as bytes: OpenFlow 1.4.1 section 7.2.5 and the Nicira extensions of ovs-actions(7).

Where OVS knows two encodings of an action, the one it dumps back unchanged is taken.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from vswitchctl.errors import InternalError
from vswitchctl.pipeline.fields import VLAN_VID, Field
from vswitchctl.pipeline.layout import Number, Part, Var, number
from vswitchctl.pipeline.registers import Bits
from vswitchctl.pipeline.tables import Table

__all__ = [
    "NICIRA",
    "OFPP_IN_PORT",
    "OFPP_LOCAL",
    "OFPP_MAX",
    "OFPP_NORMAL",
    "OFPP_TABLE",
    "VID_PRESENT",
    "VLAN_VID",
    "Action",
    "Spec",
    "Target",
    "apart",
    "check_pkt_larger",
    "clone",
    "conjunction",
    "controller",
    "copy_spec",
    "ct",
    "ct_clear",
    "dec_ttl",
    "drop",
    "encoded",
    "in_port",
    "learn",
    "load",
    "load_spec",
    "move",
    "names",
    "nat",
    "nat_pool",
    "output",
    "output_reg",
    "output_spec",
    "pad",
    "pop_vlan",
    "push_vlan",
    "resubmit",
    "set_field",
    "set_queue",
    "set_vlan",
    "size",
    "translate_as_before",
]

NICIRA = 0x00002320
"""NX_VENDOR_ID."""

OFPP_MAX = 0xFFFFFF00
OFPP_IN_PORT, OFPP_NORMAL, OFPP_LOCAL = 0xFFFFFFF8, 0xFFFFFFFA, 0xFFFFFFFE
"""OpenFlow 1.4.1 section 7.2.1."""

VID_PRESENT = 0x1000
"""OFPVID_PRESENT, OpenFlow 1.4.1 section 7.2.3.8."""

_OUTPUT, _PUSH_VLAN, _POP_VLAN, _SET_QUEUE, _DEC_TTL, _SET_FIELD, _EXPERIMENTER = (
    0,
    17,
    18,
    21,
    24,
    25,
    0xFFFF,
)
_MOVE, _LOAD, _RESUBMIT_TABLE, _OUTPUT_REG, _LEARN, _CONJUNCTION, _CT, _LEARN2 = 6, 7, 14, 15, 16, 34, 35, 45
_OUTPUT_TRUNC, _CONTROLLER, _CLONE, _CT_CLEAR, _NAT, _CHECK_PKT_LARGER = 39, 37, 42, 43, 36, 49
"""ofp_action_type, and Nicira subtypes of the experimenter action."""

_DELETE_LEARNED = 2
"""NX_LEARN_F_DELETE_LEARNED: learned flows are deleted with the flow that learned them."""

_USERDATA = 3
"""NXAC2PT_USERDATA, a property of NXAST_CONTROLLER2: ofp-actions.c."""

_NAT_IPV4, _NAT_IPV6, _NAT_PORT = 1, 4, 16
"""NX_NAT_RANGE_IPV4_MIN, NX_NAT_RANGE_IPV6_MIN, NX_NAT_RANGE_PROTO_MIN."""

_NAT_IPV4_LAST = 2
"""NX_NAT_RANGE_IPV4_MAX."""

_NAT_PERSISTENT = 4
"""NX_NAT_F_PERSISTENT: a host keeps its address of the range, whatever its connections lead to."""

_CT_COMMIT, _CT_FORCE = 1, 2
"""NX_CT_F_COMMIT, NX_CT_F_FORCE."""

_NO_RECIRCULATION = 0xFF
"""NX_CT_RECIRC_NONE."""

Target = Field | Bits


@dataclass(frozen=True, slots=True)
class Action:
    """One action. sets: names the table must allow it to set. goes_to: the table that it continues in."""

    name: str
    parts: tuple[Part, ...]
    sets: frozenset[str] = frozenset()
    goes_to: Table | None = None


def encoded(*actions: Action) -> bytes:
    """Actions without variables, as a message holds them."""
    return b"".join(part for action in actions for part in action.parts if isinstance(part, bytes))


def size(parts: Sequence[Part]) -> int:
    """Bytes the parts take."""
    return sum(len(part) if isinstance(part, bytes) else part.size for part in parts)


def pad(parts: Sequence[Part]) -> tuple[Part, ...]:
    """Parts filled up to a multiple of 8 bytes, as every action and instruction is."""
    return (*parts, bytes(-size(parts) % 8))


def _u16(*values: int) -> bytes:
    return b"".join(value.to_bytes(2, "big") for value in values)


def _u32(value: int) -> bytes:
    return value.to_bytes(4, "big")


def _action(kind: int, *body: Part) -> tuple[Part, ...]:
    padded = pad((_u16(kind, 0), *body))
    return (_u16(kind, size(padded)), *padded[1:])


def _nicira(subtype: int, *body: Part) -> tuple[Part, ...]:
    return _action(_EXPERIMENTER, _u32(NICIRA), _u16(subtype), *body)


def _bits(target: Target) -> tuple[Field, int, int]:
    """(field, offset, width): a whole field is all its bits; of a tag, actions see 12."""
    if isinstance(target, Bits):
        return target.field, target.offset, target.width
    return target, 0, 12 if target is VLAN_VID else target.bits


def load(bits: Bits, value: int | Var) -> Action:
    """Load a value into bits of a register, or of a connection inside of `ct`."""
    ofs_nbits = _u16(bits.offset << 6 | bits.width - 1)
    loaded = number(8, value, limit=(1 << bits.width) - 1)
    return Action(
        "load", _nicira(_LOAD, ofs_nbits, _u32(bits.field.action_header), *loaded), frozenset({bits.name})
    )


def set_field(field: Field, value: int | Var, *, base: int = 0) -> Action:
    """Set a whole field of the packet. `base` holds bits that are set whatever the value."""
    header = _u32(field.header)
    content = number(field.length, value, limit=field.full, base=base)
    return Action("set_field", _action(_SET_FIELD, header, *content), frozenset({field.name}))


def move(src: Target, dst: Target, n_bits: int | None = None) -> Action:
    """Copy bits. n_bits: by default the narrower of the two. Raises InternalError where they do not fit."""
    (from_field, from_offset, from_width), (to_field, to_offset, to_width) = _bits(src), _bits(dst)
    width = min(from_width, to_width) if n_bits is None else n_bits
    if width > min(from_width, to_width):
        raise InternalError(
            f"cannot move {width} bits from field '{src.name}' to field '{dst.name}': one of the fields "
            "is too narrow"
        )
    body = _u16(width, from_offset, to_offset) + _u32(from_field.action_header) + _u32(to_field.action_header)
    return Action("move", _nicira(_MOVE, body), frozenset({dst.name}))


def output(port: int | Var) -> Action:
    """Send to a port by number."""
    return Action(
        "output", _action(_OUTPUT, *number(4, port, limit=0xFFFFFFFF), bytes(8)), frozenset({"output"})
    )


def in_port() -> Action:
    """Send back to the port it came from, which `output` never does."""
    return output(OFPP_IN_PORT)


def output_reg(bits: Bits) -> Action:
    """Send to the port with the number that the bits hold."""
    body = _u16(bits.offset << 6 | bits.width - 1) + _u32(bits.field.action_header) + bytes(8)
    return Action("output_reg", _nicira(_OUTPUT_REG, body), frozenset({"output"}))


def push_vlan() -> Action:
    """Push an empty 802.1Q tag (TPID 0x8100); `set_vlan` numbers it."""
    return Action("push_vlan", _action(_PUSH_VLAN, _u16(0x8100)), frozenset({VLAN_VID.name}))


def pop_vlan() -> Action:
    """Pop the outer tag."""
    return Action("pop_vlan", _action(_POP_VLAN), frozenset({VLAN_VID.name}))


def set_vlan(vid: int | Var) -> Action:
    """Set the VLAN ID of the outer tag. OFPVID_PRESENT is set whether the value holds it or not."""
    return set_field(VLAN_VID, vid if isinstance(vid, Var) else vid | VID_PRESENT, base=VID_PRESENT)


def set_queue(queue: int | Var) -> Action:
    """Select the port's queue for later outputs."""
    return Action("set_queue", _action(_SET_QUEUE, *number(4, queue, limit=0xFFFFFFFF)), frozenset({"queue"}))


def resubmit(table: Table) -> Action:
    """Look up in another table, then go on here with what it set."""
    body = _u16(OFPP_IN_PORT & 0xFFFF) + bytes([table.id]) + bytes(3)
    return Action("resubmit", _nicira(_RESUBMIT_TABLE, body), goes_to=table)


def conjunction(conj_id: int | Var, clause: int, clauses: int) -> Action:
    """Clause `clause` (1..n) of `clauses` (2..64) of a conjunctive match, ovs-fields(7)."""
    if not (2 <= clauses <= 64 and 1 <= clause <= clauses):
        raise InternalError(
            f"conjunction clause {clause} of {clauses} is invalid: a conjunction has 2 to 64 clauses, "
            "numbered from 1"
        )
    body = bytes([clause - 1, clauses])
    parts = _nicira(_CONJUNCTION, body, *number(4, conj_id, limit=0xFFFFFFFF))
    return Action("conjunction", parts, frozenset({"conjunction"}))


def ct(
    zone: int | Var | Bits,
    *,
    table: Table | None = None,
    commit: bool = False,
    force: bool = False,
    execute: Sequence[Action] = (),
    helper: int = 0,
    translate: Action | None = None,
) -> Action:
    """Send through conntrack in a zone; with `table`, continue there with ct_state set.

    force: a reply begins the connection anew, as if it opened it. execute: what to set in the connection that
    is committed (its mark or label). helper: 21 or 69, where conntrack is to follow FTP or TFTP.
    translate: `nat`, of new connections if it names an address; all others keep their translation.
    """
    if (execute or force or helper) and not commit:
        raise InternalError(
            "a ct action needs the 'commit' flag to use 'exec', 'force' or a conntrack helper"
        )
    if isinstance(zone, Bits):
        source: tuple[Part, ...] = (_u32(zone.field.action_header), _u16(zone.offset << 6 | zone.width - 1))
    else:
        source = (_u32(0), *number(2, zone, limit=0xFFFF))
    after = bytes([_NO_RECIRCULATION if table is None else table.id])
    inner = [part for action in (*([translate] if translate else []), *execute) for part in action.parts]
    flags = (_CT_COMMIT if commit else 0) | (_CT_FORCE if force else 0)
    parts = _nicira(_CT, _u16(flags), *source, after, bytes(3), _u16(helper), *inner)
    return Action("ct", parts, frozenset({"ct"}).union(*(action.sets for action in execute)), table)


def nat(end: str, version: int, address: int | Var, port: int | Var | None) -> Action:
    """NAT, the first action within `ct`: rewrite the packet's 'src' or 'dst'. port: None where none is."""
    octets, present = (4, _NAT_IPV4) if version == 4 else (16, _NAT_IPV6)
    flags = _u16({"src": 1, "dst": 2}[end], present | (0 if port is None else _NAT_PORT))
    ported = () if port is None else number(2, port, limit=0xFFFF)
    return Action(
        "nat", _nicira(_NAT, bytes(2), flags, *number(octets, address, limit=(1 << 8 * octets) - 1), *ported)
    )


def translate_as_before() -> Action:
    """NAT without an address, within `ct`: what the connection has already, or nothing."""
    return Action("nat", _nicira(_NAT, bytes(2), _u16(0, 0)))


def nat_pool(first: int | Var, last: int | Var) -> Action:
    """NAT of the source to an IPv4 address of a pool."""
    flags = _u16(1 | _NAT_PERSISTENT, _NAT_IPV4 | _NAT_IPV4_LAST)
    addresses = (part for one in (first, last) for part in number(4, one, limit=0xFFFFFFFF))
    return Action("nat", _nicira(_NAT, bytes(2), flags, *addresses))


def dec_ttl() -> Action:
    """Decrement the TTL or hop limit. A packet that has none left ends here."""
    return Action("dec_ttl", _action(_DEC_TTL), frozenset({"nw_ttl"}))


def check_pkt_larger(length: int | Var, into: Bits) -> Action:
    """Load 1 into one bit where the frame is longer, counted from its Ethernet header and without a tag."""
    if into.width != 1:
        raise InternalError(
            f"check_pkt_larger needs a result field of one bit, but field '{into.name}' has {into.width} bits"
        )
    body = (*number(2, length, limit=0xFFFF), _u16(into.offset) + _u32(into.field.action_header))
    return Action("check_pkt_larger", _nicira(_CHECK_PKT_LARGER, *body), frozenset({into.name}))


def ct_clear() -> Action:
    """Clear the connection state, where a packet is turned into another one."""
    return Action("ct_clear", _nicira(_CT_CLEAR), frozenset({"ct_clear"}))


_CONTROLLER_METER = 5
"""NXAC2PT_METER_ID in lib/ofp-actions.c of Open vSwitch."""


def controller(userdata: bytes, meter: int = 0) -> Action:
    """Packet-in: a copy of the whole packet to the controller, with `userdata` for the reason.

    Open vSwitch limits the copies by `meter` before they leave the datapath. If `meter` is 0 or does not
    exist, Open vSwitch uses the bridge's meter for controllers (ofproto_fix_controller_action, ofproto.c).
    """
    userdata_property = pad((_u16(_USERDATA, 4 + len(userdata)) + userdata,))
    meter_property = [_u16(_CONTROLLER_METER, 8) + _u32(meter)] if meter else []
    parts = _nicira(_CONTROLLER, bytes(6), *userdata_property, *meter_property)
    return Action("controller", parts, frozenset({"controller"}))


OFPP_TABLE = 0xFFF9
"""OpenFlow 1.0's 16-bit number of the flow table itself, which Nicira actions keep to."""

_APART = _nicira(_OUTPUT_TRUNC, _u16(OFPP_TABLE), _u32(14))
"""output(port=table,max_len=14): does nothing. Open vSwitch makes a clone in the datapath only where one of
its actions cannot be undone (reversible_actions in ofproto-dpif-xlate.c), and there it sees no meter behind a
resubmit; a truncated output is such an action, and to this port nothing is sent."""


def clone(*actions: Action) -> Action:
    """Apply actions to a copy of the packet."""
    inner = [part for action in actions for part in action.parts]
    sets = frozenset[str]().union(*(action.sets for action in actions))
    after = next((action.goes_to for action in actions if action.goes_to is not None), None)
    return Action("clone", _nicira(_CLONE, bytes(6), *inner), sets, after)


def apart(*actions: Action) -> Action:
    """Apply actions to a copy of the packet, so that a meter which drops the copy ends nothing else.

    In the datapath a meter ends the list of actions it stands in: without this, one port of a flood that is
    over its limit would cut off all ports after it.
    """
    return clone(Action("output", _APART), *actions)


def drop() -> Action:
    """No action: marks in a list of actions that the packet ends here."""
    return Action("drop", ())


@dataclass(frozen=True, slots=True)
class Spec:
    """One part of a learned flow. matches / sets: the name that the learned flow matches or sets."""

    parts: tuple[Part, ...]
    matches: str | None = None
    sets: str | None = None


_FROM_VALUE, _TO_LOAD, _TO_OUTPUT = 1 << 13, 1 << 11, 2 << 11
"""flow_mod_spec header bits, ovs-actions(7): immediate source, load or output as destination."""


def _spec(src: Target | int | Var, dst: Target, kind: int) -> tuple[Part, ...]:
    field, offset, width = _bits(dst)
    target = _u32(field.action_header) + _u16(offset)
    if isinstance(src, int | Var):
        octets = -(-width // 16) * 2
        return (_u16(width | kind | _FROM_VALUE), *number(octets, src, limit=(1 << width) - 1), target)
    from_field, from_offset, from_width = _bits(src)
    if from_width != width:
        raise InternalError(
            f"a learn action cannot copy {from_width} bits of field '{src.name}' into {width} bits of "
            f"field '{dst.name}'"
        )
    return (_u16(width | kind) + _u32(from_field.action_header) + _u16(from_offset) + target,)


def copy_spec(src: Target | int | Var, dst: Target) -> Spec:
    """The learned flow matches in `dst` what this packet holds in `src` (or a value)."""
    return Spec(_spec(src, dst, 0), matches=dst.name)


def load_spec(src: Target | int | Var, dst: Target) -> Spec:
    """The learned flow loads into `dst` what this packet holds in `src` (or a value)."""
    return Spec(_spec(src, dst, _TO_LOAD), sets=dst.name)


def output_spec(src: Target) -> Spec:
    """The learned flow sends to the port with the number that this packet holds in `src`."""
    field, offset, width = _bits(src)
    return Spec((_u16(width | _TO_OUTPUT) + _u32(field.action_header) + _u16(offset),), sets="output")


def _refuse_specs(table: Table, specs: Sequence[Spec]) -> None:
    for spec in specs:
        if (spec.matches and spec.matches not in table.matches) or (
            spec.sets and spec.sets not in table.sets
        ):
            raise InternalError(
                f"table '{table.name}' does not allow learned flows to use field "
                f"'{spec.matches or spec.sets}'"
            )


def learn(
    table: Table,
    priority: int,
    specs: Sequence[Spec],
    *,
    idle_timeout: int = 0,
    hard_timeout: int | Var = 0,
    cookie: int | Var = 0,
    limit: int | Var = 0,
    delete_learned: bool = True,
) -> Action:
    """Make the switch add a flow to `table`. Timeouts in seconds. limit: most flows of that cookie, 0: any.

    Raises InternalError where the table does not allow what is learned.
    """
    if not table.learned:
        raise InternalError(
            f"a learn action cannot add flows to table '{table.name}', which is not declared as a table "
            "for learned flows"
        )
    _refuse_specs(table, specs)
    flags = _DELETE_LEARNED if delete_learned else 0
    times = (_u16(idle_timeout), *number(2, hard_timeout, limit=0xFFFF), _u16(priority))
    mark = number(8, cookie, limit=(1 << 64) - 1)
    rest: tuple[Part, ...] = (_u16(flags) + bytes([table.id, 0]) + _u16(0, 0),)
    if limit:
        rest += (*number(4, limit, limit=0xFFFFFFFF), _u16(0, 0))
    body = [part for spec in specs for part in spec.parts]
    parts = _nicira(_LEARN2 if limit else _LEARN, *times, *mark, *rest, *body)
    return Action("learn", parts, frozenset({f"learn:{table.name}"}))


def names(actions: Sequence[Action]) -> tuple[str, ...]:
    """Variables of the actions, in order of appearance."""
    names_in_order = (t.var for a in actions for p in a.parts if isinstance(p, Number) for t in p.terms)
    return tuple(dict.fromkeys(names_in_order))
