"""Translates the parameters of a `TCLink` into the key `emulate`."""

import math
import re
from typing import Final

from vswitchctl.topology.formats.mininet_import.recording import Port, Recording

_TIME: Final = re.compile(r"(\d+\.?\d*|\.\d+)\s*(?:([mu]?s)(?:ecs?)?)?")
"""A time for tc(8), which takes a bare number as microseconds."""

_SECONDS: Final = {"us": 1e-6, "ms": 1e-3, "s": 1.0}
_FULL_FRAME_BITS: Final = 1514 * 8
_FIRST_BURST: Final = 10
"""TCP begins with this many segments at once (RFC 6928)."""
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
    return math.ceil(bits / _FULL_FRAME_BITS)


def _queue(recording: Recording, link: str, limit: int, delayed: int) -> int:
    """Convert the limit of netem, which also counts the delayed packets, into the packets that can wait."""
    # An idle link of Mininet takes a burst up to its limit, whereas TCP stalls behind a tiny queue.
    shortest = min(limit, _FIRST_BURST)
    if limit - delayed < shortest:
        recording.remark(
            "the delayed packets use up most or all of max_queue_size. 'queue' keeps room for a burst, so "
            "the link's loss and throughput under load differ from Mininet's",
            link,
        )
        return limit
    if delayed:
        recording.remark("'queue' is max_queue_size without the full frames that the delay holds", link)
    return limit - delayed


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
