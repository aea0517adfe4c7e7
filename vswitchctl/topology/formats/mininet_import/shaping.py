"""Translates the parameters of a `TCLink` into the key `emulate`."""

from __future__ import annotations

import re
from typing import Final

from vswitchctl.topology.formats.mininet_import.recording import Port, Recording

_TIME: Final = re.compile(r"(\d+\.?\d*|\.\d+)\s*(?:([mu]?s)(?:ecs?)?)?")
"""A time for tc(8), which takes a bare number as microseconds."""


def emulation(recording: Recording, a: Port, b: Port) -> dict[str, object]:
    """Return the value of `emulate` for a link, and list its other parameters as omitted."""
    link = f"{a.node}--{b.node}"
    if a.shaping != b.shaping:
        recording.omit("different parameters for the second end of a link", link)
    emulate: dict[str, object] = {}
    for name, value in (b.shaping | a.shaping).items():
        if name == "bw":
            emulate["rate"] = f"{_number(value, decimals=3)}mbit"
        elif name == "loss":
            emulate["loss"] = f"{_number(value)}%"
        elif name == "max_queue_size":
            emulate["queue"] = int(float(value))
        elif name in ("delay", "jitter"):
            emulate[name] = _time(value)
        else:
            recording.omit(f"the link parameter '{name}'", link)
    return {key: value for key, value in emulate.items() if value}


def _number(text: str, decimals: int = 5) -> str:
    """Round a number, and write it without an exponent."""
    return f"{float(text):.{decimals}f}".rstrip("0").rstrip(".")


def _time(text: str) -> str:
    """Return a time with its unit, or an empty string for zero. The validation reports any other text."""
    match = _TIME.fullmatch(text.strip().lower())
    if match is None:
        return text
    number, unit = match.groups("us")
    return _number(number) + unit if float(number) else ""
