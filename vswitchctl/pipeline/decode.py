"""Decode the bytes of a flow into text that ovs-ofctl accepts.

Fields and actions that the encoder never produces are shown in hexadecimal. Input from a switch is untrusted,
and malformed input must not raise an exception.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from struct import error as StructError

from vswitchctl.model import flow as parts
from vswitchctl.model.flow import Flow
from vswitchctl.pipeline.app import find_table
from vswitchctl.pipeline.decode_actions import actions_text
from vswitchctl.pipeline.field_text import value_text
from vswitchctl.pipeline.fields import BY_HEADER, HAS_MASK

_APPLY_ACTIONS = 4
_GOTO_TABLE = 1
_METER = 6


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
        priority=parts.priority(key),
        match_text=",".join(_decode_match(key[3:])),
        actions_text=_decode_instructions(value[14:]),
        cookie=parts.cookie(value),
        idle_timeout=int.from_bytes(value[8:10], "big"),
        hard_timeout=int.from_bytes(value[10:12], "big"),
    )


def ofctl_text(flow: Flow) -> str:
    """Format a flow as an input line for `ovs-ofctl add-flows`."""
    decoded = describe(flow)
    match = f",{decoded.match_text}" if decoded.match_text else ""
    timeouts = ""
    if decoded.idle_timeout:
        timeouts += f",idle_timeout={decoded.idle_timeout}"
    if decoded.hard_timeout:
        timeouts += f",hard_timeout={decoded.hard_timeout}"
    table = flow.key[0] if flow.key else 0
    head = f"cookie={decoded.cookie:#x},table={table},priority={decoded.priority}"
    return f"{head}{timeouts}{match},actions={decoded.actions_text}"


def _decode_match(data: bytes) -> Iterator[str]:
    while data:
        header = int.from_bytes(data[:4], "big")
        end = 4 + (header & 0xFF)
        field = BY_HEADER.get(header & ~0x1FF)
        masked = bool(header & HAS_MASK)
        start = 4 if field is None else 4 + len(field.experimenter)
        expected_length = 0 if field is None else field.length * (1 + masked)
        if field is None or len(data) < end or end != start + expected_length:
            yield f"oxm:0x{data[: max(end, 4)].hex()}"
        else:
            value = int.from_bytes(data[start : start + field.length], "big")
            mask = int.from_bytes(data[start + field.length : end], "big") if masked else field.full
            yield f"{field.name}={value_text(field, value, mask)}"
        data = data[max(end, 4) :]


def _decode_instructions(data: bytes) -> str:
    texts: list[str] = []
    while data:
        kind = int.from_bytes(data[:2], "big")
        length = int.from_bytes(data[2:4], "big")
        body = data[8:length] if kind == _APPLY_ACTIONS else data[4:length]
        try:
            texts.append(_decode_instruction(kind, length, body, data))
        except StructError:
            texts.append(f"instruction:0x{data.hex()}")
            break
        data = data[max(length, 8) :]
    return ",".join(filter(None, texts)) or "drop"


def _decode_instruction(kind: int, length: int, body: bytes, data: bytes) -> str:
    if len(data) >= length >= 8:
        if kind == _APPLY_ACTIONS:
            return actions_text(body)
        if kind == _GOTO_TABLE:
            return f"goto_table:{body[0]}"
        if kind == _METER:
            return f"meter:{int.from_bytes(body[:4], 'big')}"
    return f"instruction:0x{data[: max(length, 8)].hex()}"
