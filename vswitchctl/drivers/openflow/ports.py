"""Parse port status, port names and port counters (OFPT_PORT_STATUS, ofp_port, ofp_port_stats).

Bytes from a switch are untrusted: every length is checked before it is used.
"""

from __future__ import annotations

from collections.abc import Iterator
from struct import Struct

from vswitchctl.drivers.openflow.observed import records
from vswitchctl.drivers.openflow.wire import HEADER
from vswitchctl.model.state.counters import PortCounts

_STATUS = Struct(">B7xIH2x6s2x16sII")
"""ofp_port_status with its ofp_port, OpenFlow 1.4.1 sections 7.4.3 and 7.2.1: reason, number, length,
hardware address, name, configuration, state."""

_MODIFIED = 2
_PORT_DOWN, _LINK_DOWN = 1, 1
"""OFPPR_MODIFY; OFPPC_PORT_DOWN of the configuration, OFPPS_LINK_DOWN of the state."""

_PORT = Struct(">IH2x6x2x16s8x")
"""ofp_port, section 7.2.1: number, length, name. The skipped parts are address, configuration and state."""

_STATS = Struct(">H2xI8x8Q")
"""ofp_port_stats, section 7.3.5.6: length, number, received and sent packets, bytes, drops, errors. The
skipped part is the port's age; properties follow."""

_MOST = 0xFFFFFF00
"""OFPP_MAX: numbers above it are reserved ports, as the bridge's LOCAL."""

_UNKNOWN = 2**64 - 1
"""The value of a counter that a port does not support."""


def parse_port_status(data: bytes) -> tuple[str, bool] | None:
    """(port, whether it is up) of a modified port; None for other reasons and malformed messages."""
    if len(data) < HEADER.size + _STATUS.size:
        return None
    reason, _, _, _, name, config, state = _STATUS.unpack_from(data, HEADER.size)
    if reason != _MODIFIED:
        return None
    up = not (config & _PORT_DOWN or state & _LINK_DOWN)
    return name.rstrip(b"\0").decode(errors="replace"), up


def comes_or_goes(data: bytes) -> bool:
    """Whether a port status message reports an added or deleted port."""
    return len(data) > HEADER.size and data[HEADER.size] != _MODIFIED


def parse_port_names(body: bytes) -> Iterator[tuple[str, int]]:
    """(name, OpenFlow number) of each port. Raises MalformedReplyError on invalid lengths."""
    for _, _, (number, _, name) in records(body, _PORT, "ofp_port", 1):
        if number <= _MOST:
            yield name.rstrip(b"\0").decode(errors="replace"), number


def parse_port_stats(body: bytes) -> Iterator[tuple[int, PortCounts]]:
    """(OpenFlow number, counters) of each port. Raises MalformedReplyError on invalid lengths."""
    for _, _, (_, number, *counts) in records(body, _STATS, "ofp_port_stats"):
        if number <= _MOST:
            yield number, PortCounts(*(0 if count == _UNKNOWN else count for count in counts))
