"""Decode the bytes of a flow into text that ovs-ofctl accepts.

Unknown fields and actions are shown in hexadecimal. Input from a switch is untrusted, and malformed input
must not raise an exception.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from struct import error as StructError
from struct import unpack_from

from vswitchctl.model import flow as flow_bytes
from vswitchctl.model.flow import Flow
from vswitchctl.pipeline.app import find_table
from vswitchctl.pipeline.decode_actions import ForeignDecoder, actions_text
from vswitchctl.pipeline.field_text import entry_text

# The OpenFlow instruction types (ofp_instruction_type, OpenFlow 1.4.1 section 7.2.4).
_GOTO_TABLE = 1
_WRITE_METADATA = 2
_WRITE_ACTIONS = 3
_APPLY_ACTIONS = 4
_CLEAR_ACTIONS = 5
_METER = 6

_FLAG_NAMES = ("send_flow_rem", "check_overlap", "reset_counts", "no_packet_counts", "no_byte_counts")
"""The words of ovs-ofctl(8) for the bits of ofp_flow_mod_flags, from bit 0."""

_ALL_METADATA = (1 << 64) - 1

# A flow's key starts with its table and its priority. Its value starts with its cookie, timeouts and flags.
_MATCH_START = 3
_IDLE_TIMEOUT = slice(8, 10)
_HARD_TIMEOUT = slice(10, 12)
_FLAGS = slice(12, 14)
_INSTRUCTIONS_START = 14

# The header of a match field ends with a flag for the mask and a byte for the length.
_ETHERNET = "packet_type", "(0,0x0)"
"""Open vSwitch adds this field to an empty match of OpenFlow 1.0, and ovs-ofctl does not show it."""

_OXM_HEADER_BYTES = 4
_OXM_LENGTH = 0xFF

_MIN_INSTRUCTION_BYTES = 8


@dataclass(frozen=True, slots=True)
class DecodedFlow:
    """An OpenFlow flow in text form. For an unknown table, `table_name` holds the table number."""

    table_name: str
    priority: int
    match_text: str
    actions_text: str
    cookie: int
    idle_timeout: int = 0
    hard_timeout: int = 0
    flags: tuple[str, ...] = ()

    @property
    def text(self) -> str:
        match = f",{self.match_text}" if self.match_text else ""
        return f"table={self.table_name},priority={self.priority}{match},actions={self.actions_text}"


def describe(flow: Flow, foreign: ForeignDecoder | None = None) -> DecodedFlow:
    """Decode a flow into text. Pass `foreign` if another program may have installed the flow."""
    key, value = flow
    number = key[0] if key else 0
    table = find_table(number)
    return DecodedFlow(
        table_name=str(number) if table is None else table.name,
        priority=flow_bytes.priority(key),
        match_text=",".join(_decode_match(key[_MATCH_START:])),
        actions_text=_decode_instructions(value[_INSTRUCTIONS_START:], foreign),
        cookie=flow_bytes.cookie(value),
        idle_timeout=int.from_bytes(value[_IDLE_TIMEOUT], "big"),
        hard_timeout=int.from_bytes(value[_HARD_TIMEOUT], "big"),
        flags=_decode_flags(int.from_bytes(value[_FLAGS], "big")),
    )


def _decode_flags(flags: int) -> tuple[str, ...]:
    if not flags:
        return ()
    return tuple(name for bit, name in enumerate(_FLAG_NAMES) if flags & (1 << bit))


def _decode_match(data: bytes) -> Iterator[str]:
    while data:
        header = int.from_bytes(data[:_OXM_HEADER_BYTES], "big")
        end = _OXM_HEADER_BYTES + (header & _OXM_LENGTH)
        try:
            field, value = entry_text(data[:end])
        except KeyError, ValueError:
            yield f"oxm:0x{data[:end].hex()}"
        else:
            if (field.name, value) != _ETHERNET:
                yield f"{field.name}={value}"
        data = data[end:]


def _decode_instructions(data: bytes, foreign: ForeignDecoder | None) -> str:
    texts: list[str] = []
    while data:
        length = int.from_bytes(data[2:4], "big")
        instruction = data[: max(length, _MIN_INSTRUCTION_BYTES)]
        try:
            texts.append(_decode_instruction(instruction, foreign))
        except StructError, KeyError:
            texts.append(f"instruction:0x{instruction.hex()}")
        data = data[len(instruction) :]
    return ",".join(filter(None, texts)) or "drop"


def _decode_instruction(instruction: bytes, foreign: ForeignDecoder | None) -> str:
    """Decode an instruction. Raises StructError if it is truncated, and KeyError if it is unknown."""
    kind, length = unpack_from(">HH", instruction)
    if not _MIN_INSTRUCTION_BYTES <= length <= len(instruction):
        raise StructError(f"an instruction has the invalid length {length}")
    body = instruction[_MIN_INSTRUCTION_BYTES:]
    if kind == _APPLY_ACTIONS:
        return actions_text(body, foreign)
    if kind == _GOTO_TABLE:
        return f"goto_table:{instruction[4]}"
    if kind == _METER:
        return f"meter:{unpack_from('>I', instruction, 4)[0]}"
    if kind == _WRITE_ACTIONS:
        return f"write_actions({actions_text(body, foreign)})"
    if kind == _CLEAR_ACTIONS:
        return "clear_actions"
    if kind == _WRITE_METADATA:
        value, mask = unpack_from(">QQ", body)
        return (
            f"write_metadata:{value:#x}" if mask == _ALL_METADATA else f"write_metadata:{value:#x}/{mask:#x}"
        )
    raise KeyError(kind)
