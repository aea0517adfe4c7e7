"""The models of rate limits, storm control and DSCP marking in the topology file."""

import re
from collections.abc import Callable, Mapping
from decimal import Decimal
from itertools import product
from typing import TYPE_CHECKING, Annotated, Any, Literal

from pydantic import (
    BeforeValidator,
    create_model,
    model_validator,
)

from vswitchctl.model.document import patterns
from vswitchctl.model.document.declaration import key
from vswitchctl.model.document.invalid_value import InvalidValue
from vswitchctl.model.document.spellings import ANY_CASE, whole, with_leading_zero
from vswitchctl.model.document.value_types import (
    ClosedModel,
    Entity,
)

_BITS = {"bit": 1, "kbit": 10**3, "mbit": 10**6, "gbit": 10**9, "tbit": 10**12}
_BYTES = {"byte": 8, "kbyte": 8 * 10**3, "mbyte": 8 * 10**6, "gbyte": 8 * 10**9}
_PACKETS = {"pps": 1, "kpps": 10**3, "mpps": 10**6}

MAX_METER_VALUE = 0xFFFFFFFF
"""The maximum rate and burst size of an OpenFlow meter, in kilobits or packets.

Both fields of ofp_meter_band_drop have 32 bits.
"""

_CLASS_SELECTORS = {f"cs{number}": 8 * number for number in range(8)}
_ASSURED_FORWARDING = {
    f"af{group}{drop}": 8 * group + 2 * drop for group, drop in product(range(1, 5), range(1, 4))
}

DSCP = {
    **_CLASS_SELECTORS,
    **_ASSURED_FORWARDING,
    "ef": 46,
    "va": 44,
    "le": 1,
}
"""The DSCP values by name (RFC 2474 section 4.2.2, RFC 2597 section 6, RFCs 3246, 5865, 8622)."""


def _split_number_and_unit(value: str, units: Mapping[str, int]) -> tuple[str, str]:
    """Split a value such as '100 Mbit/s' into its number and normalised unit: ('100', 'mbit').

    An invalid value raises a ValueError whose message suggests the correct spelling.
    """
    match = re.fullmatch(r"(\d+(?:\.\d+)?)\s*([a-zA-Z]*)\s*(?:/\s*s(?:ec)?)?", with_leading_zero(value))
    if match is None:
        raise InvalidValue("a rate must be a number with a unit", example="100mbit")
    number, written = match.groups()
    unit = written.lower()
    is_size = "byte" in units  # A burst size can be given in bytes, but a rate cannot.
    if not unit:
        raise InvalidValue("the value has no unit", f"write {_suggest_units(number, is_size)}")
    if unit in ("k", "m", "g", "t") and not is_size:
        unit += "bit"
    if unit not in units:
        unit = unit.removesuffix("s")  # Accept a plural such as 'mbits'.
    if unit not in units:
        raise _unit_error(number, written, unit, units)
    return number, unit


def _unit_error(number: str, written: str, unit: str, units: Mapping[str, int]) -> ValueError:
    """Explain why a unit is refused. `written` is the user's spelling, and `unit` is its normalised form."""
    # Units such as 'mb' and 'mbps' are ambiguous. The final 's' has already been removed.
    ambiguous = re.fullmatch("(?P<prefix>[kmgt]?)(bp|b)?", unit)
    if ambiguous is None:
        return InvalidValue(f"unknown unit '{written}'", f"use one of these units: {', '.join(units)}")
    prefix = ambiguous["prefix"]
    as_bits = f"{number}{prefix}bit"
    is_size = "byte" in units
    # A rate has no unit for bytes, so its suggestion is converted to bits.
    as_bytes = f"{number}{prefix}byte" if is_size else f"{float(number) * 8:.15g}{prefix}bit"
    return InvalidValue(
        f"the unit '{written}' is ambiguous, because some tools read the unit as bits, and others such "
        f"as tc(8) read the unit as bytes",
        f"write {as_bits} for bits, or {as_bytes} for bytes",
    )


def _suggest_units(number: str, is_size: bool) -> str:
    """Return suggestions such as '64byte or 64bit' for a number that the user wrote without a unit."""
    if is_size:
        return f"{number}byte or {number}bit"
    if float(number) >= _BITS["mbit"]:
        return f"{number}bit"
    return f"{number}mbit, {number}kbit or {number}gbit"


def _parse_bits(value: str, units: Mapping[str, int]) -> int:
    number, unit = _split_number_and_unit(value, units)
    bits = int(Decimal(number) * units[unit])
    if bits <= 0:
        raise ValueError("a rate must be above zero")
    return bits


def rate_bits(value: str) -> int:
    """Convert a rate such as '100mbit' to bits per second. The units are decimal, as in tc(8).

    A missing or unknown unit raises ValueError.
    """
    return _parse_bits(value, _BITS)


def burst_bits(value: str) -> int:
    """Convert a burst size such as '1mbit' or '125kbyte' to bits.

    A missing or unknown unit raises ValueError.
    """
    return _parse_bits(value, _BITS | _BYTES)


def _text(value: Any) -> str:
    return str(whole(value))


def _parse_rate(value: Any) -> str:
    bits = rate_bits(_text(value))
    if bits % 1000 or bits > MAX_METER_VALUE * 1000:
        raise InvalidValue(
            "a rate must be a whole number of kilobits per second, and at most 4294967295kbit",
            f"write a valid rate such as {min(MAX_METER_VALUE, max(1, bits // 1000))}kbit",
        )
    number, unit = _split_number_and_unit(_text(value), _BITS)
    # Convert rates such as 4.1mbit to kbit, to avoid a rounding bug in older vswitchctl releases.
    is_exact_as_float = int(float(number) * _BITS[unit]) == bits
    return number + unit if is_exact_as_float else f"{bits // 1000}kbit"


def _parse_burst(value: Any) -> str:
    if burst_bits(_text(value)) > MAX_METER_VALUE * 1000:
        raise InvalidValue("a burst can be at most 4294967295kbit", "write a smaller value")
    number, unit = _split_number_and_unit(_text(value), _BITS | _BYTES)
    return number + unit


def _parse_packet_rate(value: Any) -> int:
    match = re.fullmatch(r"(?P<count>\d+)\s*(?P<unit>[a-zA-Z]*)", _text(value).strip())
    unit = match["unit"].lower() if match and match["unit"] else "pps"
    if match is None or isinstance(value, bool) or unit not in _PACKETS:
        raise InvalidValue("not a number of packets per second", "write a value such as 100pps or 2kpps")
    number = int(match["count"]) * _PACKETS[unit]
    if not 0 < number <= MAX_METER_VALUE:
        raise InvalidValue(
            "a packet rate must be between 1 and 4294967295 packets per second",
            "write a value such as 100pps or 2kpps",
        )
    return number


def _parse_dscp(value: Any) -> int | str:
    dscp = whole(value)
    if type(dscp) is int and dscp in range(64):  # `isinstance` would also accept a boolean.
        return dscp
    if isinstance(dscp, str) and dscp.lower() in DSCP:
        return dscp.lower()
    raise InvalidValue(
        "not a DSCP value", f"write a number from 0 to 63, or one of these names: {', '.join(DSCP)}"
    )


def dscp_number(value: int | str) -> int:
    """Return the numeric value of a DSCP name or number, such as 34 for 'af41'."""
    return value if isinstance(value, int) else DSCP[value]


Rate = Annotated[str, BeforeValidator(_parse_rate)]
Burst = Annotated[str, BeforeValidator(_parse_burst)]
PacketRate = Annotated[int, BeforeValidator(_parse_packet_rate)]
Dscp = Annotated[int | str, BeforeValidator(_parse_dscp)]


class BothWays(ClosedModel):
    """You can set one limit for inbound traffic and another for outbound traffic.

    The `in` key limits the traffic that the interface receives. The `out` key limits the traffic that the
    interface sends.
    """

    @model_validator(mode="after")
    def _require_a_direction(self) -> BothWays:
        if all(value is None for _, value in self):
            raise InvalidValue(
                "the limit has no value for either direction", "write {in: ...}, {out: ...} or both"
            )
        return self

    def way(self, inbound: bool) -> Any:
        """Return the inbound or the outbound limit, or None if that direction has no limit."""
        return getattr(self, "in" if inbound else "out")


def value_for_direction(limit: BothWays | None, inbound: bool) -> Any:
    """Return `limit.way`, or None if the key of the limit is not set."""
    return None if limit is None else limit.way(inbound)


def _both_directions_validator(check: Callable[[Any], Any]) -> BeforeValidator:
    """Return a validator that expands a single limit to {'in': limit, 'out': limit}.

    The limit is checked before it is copied, so that the user does not get the same error twice.
    """

    def spread(value: Any) -> Any:
        if isinstance(value, Mapping | BothWays):
            return value
        checked = check(value)
        return {"in": checked, "out": checked}

    return BeforeValidator(spread)


if TYPE_CHECKING:

    class RateBothWays(BothWays): ...

    class BurstBothWays(BothWays): ...

    class PacketsBothWays(BothWays): ...

else:
    # The models are created dynamically, because their field name 'in' is a Python keyword.
    def _create_both_ways_model(name: str, kind: Any, schema: Mapping[str, Any]) -> type[BothWays]:
        inbound = key(None, schema=schema, description="The rate limit for traffic to the interface.")
        outbound = key(None, schema=schema, description="The rate limit for traffic from the interface.")
        keys = {"in": (kind | None, inbound), "out": (kind | None, outbound)}
        return create_model(name, __base__=BothWays, __doc__=BothWays.__doc__, **keys)

    RateBothWays = _create_both_ways_model("RateBothWays", Rate, patterns.RATE)
    BurstBothWays = _create_both_ways_model("BurstBothWays", Burst, patterns.BURST)
    PacketsBothWays = _create_both_ways_model("PacketsBothWays", PacketRate, patterns.PACKETS)

Rates = Annotated[RateBothWays, _both_directions_validator(_parse_rate)]
Bursts = Annotated[BurstBothWays, _both_directions_validator(_parse_burst)]
PacketRates = Annotated[PacketsBothWays, _both_directions_validator(_parse_packet_rate)]


class Storm(ClosedModel):
    """Storm control: the maximum number of flooded frames of each kind that a port may send per second."""

    broadcast: PacketRate | None = key(
        None,
        schema=patterns.PACKETS,
        description="The maximum number of broadcast frames per second, such as 100pps. Default: no limit.",
    )
    multicast: PacketRate | None = key(
        None,
        schema=patterns.PACKETS,
        description=(
            "The maximum number of multicast frames per second, such as 200pps. Neighbour discovery counts "
            "as multicast, but broadcast does not. Default: no limit."
        ),
    )
    unknown_unicast: PacketRate | None = key(
        None,
        schema=patterns.PACKETS,
        description=(
            "The maximum number of frames per second to MAC addresses that are neither declared nor "
            "learned, such as 100pps. Default: no limit."
        ),
    )

    def over(self, default: Storm) -> Storm:
        """Return these storm control limits, with each unset limit taken from `default`."""
        if not self:
            return default
        overrides = {name: value for name, value in self if value is not None}
        return default.model_copy(update=overrides)

    def __bool__(self) -> bool:
        return self.broadcast is not None or self.multicast is not None or self.unknown_unicast is not None


class Qos(Entity):
    """A QoS profile: a named set of rate limits that interfaces can use.

    The direction 'in' is traffic to the interface, and 'out' is traffic from the interface.
    """

    max_rate: Rates | None = key(
        None,
        schema=patterns.or_model(patterns.RATE, "RateBothWays"),
        description=(
            "The maximum rate in bits per second, such as 100mbit. Write one value for both directions, or "
            "{in: ..., out: ...}. Default: no limit."
        ),
    )
    burst: Bursts | None = key(
        None,
        schema=patterns.or_model(patterns.BURST, "BurstBothWays"),
        description=(
            "The amount of data that may be sent in a burst above 'max_rate', such as 1mbit or "
            "64kbyte. Default: the amount that 'max_rate' allows in 0.25 seconds, but at least two "
            "frames."
        ),
    )
    min_rate: Rate | None = key(
        None,
        schema=patterns.RATE,
        description=(
            "The guaranteed rate at which the interface can send when other interfaces compete for "
            "bandwidth, such as 15mbit. This key needs the kernel datapath. Default: no guarantee."
        ),
    )
    max_pps: PacketRates | None = key(
        None,
        schema=patterns.or_model(patterns.PACKETS, "PacketsBothWays"),
        description=(
            "The maximum number of packets per second, such as 500pps or 2kpps. Write one value for both "
            "directions, or {in: ..., out: ...}. Default: no limit."
        ),
    )
    mechanism: Annotated[Literal["meter", "queue", "police"], ANY_CASE] = key(
        "meter",
        description=(
            "The mechanism that enforces 'max_rate' on traffic to the interface. A 'meter' drops excess "
            "packets. A 'queue' delays excess packets, and needs the kernel datapath. The value 'police' "
            "is not supported. Default: meter."
        ),
    )
    dscp: Dscp | None = key(
        None,
        schema=patterns.either(
            {"enum": list(DSCP)}, patterns.integer(0, 63), {"type": "string", "pattern": r"^\d{1,2}$"}
        ),
        examples=["af41", "ef", 10],
        description=(
            "The DSCP value to set on every IP packet that the interface sends: a number from 0 to 63, or "
            "a name such as ef or af41. Default: packets keep their DSCP value."
        ),
    )
