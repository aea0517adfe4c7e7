"""The probe frame that detects a loop in a physical network.

The daemon sends the probe through an uplink. If the probe returns, the network has a loop.
"""

from struct import pack
from typing import Final

from vswitchctl import frames

LOOPBACK: Final = 0x9000
"""The Ethertype of the Configuration Testing Protocol, which NICs and switches use for loop tests."""

_REPLY: Final = 1
"""The "reply" message type of the Ethernet Configuration Testing Protocol.

Loop probes use this type, because devices do not respond to a reply.
"""


def loop_probe(mac: int, to: int) -> bytes:
    """Return an Ethernet frame that tests a physical network for loops.

    `to` must be an unused MAC address, so that switches flood the frame. Do not use broadcast, because storm
    control may drop it.
    """
    # The header consists of a skip count, the message type and a receipt number.
    payload = pack("<HHH", 0, _REPLY, 0) + b"vswitchctl: a loop, if it comes back"
    frame = frames.ethernet_frame(mac.to_bytes(6), to.to_bytes(6), LOOPBACK, payload)
    return frame.ljust(frames.MIN_FRAME_BYTES, b"\0")
