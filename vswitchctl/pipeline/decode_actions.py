"""Decode OpenFlow actions into the text syntax of ovs-actions(7)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from ipaddress import ip_address
from struct import error as StructError
from struct import unpack_from

from vswitchctl.pipeline.actions import NICIRA, OFPP_IN_PORT, OFPP_LOCAL, OFPP_NORMAL, OFPP_TABLE
from vswitchctl.pipeline.field_text import value_text
from vswitchctl.pipeline.fields import BY_HEADER, IN_PORT, Field

_PORT_NAMES = {
    OFPP_IN_PORT: "in_port",
    OFPP_NORMAL: "NORMAL",
    0xFFFFFFFB: "FLOOD",
    0xFFFFFFFC: "ALL",
    0xFFFFFFFD: "CONTROLLER",
    OFPP_LOCAL: "LOCAL",
}
"""The names of the reserved ports (OpenFlow 1.4.1 section 7.2.1)."""


_EXPERIMENTER = 0xFFFF
"""The type of a vendor's action. The vendor ID is at byte 4, the subtype at 8, and the arguments at 10."""

_NO_TABLE = 0xFF

# The flags of a NAT action.
_NAT_SRC = 1
_NAT_DST = 2
_NAT_PERSISTENT = 4

# A NAT action has a bit for each bound that it contains. These are the bits of the minimum and the maximum.
_NAT_IPV4_BOUNDS = (1, 2)
_NAT_IPV6_BOUNDS = (4, 8)
_NAT_PORT_BOUNDS = (16, 32)

_CT_FLAG_NAMES = {1: "commit", 2: "force"}
_CT_HELPER_NAMES = {21: "ftp", 69: "tftp"}

# The property types of a controller action.
_CONTROLLER_USERDATA = 3
_CONTROLLER_METER_ID = 5
_METER_PROPERTY_BYTES = 8

# The constants of a learn action: a flag, and two kinds of flow_mod_spec. The third kind is a match.
_LEARN_DELETE_LEARNED = 2
_SPEC_LOAD = 1
_SPEC_OUTPUT = 2


def actions_text(data: bytes) -> str:
    """Decode a list of actions into comma-separated text.

    An unknown or incomplete action is shown in hexadecimal instead of raising an exception.
    """
    texts: list[str] = []
    while data:
        # An action starts with its type and its length, of 2 bytes each, and has at least 8 bytes.
        length = int.from_bytes(data[2:4], "big")
        action = data[: max(length, 8)]
        is_complete = 8 <= length <= len(data)
        texts.append(_decode_action(action) if is_complete else _hexadecimal(action))
        data = data[len(action) :]
    return ",".join(texts)


def _decode_action(action: bytes) -> str:
    try:
        decode = _find_decoder(action)
        return decode(action)
    except (StructError, KeyError, ValueError):  # The action is truncated, unknown or invalid.
        return _hexadecimal(action)


def _find_decoder(action: bytes) -> Callable[[bytes], str]:
    """Return the function that decodes an action. Raises KeyError if the action is unknown."""
    kind = int.from_bytes(action[:2], "big")
    if kind == _EXPERIMENTER:
        vendor, subtype = unpack_from(">IH", action, 4)
        if vendor == NICIRA:
            return _NICIRA[subtype]
    return _ACTIONS[kind]


def _hexadecimal(action: bytes) -> str:
    return f"action:0x{action.hex()}"


def _find_field(header: int) -> Field:
    """Return the field for an OXM header. Raises KeyError if the pipeline has no such field."""
    # The low 9 bits hold the length and the mask flag, and do not identify the field.
    return BY_HEADER[header & ~0x1FF]


def _subfield(header: int, offset: int, width: int) -> str:
    field = _find_field(header)
    # In ovs-ofctl, in_port has only 16 bits, and the 32-bit field is called in_port_oxm.
    name = "in_port_oxm" if field is IN_PORT else field.name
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
    (port,) = unpack_from(">I", action, 4)
    return _PORT_NAMES.get(port, f"output:{port}")


def _group(action: bytes) -> str:
    return f"group:{unpack_from('>I', action, 4)[0]}"


def _push_vlan(action: bytes) -> str:
    return f"push_vlan:{unpack_from('>H', action, 4)[0]:#x}"


def _set_queue(action: bytes) -> str:
    return f"set_queue:{unpack_from('>I', action, 4)[0]}"


def _set_field(action: bytes) -> str:
    field = _find_field(unpack_from(">I", action, 4)[0])
    value = int.from_bytes(action[8 : 8 + field.length], "big")
    return f"set_field:{value_text(field, value, field.full)}->{field.name}"


def _load(action: bytes) -> str:
    packed, header, value = unpack_from(">HIQ", action, 10)
    return f"load:{value:#x}->{_packed_subfield(header, packed)}"


def _move(action: bytes) -> str:
    width, src_offset, dst_offset, src, dst = unpack_from(">HHHII", action, 10)
    return f"move:{_subfield(src, src_offset, width)}->{_subfield(dst, dst_offset, width)}"


def _resubmit(action: bytes) -> str:
    return f"resubmit(,{unpack_from('>HB', action, 10)[1]})"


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
    addresses = "-".join(address_bounds)
    ports = "-".join(port_bounds)
    if ports and ":" in addresses:
        addresses = f"[{addresses}]"
    direction = "src" if flags & _NAT_SRC else "dst"
    text = f"{direction}={addresses}"
    if ports:
        text += f":{ports}"
    if flags & _NAT_PERSISTENT:
        text += ",persistent"
    return f"nat({text})"


def _ct(action: bytes) -> str:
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
        words.append(f"exec({actions_text(nested_actions)})")
    if helper:
        words.append(f"alg={_CT_HELPER_NAMES.get(helper, helper)}")
    return f"ct({','.join(words)})"


def _controller(action: bytes) -> str:
    """Decode a controller action. Raises KeyError for properties other than userdata and a meter ID."""
    # A property has a type, a length that includes these 4 bytes, a value, and padding to a multiple of 8.
    properties = action[16:]
    kind, length = unpack_from(">HH", properties)
    if kind != _CONTROLLER_USERDATA or not 4 <= length <= len(properties):
        raise KeyError(kind)
    userdata = properties[4:length].hex(".")
    padded_length = (length + 7) // 8 * 8
    rest = properties[padded_length:]
    if not rest:
        return f"controller(userdata={userdata})"
    kind, length, meter_id = unpack_from(">HHI", rest)
    if kind != _CONTROLLER_METER_ID or length != _METER_PROPERTY_BYTES or len(rest) != length:
        raise KeyError(kind)
    return f"controller(userdata={userdata},meter_id={meter_id})"


def _output_trunc(action: bytes) -> str:
    port, max_length = unpack_from(">HI", action, 10)
    return f"output(port={'TABLE' if port == OFPP_TABLE else port},max_len={max_length})"


def _clone(action: bytes) -> str:
    return f"clone({actions_text(action[16:])})"


def _check_pkt_larger(action: bytes) -> str:
    length, offset, header = unpack_from(">HHI", action, 10)
    return f"check_pkt_larger({length})->{_subfield(header, offset, 1)}"


def _multipath(action: bytes) -> str:
    """Decode a multipath action. Raises KeyError unless it hashes the source address with modulo_n."""
    fields, basis, algorithm, max_link, argument, packed, header = unpack_from(">HH2xHHI2xHI", action, 10)
    # 4 stands for nw_src, and 0 for modulo_n.
    if (fields, algorithm) != (4, 0):
        raise KeyError(fields)
    return f"multipath(nw_src,{basis},modulo_n,{max_link + 1},{argument},{_packed_subfield(header, packed)})"


def _learn(action: bytes, specs_at: int = 32, limit: int = 0) -> str:
    """Decode a learn action whose flow_mod_spec entries begin at byte `specs_at`."""
    idle, hard, priority, cookie, flags, table = unpack_from(">HHHQHB", action, 10)
    head = [f"table={table}"]
    timeouts = (("idle_timeout", idle), ("hard_timeout", hard))
    head += [f"{name}={seconds}" for name, seconds in timeouts if seconds]
    head += [f"priority={priority}", f"cookie={cookie:#x}"]
    if limit:
        head.append(f"limit={limit}")
    if flags & _LEARN_DELETE_LEARNED:
        head.append("delete_learned")
    arguments = [*head, *_decode_learn_specs(action, specs_at)]
    return f"learn({','.join(arguments)})"


def _learn2(action: bytes) -> str:
    """Decode the longer variant of the learn action (NXAST_LEARN2), which adds a limit."""
    (limit,) = unpack_from(">I", action, 32)
    return _learn(action, specs_at=40, limit=limit)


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
        if immediate:
            length = (width + 15) // 16 * 2  # A constant fills whole 16-bit words.
            src = hex(int.from_bytes(action[offset : offset + length], "big"))
            offset += length
        else:
            src = _read_subfield(action, offset, width)
            offset += 6
        if kind == _SPEC_OUTPUT:
            yield f"output:{src}"
            continue
        dst = _read_subfield(action, offset, width)
        offset += 6
        yield f"load:{src}->{dst}" if kind == _SPEC_LOAD else f"{dst}={src}"


_ACTIONS: dict[int, Callable[[bytes], str]] = {
    0: _output,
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
    14: _resubmit,
    15: _output_reg,
    16: _learn,
    34: _conjunction,
    35: _ct,
    36: _nat,
    37: _controller,
    39: _output_trunc,
    42: _clone,
    43: lambda _: "ct_clear",
    45: _learn2,
    49: _check_pkt_larger,
}
