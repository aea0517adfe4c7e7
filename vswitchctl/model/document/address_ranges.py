"""Ranges of addresses as people write them: '10.1.0.100-10.1.0.199', '10.1.0.100-199', '10.1.0.128/25'."""

from __future__ import annotations

import re
from collections.abc import Mapping
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Any, Final

AnyAddress = IPv4Address | IPv6Address

_EXAMPLE: Final = "10.1.0.100-10.1.0.199"
_KEYS: Final = (("start", "end"), ("first", "last"), ("from", "to"))
_BETWEEN: Final = re.compile(r"\s*(?:-|\u2013|\u2014|\.\.+|\bto\b)\s*", re.IGNORECASE)
"""What stands between the first and the last address: a hyphen, a dash of a word processor, dots or 'to'."""


def address_range(value: Any) -> str:
    """Normalise a range to 'FIRST-LAST', or one address to itself. Raises ValueError with the remedy."""
    if isinstance(value, Mapping):
        ends = {str(key).lower(): str(end) for key, end in value.items()}
        value = next((f"{ends[a]}-{ends[b]}" for a, b in _KEYS if ends.keys() == {a, b}), None)
    if not isinstance(value, str):
        raise ValueError(f"a range of addresses must be a string; write a range such as {_EXAMPLE}")
    try:
        first, last = _bounds(value.strip())
    except ValueError as error:
        raise ValueError(f"not a range of addresses: {error}; write a range such as {_EXAMPLE}") from error
    if first.version != last.version or int(last) < int(first):
        raise ValueError(
            f"a range must go from the lower address to the higher address; write {last}-{first}"
        )
    return str(first) if first == last else f"{first}-{last}"


def _bounds(text: str) -> tuple[AnyAddress, AnyAddress]:
    if "/" in text:
        subnet = ip_network(text)
        return subnet.network_address, subnet.broadcast_address
    first, *others = _BETWEEN.split(text)
    if len(others) > 1:
        raise ValueError(
            f"the range '{text}' has {len(others) + 1} parts instead of a first and a last address"
        )
    lower = ip_address(first)
    return lower, ip_address(_whole(others[0], lower)) if others else lower


def _whole(last: str, first: AnyAddress) -> str:
    """The last address of a range in full: '199' behind 10.1.0.100 is 10.1.0.199."""
    separator = "." if first.version == 4 else ":"
    given = last.split(separator)
    parts = str(first).split(separator)
    if len(given) >= len(parts) or "" in given or (first.version == 6 and len(given) > 1):
        return last
    return separator.join([*parts[: -len(given)], *given])


def bounds(text: str) -> tuple[AnyAddress, AnyAddress]:
    """First and last address of a range in the form of `address_range`."""
    first, _, last = text.partition("-")
    return ip_address(first), ip_address(last or first)


def one_range(ranges: tuple[str, ...]) -> tuple[str, ...]:
    """Refuse two lone addresses: they may be the ends of a range, or a choice of two."""
    if len(ranges) == 2 and not any("-" in text for text in ranges):
        raise ValueError(
            "a list of two addresses does not include the addresses between them; for a range, write "
            f"{ranges[0]}-{ranges[1]}"
        )
    return ranges
