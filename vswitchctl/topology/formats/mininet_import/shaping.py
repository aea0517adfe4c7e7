"""Translates the parameters of a `TCLink` into the key `emulate`."""

from __future__ import annotations

import math
import re
from typing import Final

from vswitchctl.topology.formats.mininet_import.recording import Port, Recording

_TIME: Final = re.compile(r"(\d+\.?\d*|\.\d+)\s*(?:([mu]?s)(?:ecs?)?)?")
"""A time for tc(8), which takes a bare number as microseconds."""

_SECONDS: Final = {"us": 1e-6, "ms": 1e-3, "s": 1.0}
_FULL_FRAME_BITS: Final = 1514 * 8
_DEFAULT_LIMIT: Final = 1000
"""netem holds this many packets without `max_queue_size` (see tc-netem(8))."""


def emulation(recording: Recording, a: Port, b: Port) -> dict[str, object]:
    """Return the value of `emulate` for a link, and list its other parameters as omitted."""
    link = f"{a.node}--{b.node}"
    if a.shaping != b.shaping:
        recording.omit("different parameters for the second end of a link", link)
    emulate: dict[str, object] = {}
    shaping = b.shaping | a.shaping
    delayed = _delayed_frames(shaping)
    if "max_queue_size" not in shaping and delayed > _DEFAULT_LIMIT / 10:
        recording.omit(
            f"Mininet's default limit of {_DEFAULT_LIMIT} for delayed and queued packets together", link
        )
    for name, value in shaping.items():
        if name == "bw":
            emulate["rate"] = f"{_number(value, decimals=3)}mbit"
        elif name == "loss":
            emulate["loss"] = f"{_number(value)}%"
        elif name == "max_queue_size":
            emulate["queue"] = _queue(recording, link, int(float(value)), delayed)
        elif name in ("delay", "jitter"):
            emulate[name] = _time(value)
        else:
            recording.omit(f"the link parameter '{name}'", link)
    return {key: value for key, value in emulate.items() if value}


def _delayed_frames(shaping: dict[str, str]) -> int:
    """Return how many full frames are on their way while a link runs at its rate."""
    match = _TIME.fullmatch(shaping.get("delay", "").strip().lower())
    if match is None:
        return 0
    number, unit = match.groups("us")
    bits = float(shaping.get("bw", 0)) * 1e6 * float(number) * _SECONDS[unit]
    return math.floor(bits / _FULL_FRAME_BITS)


def _queue(recording: Recording, link: str, limit: int, delayed: int) -> int:
    """Convert the limit of netem, which also counts the delayed packets, into the packets that can wait."""
    if delayed >= limit:
        recording.remark(
            "max_queue_size is too small for the delayed packets, so Mininet stays below the link's rate. "
            "The link can now reach it, and has 'queue: 1'",
            link,
        )
    elif delayed:
        recording.remark("'queue' is max_queue_size without the full frames that the delay holds", link)
    return max(1, limit - delayed)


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
