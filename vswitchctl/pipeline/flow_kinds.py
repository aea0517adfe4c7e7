"""Group similar OpenFlow flows, to test quickly whether a datapath supports all of them.

Flows are of the same "kind" if they have the same table, match fields and action types. They need the same
datapath features, so testing one flow of each kind is enough. A few dozen tests can cover 100,000 flows.

To be safe, unknown actions are compared in full, including their arguments.
"""

from collections import defaultdict
from collections.abc import Iterator
from struct import Struct

from vswitchctl.model.flow import FlowKey, FlowValue

HEAD = 14
"""The size in bytes of the cookie, timeouts and flags that precede an encoded flow's instructions."""

# The encoded OpenFlow instruction types (ofp_instruction_type, OpenFlow 1.4.1 section 7.2.4).
APPLY_ACTIONS = b"\x00\x04"
METER = b"\x00\x06"


# The type codes of the output and set_field actions (ofp_action_type).
# Datapath support for these actions does not depend on the value that is set or on the output port, except
# for reserved ports.
OUTPUT = b"\x00\x00"
SET_FIELD = b"\x00\x19"


# The type codes of the Nicira actions `load` and `conjunction`.
# Datapath support for these actions does not depend on the loaded value or the conjunction ID. See
# NXAST_REG_LOAD and NXAST_CONJUNCTION in lib/ofp-actions.c of Open vSwitch.
LOAD = b"\x00\x00\x23\x20\x00\x07"
CONJUNCTION = b"\x00\x00\x23\x20\x00\x22"


RESERVED = b"\xff"
"""The first byte of all reserved OpenFlow port numbers, which start at OFPP_MAX (0xffffff00)."""

CT_STATE = b"\x00\x01\xd3"
"""The OXM header of a masked match on ct_state (NXM_NX_CT_STATE).

A datapath may support only some ct_state flags, so each combination of flags needs its own test.
"""

MAX_CACHED_LAYOUTS = 16
"""The maximum number of cache entries for flows that have the same table and the same size.

The entries are searched one by one, so a longer list could be slower than parsing the flow.
"""

_MATCH_START = 3
"""The offset of the match in a flow's key, after the table number and the priority."""

# The positions of the parts of an encoded instruction or action.
_TYPE = slice(0, 2)
_LENGTH = slice(2, 4)
_EXPERIMENTER_AND_SUBTYPE = slice(4, 10)
_FIRST_PORT_BYTE_END = 5
_FIRST_PORT_BYTE = slice(4, _FIRST_PORT_BYTE_END)
_ACTION_LIST = slice(8, None)

Kind = tuple[int, bytes, bytes]
"""A flow's table number, the signature of its match and the signature of its instructions."""


def kind(key: FlowKey, value: FlowValue) -> Kind:
    """Classify a flow by its table, its match fields and its action types.

    If a datapath supports one flow, it supports all flows with the same classification.
    """
    return key[0], _match_signature(key), _instruction_signature(value[HEAD:])


def _match_signature(key: FlowKey) -> bytes:
    """Return a signature that shows which fields a flow matches on.

    The signature consists of the fields' OXM headers (OpenFlow 1.4.1 section 7.2.3.2). Values are left out,
    except for the value of ct_state.
    """
    fields = b""
    start = _MATCH_START
    end = len(key)
    while start + 4 <= end:
        # An OXM header has three bytes that identify the field, and one byte for the length of the value.
        header = key[start : start + 4]
        field_end = start + 4 + header[3]
        fields += key[start:field_end] if header[:3] == CT_STATE else header
        start = field_end
    return fields


def _instruction_signature(data: bytes) -> bytes:
    instructions = []
    for instruction in _split_items(data):
        if instruction[_TYPE] == APPLY_ACTIONS:
            instructions += [_action_signature(action) for action in _split_items(instruction[_ACTION_LIST])]
        elif instruction[_TYPE] != METER:
            instructions.append(instruction)
    return b"".join(instructions)


def _action_signature(action: bytes) -> bytes:
    return action[: _significant_length(action)]


def _significant_length(action: bytes) -> int:
    """Return how many leading bytes of an encoded action determine whether a datapath supports it.

    For an output action, this includes the first byte of the port number, which shows whether the port is
    reserved.
    """
    if action[_TYPE] == SET_FIELD:
        return 8  # The action's header and the OXM header of the field.
    if action[_EXPERIMENTER_AND_SUBTYPE] == LOAD:
        return 16  # Everything before the loaded value.
    if action[_EXPERIMENTER_AND_SUBTYPE] == CONJUNCTION:
        return 10  # Everything up to the subtype.
    if action[_TYPE] == OUTPUT and action[_FIRST_PORT_BYTE] != RESERVED:
        return _FIRST_PORT_BYTE_END
    return len(action)


_Fingerprint = tuple[bytes, ...]
"""The pieces of an encoded flow that determine its kind."""

_KnownFlow = tuple[Struct, _Fingerprint, Kind]
"""The `Struct` that extracts a flow's fingerprint, the fingerprint itself, and the flow's kind."""

_Shape = tuple[int, int, int]
"""A flow's table number, the length of its key and the length of its value."""


class Kinds:
    """Classifies flows by the datapath features that they need, and caches the results."""

    def __init__(self) -> None:
        self._known_flows = defaultdict[_Shape, list[_KnownFlow]](list)

    def of(self, key: FlowKey, value: FlowValue) -> Kind:
        """Return a flow's table, match fields and action types, from the cache if possible."""
        shape = key[0], len(key), len(value)
        candidates = self._known_flows[shape]
        data = key + value
        for layout, fingerprint, flow_kind in candidates:
            if layout.unpack(data) == fingerprint:
                return flow_kind
        flow_kind = kind(key, value)
        if len(candidates) < MAX_CACHED_LAYOUTS:
            layout = _build_layout(key, value)
            candidates.append((layout, layout.unpack(data), flow_kind))
        return flow_kind


def _build_layout(key: FlowKey, value: FlowValue) -> Struct:
    """Return a `Struct` that extracts a fingerprint from an encoded flow.

    Flows with the same fingerprint need the same datapath features. Comparing fingerprints is faster than
    parsing each flow.
    """
    # In a format, 's' keeps bytes and 'x' skips them. Keep the table, and skip the priority.
    formats = ["1s2x"]
    start = _MATCH_START
    while start + 4 <= len(key):
        value_length = key[start + 3]  # The field's 4-byte header ends with this length.
        size = min(4 + value_length, len(key) - start)
        if key[start : start + 3] == CT_STATE:
            formats.append(f"{size}s")  # Keep the header and the value.
        else:
            formats.append(f"4s{size - 4}x")  # Keep only the header.
        start += size
    rest_of_key = len(key) - start
    formats.append(f"{rest_of_key + HEAD}x")  # Skip to the instructions.
    for instruction in _split_items(value[HEAD:]):
        if instruction[_TYPE] == APPLY_ACTIONS:
            formats.append("8s")
            for action in _split_items(instruction[_ACTION_LIST]):
                significant = _significant_length(action)
                formats.append(f"{significant}s{len(action) - significant}x")
        elif instruction[_TYPE] == METER:
            formats.append("4s4x")  # Skip the meter ID.
        else:
            formats.append(f"{len(instruction)}s")
    return Struct("".join(formats))


def _split_items(data: bytes) -> Iterator[bytes]:
    """Split a list of encoded instructions or actions. Each item begins with its type and its length."""
    while data:
        length = max(8, int.from_bytes(data[_LENGTH], "big"))
        yield data[:length]
        data = data[length:]


def remove_meter(value: FlowValue) -> FlowValue:
    """Return a flow without its meter instruction. A bridge refuses a flow whose meter does not exist."""
    instructions = (instruction for instruction in _split_items(value[HEAD:]) if instruction[_TYPE] != METER)
    return value[:HEAD] + b"".join(instructions)


def split_by_action(value: FlowValue) -> Iterator[tuple[bytes, FlowValue]]:
    """Yield each action of a flow, together with a copy of the flow that has only that action."""
    for instruction in _split_items(value[HEAD:]):
        if instruction[_TYPE] != APPLY_ACTIONS:
            continue
        for action in _split_items(instruction[_ACTION_LIST]):
            length = (8 + len(action)).to_bytes(2, "big")
            yield action, value[:HEAD] + APPLY_ACTIONS + length + bytes(4) + action
