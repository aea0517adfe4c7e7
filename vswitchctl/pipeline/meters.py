"""Encode meters (rate limits), and decode any program's meters (OpenFlow 1.4.1 section 7.3.4.4)."""

from struct import Struct
from typing import NamedTuple

from vswitchctl.errors import InternalError
from vswitchctl.model.meter import MeterValue

__all__ = ["BURST", "KBPS", "PKTPS", "bits", "meter_parts", "meter_text", "packets"]

# The meter flags for kilobits per second, packets per second and a burst size (ofp_meter_flags).
# The flag OFPMF_STATS is not needed, because Open vSwitch always counts the packets of a meter.
KBPS = 1
PKTPS = 2
BURST = 4

_FLAG_NAMES = {KBPS: "kbps", PKTPS: "pktps", BURST: "burst", 8: "stats"}


_DROP = 1
"""The type of a meter band that drops packets (ofp_meter_band_type)."""

_BAND_TYPES = {_DROP: "drop", 2: "dscp_remark"}

_BAND = Struct(">HHIIB3x")
"""The layout of a band: its type, length, rate and burst size, and the `prec_level` of a remarking band."""

_MAX_VALUE = 0xFFFFFFFF


def _encode_meter(unit: int, rate: int, burst: int) -> MeterValue:
    if not (0 < rate <= _MAX_VALUE and 0 < burst <= _MAX_VALUE):
        raise InternalError(
            f"cannot create a meter with rate {rate} and burst size {burst}: both values must be "
            f"between 1 and {_MAX_VALUE}"
        )
    return (unit | BURST).to_bytes(2, "big") + _BAND.pack(_DROP, _BAND.size, rate, burst, 0)


def bits(rate: int, burst: int) -> MeterValue:
    """Return a meter that allows `rate` kilobits per second and a burst of `burst` kilobits.

    A kilobit is 1000 bits.
    """
    return _encode_meter(KBPS, rate, burst)


def packets(rate: int, burst: int) -> MeterValue:
    """Return a meter that allows `rate` packets per second and a burst of `burst` packets."""
    return _encode_meter(PKTPS, rate, burst)


class Band(NamedTuple):
    """A band of a meter. `burst` is 0 if the switch chooses the burst size."""

    type: str
    rate: int
    burst: int
    prec_level: int


def meter_bands(value: MeterValue) -> tuple[Band, ...] | None:
    """Return the bands of a meter, or None if one of them is not a standard band."""
    flags = int.from_bytes(value[:2], "big")
    if len(value) % _BAND.size != 2:
        return None
    bands = []
    for kind, length, rate, burst, prec_level in _BAND.iter_unpack(value[2:]):
        if kind not in _BAND_TYPES or length != _BAND.size:
            return None
        bands.append(Band(_BAND_TYPES[kind], rate, burst if flags & BURST else 0, prec_level))
    return tuple(bands)


def meter_parts(value: MeterValue) -> tuple[str, int, int] | None:
    """Return a meter's unit ('kbps' or 'pps'), and the rate and burst size of its slowest band.

    Return None if the meter has no band, or an unknown format.
    """
    bands = meter_bands(value)
    if not bands:
        return None
    flags = int.from_bytes(value[:2], "big")
    slowest = min(bands, key=lambda band: band.rate)
    return "pps" if flags & PKTPS else "kbps", slowest.rate, slowest.burst


def meter_text(value: MeterValue) -> str:
    """Format a meter in the syntax of ovs-ofctl(8), or in hexadecimal if its format is unknown."""
    bands = meter_bands(value)
    if bands is None:
        return f"0x{value.hex()}"
    flags = int.from_bytes(value[:2], "big")
    words = [name for bit, name in _FLAG_NAMES.items() if flags & bit]
    if bands:
        words.append("band=" + ",".join(_band_text(band, bool(flags & BURST)) for band in bands))
    return ",".join(words)


def _band_text(band: Band, has_burst: bool) -> str:
    text = f"type={band.type},rate={band.rate}"
    if has_burst:
        text += f",burst_size={band.burst}"
    if band.type == "dscp_remark":
        text += f",prec_level={band.prec_level}"
    return text
