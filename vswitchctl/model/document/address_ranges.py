"""Parse IP address ranges such as '10.1.0.100-10.1.0.199', '10.1.0.100-199' and '10.1.0.128/25'."""

import re
from collections.abc import Mapping
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Any, Final

from vswitchctl.model.document.invalid_value import InvalidValue, NotARange

AnyAddress = IPv4Address | IPv6Address

_EXAMPLE: Final = "10.1.0.100-10.1.0.199"
_BOUND_KEYS: Final = (("start", "end"), ("first", "last"), ("from", "to"))
_RANGE_SEPARATOR: Final = re.compile(r"\s*(?:-|\u2013|\u2014|\.\.+|\bto\b)\s*", re.IGNORECASE)
"""Matches the separator in an address range: a hyphen, an en or em dash, dots, or the word 'to'."""


def address_range(value: Any) -> str:
    """Normalise an address range to 'FIRST-LAST', or to a plain address if both bounds are equal.

    An invalid range raises a ValueError whose message shows the correct syntax.
    """
    if isinstance(value, Mapping):
        value = _join_bounds(value)
    if not isinstance(value, str):
        raise NotARange("a range of addresses must be a string", f"write a range such as {_EXAMPLE}")
    try:
        first, last = _parse_bounds(value.strip())
    except ValueError as error:
        raise NotARange(f"not a range of addresses: {error}", f"write a range such as {_EXAMPLE}") from error
    if first.version != last.version or int(last) < int(first):
        raise InvalidValue(
            "a range must go from the lower address to the higher address", f"write {last}-{first}"
        )
    return str(first) if first == last else f"{first}-{last}"


def _join_bounds(mapping: Mapping[Any, Any]) -> str | None:
    """Convert a mapping such as {start: A, end: B} to 'A-B'. Return None if it has other keys."""
    ends = {str(key).lower(): str(end) for key, end in mapping.items()}
    for first_key, last_key in _BOUND_KEYS:
        if ends.keys() == {first_key, last_key}:
            return f"{ends[first_key]}-{ends[last_key]}"
    return None


def _parse_bounds(text: str) -> tuple[AnyAddress, AnyAddress]:
    if "/" in text:
        subnet = ip_network(text)
        return subnet.network_address, subnet.broadcast_address
    first, *remaining_parts = _RANGE_SEPARATOR.split(text)
    if len(remaining_parts) > 1:
        raise ValueError(
            f"the range '{text}' has {len(remaining_parts) + 1} parts instead of a first and a last address"
        )
    lower = ip_address(first)
    if not remaining_parts:
        return lower, lower
    return lower, ip_address(_expand_last_address(remaining_parts[0], lower))


def _expand_last_address(last: str, first: AnyAddress) -> str:
    """Expand the abbreviated last address of a range, such as '199' in '10.1.0.100-199'."""
    separator = "." if first.version == 4 else ":"
    last_parts = last.split(separator)
    first_parts = str(first).split(separator)
    is_complete = len(last_parts) >= len(first_parts) or "" in last_parts  # An empty part comes from '::'.
    # An IPv6 abbreviation can replace only the last group.
    if is_complete or (first.version == 6 and len(last_parts) > 1):
        return last
    shared_parts = first_parts[: -len(last_parts)]
    return separator.join([*shared_parts, *last_parts])


def bounds(text: str) -> tuple[AnyAddress, AnyAddress]:
    """Return the first and the last address of a range that `address_range` has normalised."""
    first, _, last = text.partition("-")
    return ip_address(first), ip_address(last or first)


def one_range(ranges: tuple[str, ...]) -> tuple[str, ...]:
    """Reject a list such as [10.1.0.10, 10.1.0.99], which the user probably meant as a range."""
    if len(ranges) == 2 and not any("-" in text for text in ranges):
        raise InvalidValue(
            "a list of two addresses does not include the addresses between them",
            f"for a range, write {ranges[0]}-{ranges[1]}",
        )
    return ranges
