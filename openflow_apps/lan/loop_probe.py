"""A frame that finds loops outside: sent out by an uplink, it must not come back."""

from __future__ import annotations

from struct import pack
from typing import Final

from vswitchctl import frames

LOOPBACK: Final = 0x9000
"""Ethertype of the Configuration Testing Protocol, which network cards and switches use for such tests."""

_REPLY: Final = 1
"""Its function that no station answers or forwards, little-endian as all of that protocol."""


def loop_probe(mac: int, to: int) -> bytes:
    """A frame from this MAC, of the least length without its check sequence.

    to: a MAC that nothing has, so switches flood the frame as they do a broadcast. The storm limits of
    broadcasts, which a loop uses up, do not hold it back.
    """
    payload = pack("<HHH", 0, _REPLY, 0) + b"vswitchctl: a loop, if it comes back"
    frame = frames.ethernet_frame(mac.to_bytes(6), to.to_bytes(6), LOOPBACK, payload)
    return frame.ljust(frames.MIN_FRAME_BYTES, b"\0")
