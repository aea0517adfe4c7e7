"""Parse and normalise the DHCP lease times in a topology file."""

import re
from fractions import Fraction
from typing import Annotated, Any, Final

from pydantic import BeforeValidator

from vswitchctl.model.document.invalid_value import InvalidValue

DEFAULT_LEASE_TIME: Final = "1h"

MIN_SECONDS: Final = 120
"""The minimum lease time. dnsmasq silently extends shorter leases (dnsmasq(8), --dhcp-range)."""

MAX_SECONDS: Final = 365 * 86400

_UNITS: Final = {"w": 604800, "d": 86400, "h": 3600, "m": 60, "s": 1}
_TERM: Final = r"([0-9]{1,10}(?:\.[0-9]{1,2})?) *((?:week|day|hour|hr|minute|min|second|sec)s?|[wdhms]|$) *"


def parse_seconds(text: str) -> int | None:
    """Convert a duration such as '600', '10m' or '1h 30min' to seconds. Return None if invalid."""
    text = " ".join(text.lower().split())
    if not re.fullmatch(f"(?:{_TERM}){{1,5}}", text):
        return None
    terms = re.findall(_TERM, text)
    _, last_unit = terms[-1]
    if len(terms) > 1 and not last_unit:  # Reject '1h30', because the unit of 30 is ambiguous.
        return None
    # The first letter identifies a unit, and a number without a unit means seconds.
    return int(sum(Fraction(number) * _UNITS[unit[:1] or "s"] for number, unit in terms))


def lease_seconds(lease_time: str) -> int:
    """Convert a validated lease time, such as '10m', to seconds."""
    return int(lease_time[:-1]) * _UNITS[lease_time[-1]]


def _normalize(value: Any) -> str:
    """Convert a lease time to the format of dnsmasq, for example '1h 30min' to '90m'."""
    seconds = parse_seconds(str(value)) if isinstance(value, str | int | float) else None
    if seconds is None or not MIN_SECONDS <= seconds <= MAX_SECONDS:
        raise InvalidValue(
            "the lease time must be a time from 2 minutes to 365 days",
            "write a number of seconds, or a number with a unit, e.g. 10m, 12h or 7d",
        )
    for unit in "dhm":
        if seconds % _UNITS[unit] == 0:
            return f"{seconds // _UNITS[unit]}{unit}"
    return f"{seconds}s"


LeaseTime = Annotated[str, BeforeValidator(_normalize)]
