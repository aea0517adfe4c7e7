"""The probe frame that detects a loop in a physical network.

The daemon sends the probe through an uplink. If the probe returns, the network has a loop.
"""

from __future__ import annotations

from struct import pack
from typing import Final

from vswitchctl import frames

LOOPBACK: Final = 0x9000
"""The Ethertype of the Configuration Testing Protocol, which NICs and switches use for loop tests."""

_REPLY: Final = 1
"""The function code "reply" of the Configuration Testing Protocol, whose fields are little-endian.

No station replies to such a message or forwards it.
"""


def loop_probe(mac: int, to: int) -> bytes:
    """Return a loop probe from `mac`, padded to the minimum Ethernet frame size without the checksum.

    `to` must be an unused MAC address, so that switches flood the probe. Unlike a broadcast, the probe is not
    dropped when a loop has exhausted the broadcast limit of storm control.
    """
    payload = pack("<HHH", 0, _REPLY, 0) + b"vswitchctl: a loop, if it comes back"
    frame = frames.ethernet_frame(mac.to_bytes(6), to.to_bytes(6), LOOPBACK, payload)
    return frame.ljust(frames.MIN_FRAME_BYTES, b"\0")
