"""Encode and decode OpenFlow meters (rate limits) with one drop band. See OpenFlow 1.4.1 section 7.3.4.4."""

from __future__ import annotations

from struct import Struct

from vswitchctl.errors import InternalError
from vswitchctl.model.meter import MeterValue

__all__ = ["BURST", "KBPS", "PKTPS", "bits", "meter_parts", "meter_text", "packets"]

# The meter flags for kilobits per second, packets per second and a burst size (ofp_meter_flags).
# The flag OFPMF_STATS is not needed, because Open vSwitch always counts the packets of a meter.
KBPS = 1
PKTPS = 2
BURST = 4


_DROP = 1
"""The type of a meter band that drops packets (ofp_meter_band_type)."""

_BAND = Struct(">HHII4x")
"""The layout of a drop band (ofp_meter_band_drop), which has a type, a length, a rate and a burst size."""

_MAX_VALUE = 0xFFFFFFFF


def _encode_meter(unit: int, rate: int, burst: int) -> MeterValue:
    if not (0 < rate <= _MAX_VALUE and 0 < burst <= _MAX_VALUE):
        raise InternalError(
            f"cannot create a meter with rate {rate} and burst size {burst}: both values must be "
            f"between 1 and {_MAX_VALUE}"
        )
    return (unit | BURST).to_bytes(2, "big") + _BAND.pack(_DROP, _BAND.size, rate, burst)


def bits(rate: int, burst: int) -> MeterValue:
    """Return a meter that allows `rate` kilobits per second and a burst of `burst` kilobits.

    A kilobit is 1000 bits.
    """
    return _encode_meter(KBPS, rate, burst)


def packets(rate: int, burst: int) -> MeterValue:
    """Return a meter that allows `rate` packets per second and a burst of `burst` packets."""
    return _encode_meter(PKTPS, rate, burst)


def meter_parts(value: MeterValue) -> tuple[str, int, int] | None:
    """Return a meter's unit ('kbps' or 'pps'), rate and burst size, or None for an unknown format."""
    flags = int.from_bytes(value[:2], "big")
    unit = {KBPS | BURST: "kbps", PKTPS | BURST: "pps"}.get(flags)
    if unit is None or len(value) != 2 + _BAND.size:
        return None
    kind, _, rate, burst = _BAND.unpack_from(value, 2)
    return (unit, rate, burst) if kind == _DROP else None


def meter_text(value: MeterValue) -> str:
    """Format a meter in the syntax of ovs-ofctl(8), or in hexadecimal if its format is unknown."""
    parts = meter_parts(value)
    if parts is None:
        return f"0x{value.hex()}"
    unit, rate, burst = parts
    unit_keyword = "pktps" if unit == "pps" else unit
    return f"{unit_keyword},burst,band=type=drop,rate={rate},burst_size={burst}"
