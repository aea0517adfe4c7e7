"""Decode the kinds of OpenFlow actions that the pipeline encodes into the syntax of ovs-actions(7).

The layouts and the numbers come from Open vSwitch's lib/ofp-actions.c. os-ken decodes the other kinds, in
`drivers/openflow/foreign_actions.py`.
"""

from collections.abc import Callable, Iterator, Sequence
from ipaddress import ip_address
from struct import error as StructError
from struct import unpack_from

from vswitchctl.pipeline.actions import NICIRA, OFPP_IN_PORT
from vswitchctl.pipeline.field_catalog import ALL_BY_HEADER, FIELD_ID_BITS
from vswitchctl.pipeline.field_text import (
    RESERVED_PORTS,
    entry_text,
    has_own_notation,
    short_port_text,
    value_text,
)
from vswitchctl.pipeline.fields import EXPERIMENTER, IN_PORT, Field

ForeignDecoder = Callable[[bytes], str | None]
"""A function that returns the text of an action that this module does not know, or else None."""

HASH_FIELDS = dict(
    enumerate(
        (
            "eth_src",
            "symmetric_l4",
            "symmetric_l3l4",
            "symmetric_l3l4+udp",
            "nw_src",
            "nw_dst",
            "symmetric_l3",
        )
    )
)
"""The values of enum nx_hash_fields in Open vSwitch's nicira-ext.h."""

_MULTIPATH_ALGORITHMS = {0: "modulo_n", 1: "hash_threshold", 2: "hrw", 3: "iter_hash"}

_BUNDLE_ALGORITHMS = {0: "active_backup", 1: "hrw"}

_EXPERIMENTER = 0xFFFF
"""The type of a vendor's action. The vendor ID is at byte 4, the subtype at 8, and the arguments at 10."""

_NO_TABLE = 0xFF

# The flags of a NAT action.
_NAT_SRC = 1
_NAT_DST = 2
_NAT_FLAG_NAMES = {4: "persistent", 8: "hash", 16: "random"}

# A NAT action has a bit for each bound that it contains. These are the bits of the minimum and the maximum.
_NAT_IPV4_BOUNDS = (1, 2)
_NAT_IPV6_BOUNDS = (4, 8)
_NAT_PORT_BOUNDS = (16, 32)

_CT_FLAG_NAMES = {1: "commit", 2: "force"}
_CT_HELPER_NAMES = {21: "ftp", 69: "tftp"}

# The property types of a controller action.
_CONTROLLER_MAX_LEN = 0
_CONTROLLER_ID = 1
_CONTROLLER_REASON = 2
_CONTROLLER_USERDATA = 3
_CONTROLLER_PAUSE = 4
_CONTROLLER_METER_ID = 5

_WHOLE_PACKET = 0xFFFF
_REASONS = {0: "no_match", 1: "action", 2: "invalid_ttl", 3: "action_set", 4: "group", 5: "packet_out"}
_REASON_ACTION = 1

# The constants of a learn action: its flags, and two kinds of flow_mod_spec. The third kind is a match.
_LEARN_FLAG_NAMES = {1: "send_flow_rem", 2: "delete_learned"}
_LEARN_WRITE_RESULT = 4
_SPEC_LOAD = 1
_SPEC_OUTPUT = 2


def actions_text(data: bytes, foreign: ForeignDecoder | None = None) -> str:
    """Decode a list of actions into comma-separated text.

    An unknown or incomplete action is shown in hexadecimal instead of raising an exception.
    """
    texts: list[str] = []
    while data:
        # An action starts with its type and its length, of 2 bytes each, and has at least 8 bytes.
        length = int.from_bytes(data[2:4], "big")
        action = data[: max(length, 8)]
        is_complete = 8 <= length <= len(data)
        texts.append(_decode_action(action, foreign) if is_complete else _hexadecimal(action))
        data = data[len(action) :]
    return ",".join(texts)


def _decode_action(action: bytes, foreign: ForeignDecoder | None) -> str:
    try:
        text = _decode_known_action(action, foreign)
    except StructError, KeyError, ValueError:  # The action is truncated or invalid.
        text = None
    return text or _hexadecimal(action)


def _decode_known_action(action: bytes, foreign: ForeignDecoder | None) -> str | None:
    kind = int.from_bytes(action[:2], "big")
    decode = _ACTIONS.get(kind)
    if kind == _EXPERIMENTER:
        vendor, subtype = unpack_from(">IH", action, 4)
        if vendor != NICIRA:
            return None
        if subtype in _NESTING:
            return _NESTING[subtype](action, foreign)
        decode = _NICIRA.get(subtype)
    decode_any = decode or foreign
    return decode_any(action) if decode_any else None


def _hexadecimal(action: bytes) -> str:
    return f"action:0x{action.hex()}"


def _find_field(header: int) -> Field:
    """Return the field for an OXM header. Raises KeyError if it is unknown or has a longer header."""
    if header >> 16 == EXPERIMENTER:
        raise KeyError(header)
    return ALL_BY_HEADER[header & FIELD_ID_BITS]


def _field_name(field: Field) -> str:
    # In ovs-ofctl, in_port has only 16 bits, and the 32-bit field is called in_port_oxm.
    return "in_port_oxm" if field is IN_PORT else field.name


def _subfield(header: int, offset: int, width: int) -> str:
    return subfield_text(_find_field(header), offset, width)


def subfield_text(field: Field, offset: int, width: int) -> str:
    name = _field_name(field)
    if offset == 0 and width == field.length * 8:
        return f"{name}[]"
    return f"{name}[{offset}]" if width == 1 else f"{name}[{offset}..{offset + width - 1}]"


def _read_subfield(action: bytes, start: int, width: int) -> str:
    header, offset = unpack_from(">IH", action, start)
    return _subfield(header, offset, width)


def _packed_subfield(header: int, packed: int) -> str:
    """Format a subfield. The low 6 bits of `packed` hold the width minus 1, and the rest the offset."""
    return _subfield(header, packed >> 6, (packed & 0x3F) + 1)


def _output(action: bytes) -> str:
    port, max_length = unpack_from(">IH", action, 4)
    if port == OFPP_IN_PORT:
        return "in_port"
    name = RESERVED_PORTS.get(port)
    if name == "CONTROLLER":
        return controller_text(max_length, 0, _REASON_ACTION)
    return name or f"output:{port}"


def _group(action: bytes) -> str:
    return f"group:{unpack_from('>I', action, 4)[0]}"


def _push_vlan(action: bytes) -> str:
    return f"push_vlan:{unpack_from('>H', action, 4)[0]:#x}"


def _set_queue(action: bytes) -> str:
    return f"set_queue:{unpack_from('>I', action, 4)[0]}"


def _set_field(action: bytes) -> str:
    return _assignment(action[4:])


def _assignment(entry: bytes) -> str:
    field, value = entry_text(entry)
    return f"set_field:{value}->{_field_name(field)}"


def _load(action: bytes) -> str:
    packed, header, value = unpack_from(">HIQ", action, 10)
    return f"load:{value:#x}->{_packed_subfield(header, packed)}"


def _move(action: bytes) -> str:
    width, src_offset, dst_offset, src, dst = unpack_from(">HHHII", action, 10)
    return f"move:{_subfield(src, src_offset, width)}->{_subfield(dst, dst_offset, width)}"


def _resubmit(action: bytes, option: str = "") -> str:
    port, table = unpack_from(">HB", action, 10)
    port_text = "" if port == OFPP_IN_PORT & 0xFFFF else short_port_text(port)
    table_text = "" if table == _NO_TABLE else str(table)
    return f"resubmit({port_text},{table_text}{option})"


def _output_reg(action: bytes) -> str:
    packed, header = unpack_from(">HI", action, 10)
    return f"output:{_packed_subfield(header, packed)}"


def _conjunction(action: bytes) -> str:
    clause, clauses, conj_id = unpack_from(">BBI", action, 10)
    return f"conjunction({conj_id},{clause + 1}/{clauses})"


_NAT_SUBTYPE = b"\x00\x24"
"""The subtype of the NAT action (NXAST_NAT), which is the first action inside a `ct` action."""


def _nat(action: bytes) -> str:
    """Decode a NAT action into the syntax of ovs-ofctl.

    The action contains an optional range of IPv4 or IPv6 addresses, followed by an optional range of ports.
    """
    flags, present = unpack_from(">HH", action, 12)
    offset = 16
    address_bounds = []
    for bits, length in ((_NAT_IPV4_BOUNDS, 4), (_NAT_IPV6_BOUNDS, 16)):
        for bit in bits:
            if present & bit:
                address_bounds.append(str(ip_address(action[offset : offset + length])))
                offset += length
    port_bounds = []
    for bit in _NAT_PORT_BOUNDS:
        if present & bit:
            port_bounds.append(str(int.from_bytes(action[offset : offset + 2])))
            offset += 2
    if not flags & (_NAT_SRC | _NAT_DST):
        return "nat"
    if port_bounds:
        address_bounds = [f"[{address}]" if ":" in address else address for address in address_bounds]
    text = "src" if flags & _NAT_SRC else "dst"
    if address_bounds:
        text += f"={'-'.join(address_bounds)}"
    if port_bounds:
        text += f":{'-'.join(port_bounds)}"
    options = [name for bit, name in _NAT_FLAG_NAMES.items() if flags & bit]
    return f"nat({','.join([text, *options])})"


def _ct(action: bytes, foreign: ForeignDecoder | None) -> str:
    flags, zone_field, zone, table, helper = unpack_from(">HIHB3xH", action, 10)
    words = [name for bit, name in _CT_FLAG_NAMES.items() if flags & bit]
    if table != _NO_TABLE:
        words.append(f"table={table}")
    # If the zone is read from a field, `zone` selects the bits of that field. Otherwise, it is the number.
    words.append(f"zone={_packed_subfield(zone_field, zone) if zone_field else zone}")
    nested_actions = action[24:]
    first_subtype = nested_actions[8:10]
    if first_subtype == _NAT_SUBTYPE:
        (nat_length,) = unpack_from(">H", nested_actions, 2)
        words.append(actions_text(nested_actions[:nat_length]))
        nested_actions = nested_actions[nat_length:]
    if nested_actions:
        words.append(f"exec({actions_text(nested_actions, foreign)})")
    if helper:
        words.append(f"alg={_CT_HELPER_NAMES.get(helper, helper)}")
    return f"ct({','.join(words)})"


def controller_text(max_length: int, controller_id: int, reason: int, *options: str) -> str:
    """Format an action that sends a packet to a controller. Raises KeyError for an unknown reason."""
    if reason == _REASON_ACTION and not controller_id and not options:
        return "CONTROLLER" if max_length == _WHOLE_PACKET else f"CONTROLLER:{max_length}"
    words = []
    if reason != _REASON_ACTION:
        words.append(f"reason={_REASONS[reason]}")
    if max_length != _WHOLE_PACKET:
        words.append(f"max_len={max_length}")
    if controller_id:
        words.append(f"id={controller_id}")
    return f"controller({','.join([*words, *options])})"


def _controller(action: bytes) -> str:
    """Decode a controller action with properties. Raises KeyError if one of them is unknown."""
    numbers = {_CONTROLLER_MAX_LEN: _WHOLE_PACKET, _CONTROLLER_ID: 0, _CONTROLLER_REASON: _REASON_ACTION}
    options = []
    for kind, value in _properties(action[16:]):
        if kind in numbers:  # The length of such a property includes its padding.
            (numbers[kind],) = unpack_from(">B" if kind == _CONTROLLER_REASON else ">H", value)
        elif kind == _CONTROLLER_USERDATA:
            options.append(f"userdata={value.hex('.')}")
        elif kind == _CONTROLLER_PAUSE:
            options.append("pause")
        elif kind == _CONTROLLER_METER_ID:
            options.append(f"meter_id={int.from_bytes(value, 'big')}")
        else:
            raise KeyError(kind)
    max_length, controller_id, reason = numbers.values()
    return controller_text(max_length, controller_id, reason, *options)


def _properties(data: bytes) -> Iterator[tuple[int, bytes]]:
    # A property has a type, a length that includes these 4 bytes, a value, and padding to a multiple of 8.
    while data:
        kind, length = unpack_from(">HH", data)
        if not 4 <= length <= len(data):
            raise ValueError(f"a property has the invalid length {length}")
        yield kind, data[4:length]
        padded_length = (length + 7) // 8 * 8
        data = data[padded_length:]


def _output_trunc(action: bytes) -> str:
    port, max_length = unpack_from(">HI", action, 10)
    return f"output(port={short_port_text(port)},max_len={max_length})"


def _clone(action: bytes, foreign: ForeignDecoder | None) -> str:
    return f"clone({actions_text(action[16:], foreign)})"


def _check_pkt_larger(action: bytes) -> str:
    length, offset, header = unpack_from(">HHI", action, 10)
    return f"check_pkt_larger({length})->{_subfield(header, offset, 1)}"


def _bundle(action: bytes) -> str:
    algorithm, fields, basis, count, packed, header = unpack_from(">HHH4xHHI", action, 10)
    choice = f"{HASH_FIELDS[fields]},{basis},{_BUNDLE_ALGORITHMS[algorithm]},ofport"
    members = ",".join(map(short_port_text, unpack_from(f">{count}H", action, 32)))
    if header:
        return f"bundle_load({choice},{_packed_subfield(header, packed)},members:{members})"
    return f"bundle({choice},members:{members})"


def _multipath(action: bytes) -> str:
    fields, basis, algorithm, max_link, argument, packed, header = unpack_from(">HH2xHHI2xHI", action, 10)
    hashing = f"{HASH_FIELDS[fields]},{basis},{_MULTIPATH_ALGORITHMS[algorithm]}"
    return f"multipath({hashing},{max_link + 1},{argument},{_packed_subfield(header, packed)})"


def _learn(action: bytes, specs_at: int = 32, options: Sequence[str] = ()) -> str:
    """Decode a learn action whose flow_mod_spec entries begin at byte `specs_at`."""
    idle, hard, priority, cookie, flags, table, fin_idle, fin_hard = unpack_from(">HHHQHBxHH", action, 10)
    head = [f"table={table}"]
    timeouts = {"idle": idle, "hard": hard, "fin_idle": fin_idle, "fin_hard": fin_hard}
    head += [f"{name}_timeout={seconds}" for name, seconds in timeouts.items() if seconds]
    head += [f"priority={priority}", f"cookie={cookie:#x}", *options]
    head += [name for bit, name in _LEARN_FLAG_NAMES.items() if flags & bit]
    arguments = [*head, *_decode_learn_specs(action, specs_at)]
    return f"learn({','.join(arguments)})"


def _learn2(action: bytes) -> str:
    """Decode the longer variant of the learn action (NXAST_LEARN2), which adds a limit and a result."""
    flags, limit, result_offset = unpack_from(">H6xIH", action, 24)
    options = [f"limit={limit}"] if limit else []
    if not flags & _LEARN_WRITE_RESULT:
        return _learn(action, specs_at=40, options=options)
    (result_header,) = unpack_from(">I", action, 40)
    options.append(f"result_dst={_subfield(result_header, result_offset, 1)}")
    return _learn(action, specs_at=44, options=options)


def _decode_learn_specs(action: bytes, offset: int) -> Iterator[str]:
    """Decode the flow_mod_spec entries of a learn action, up to the padding.

    Raises StructError if an entry is truncated, and KeyError if its field is unknown.
    """
    while offset + 2 <= len(action):
        (header,) = unpack_from(">H", action, offset)
        if not header:
            return
        # From the lowest bit, the header has 11 bits of width, 2 bits of kind, and a flag for a constant.
        width = header & 0x7FF
        kind = (header >> 11) & 3
        immediate = (header >> 13) & 1
        offset += 2
        constant = None
        if immediate:
            length = (width + 15) // 16 * 2  # A constant fills whole 16-bit words.
            constant = int.from_bytes(action[offset : offset + length], "big")
            src = hex(constant)
            offset += length
        else:
            src = _read_subfield(action, offset, width)
            offset += 6
        if kind == _SPEC_OUTPUT:
            yield f"output:{src}"
            continue
        dst = _read_subfield(action, offset, width)
        field = _find_field(unpack_from(">I", action, offset)[0])
        offset += 6
        if kind == _SPEC_LOAD:
            yield f"load:{src}->{dst}"
        elif constant is not None and has_own_notation(field) and width == field.bits:
            yield f"{dst}={value_text(field, constant, field.full)}"
        else:
            yield f"{dst}={src}"


_ACTIONS: dict[int, Callable[[bytes], str]] = {
    0: _output,
    # Open vSwitch reports these three in OpenFlow 1.4, which lacks them, so os-ken does not know them.
    6: lambda action: f"meter:{unpack_from('>I', action, 4)[0]}",
    9: lambda action: f"mod_tp_src:{unpack_from('>H', action, 4)[0]}",
    10: lambda action: f"mod_tp_dst:{unpack_from('>H', action, 4)[0]}",
    17: _push_vlan,
    18: lambda _: "pop_vlan",
    21: _set_queue,
    22: _group,
    24: lambda _: "dec_ttl",
    25: _set_field,
}
_NICIRA: dict[int, Callable[[bytes], str]] = {
    6: _move,
    7: _load,
    10: _multipath,
    12: _bundle,
    13: _bundle,
    14: _resubmit,
    15: _output_reg,
    16: _learn,
    33: lambda action: _assignment(action[10:]),
    34: _conjunction,
    36: _nat,
    37: _controller,
    39: _output_trunc,
    43: lambda _: "ct_clear",
    44: lambda action: _resubmit(action, ",ct"),
    45: _learn2,
    49: _check_pkt_larger,
}
_NESTING: dict[int, Callable[[bytes, ForeignDecoder | None], str]] = {35: _ct, 42: _clone}
