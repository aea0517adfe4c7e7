"""Decode the bytes of a flow into text that ovs-ofctl accepts.

Fields and actions that the encoder never produces are shown in hexadecimal. Input from a switch is untrusted,
and malformed input must not raise an exception.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from struct import error as StructError

from vswitchctl.model import flow as flow_bytes
from vswitchctl.model.flow import Flow
from vswitchctl.pipeline.app import find_table
from vswitchctl.pipeline.decode_actions import actions_text
from vswitchctl.pipeline.field_text import value_text
from vswitchctl.pipeline.fields import BY_HEADER, HAS_MASK

# The OpenFlow instruction types (ofp_instruction_type, OpenFlow 1.4.1 section 7.2.4).
_APPLY_ACTIONS = 4
_GOTO_TABLE = 1
_METER = 6

# A flow's key starts with its table and its priority. Its value starts with its cookie, timeouts and flags.
_MATCH_START = 3
_IDLE_TIMEOUT = slice(8, 10)
_HARD_TIMEOUT = slice(10, 12)
_INSTRUCTIONS_START = 14

# The header of a match field ends with a flag for the mask and a byte for the length.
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

    @property
    def text(self) -> str:
        match = f",{self.match_text}" if self.match_text else ""
        return f"table={self.table_name},priority={self.priority}{match},actions={self.actions_text}"


def describe(flow: Flow) -> DecodedFlow:
    """Decode a flow into text, even if another program installed the flow."""
    key, value = flow
    number = key[0] if key else 0
    table = find_table(number)
    return DecodedFlow(
        table_name=str(number) if table is None else table.name,
        priority=flow_bytes.priority(key),
        match_text=",".join(_decode_match(key[_MATCH_START:])),
        actions_text=_decode_instructions(value[_INSTRUCTIONS_START:]),
        cookie=flow_bytes.cookie(value),
        idle_timeout=int.from_bytes(value[_IDLE_TIMEOUT], "big"),
        hard_timeout=int.from_bytes(value[_HARD_TIMEOUT], "big"),
    )


def _decode_match(data: bytes) -> Iterator[str]:
    while data:
        header = int.from_bytes(data[:_OXM_HEADER_BYTES], "big")
        end = _OXM_HEADER_BYTES + (header & _OXM_LENGTH)
        field = BY_HEADER.get(header & ~(HAS_MASK | _OXM_LENGTH))
        masked = bool(header & HAS_MASK)
        start = _OXM_HEADER_BYTES
        expected_length = 0
        if field is not None:
            start += len(field.experimenter)
            expected_length = 2 * field.length if masked else field.length
        if field is None or len(data) < end or end != start + expected_length:
            yield f"oxm:0x{data[:end].hex()}"
        else:
            value = int.from_bytes(data[start : start + field.length], "big")
            mask = int.from_bytes(data[start + field.length : end], "big") if masked else field.full
            yield f"{field.name}={value_text(field, value, mask)}"
        data = data[end:]


def _decode_instructions(data: bytes) -> str:
    texts: list[str] = []
    while data:
        kind = int.from_bytes(data[:2], "big")
        length = int.from_bytes(data[2:4], "big")
        # The type and the length take 4 bytes. Apply-Actions has 4 more bytes of padding.
        body = data[8:length] if kind == _APPLY_ACTIONS else data[4:length]
        try:
            texts.append(_decode_instruction(kind, length, body, data))
        except StructError:
            texts.append(f"instruction:0x{data.hex()}")
            break
        data = data[max(length, _MIN_INSTRUCTION_BYTES) :]
    return ",".join(filter(None, texts)) or "drop"


def _decode_instruction(kind: int, length: int, body: bytes, data: bytes) -> str:
    if len(data) >= length >= _MIN_INSTRUCTION_BYTES:
        if kind == _APPLY_ACTIONS:
            return actions_text(body)
        if kind == _GOTO_TABLE:
            return f"goto_table:{body[0]}"
        if kind == _METER:
            return f"meter:{int.from_bytes(body[:4], 'big')}"
    return f"instruction:0x{data[: max(length, _MIN_INSTRUCTION_BYTES)].hex()}"
