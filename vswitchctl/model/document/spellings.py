"""Convert IP addresses, MAC addresses, lists and integers from user input to a standard form.

Subnets need a prefix length, so that they are not mistaken for single addresses. Stored topologies are
checked less strictly, so that they still load after an upgrade.
"""

import re
from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_interface, ip_network
from socket import AF_INET, AF_INET6, inet_ntop, inet_pton
from typing import Any, Final

from pydantic import BaseModel, BeforeValidator, ValidationInfo, ValidatorFunctionWrapHandler, WrapValidator

from vswitchctl.model.document.invalid_value import InvalidValue, NotAnAddressOrSubnet, NotASubnet

STORED: Final = {"stored": True}
"""Pass this context to pydantic when loading a stored topology, to accept outdated syntax."""


def is_stored(info: ValidationInfo) -> bool:
    return isinstance(info.context, Mapping) and bool(info.context.get("stored"))


def _clean_address(value: str, info: ValidationInfo) -> str:
    """Strip whitespace from an IP address, and reject an IPv6 zone ID such as '%eth0'.

    Zone IDs are valid on only one host (RFC 4007). In stored topologies, they are silently removed.
    """
    text = value.strip()
    if "%" not in text:
        return text
    without_zone = re.sub("%[^/]*", "", text)
    if is_stored(info):
        return without_zone
    raise InvalidValue("an address in a topology cannot have an IPv6 zone ID", f"write {without_zone}")


def _host_masks(address_bits: int) -> dict[str, int]:
    return {str(length): (1 << (address_bits - length)) - 1 for length in range(address_bits + 1)}


_HOST_MASKS: Final = {AF_INET: _host_masks(32), AF_INET6: _host_masks(128)}
"""A lookup table of inverted netmasks. For example, `_HOST_MASKS[AF_INET]['24']` is 0xff."""


def as_numbers(text: str) -> tuple[int, int] | None:
    """Parse an address such as '10.1.0.11/24' into two integers: address and host mask.

    This function is ten times as fast as `ipaddress`, but returns None for non-canonical text (RFC 5952). It
    also rejects forms like '::ffff:1.2.3.4', which inet_ntop(3) and `ipaddress` print differently.
    """
    address, _, length = text.partition("/")
    family = AF_INET6 if ":" in address else AF_INET
    host_mask = _HOST_MASKS[family].get(length)  # This is None if the prefix length is missing or invalid.
    if host_mask is None or (family == AF_INET6 and "." in address):
        return None
    try:
        packed = inet_pton(family, address)
    except OSError, ValueError:
        return None
    if inet_ntop(family, packed) != address:  # The text is not canonical.
        return None
    return int.from_bytes(packed, "big"), host_mask


def _parse_subnet(value: str, info: ValidationInfo, refuse: Callable[..., NotASubnet]) -> str:
    numbers = as_numbers(value)
    if numbers is not None:
        number, host_mask = numbers
        if not number & host_mask:  # The text is already a subnet in standard form.
            return value
    text = _clean_address(value, info)
    try:
        network = ip_network(text)
    except ValueError as error:
        raise refuse(detail=error) from error
    if "/" not in text and not is_stored(info) and ends_in_zero(network.network_address):
        raise InvalidValue(
            "the subnet has no prefix length",
            f"write {text}/{probable_length(network.network_address)} "
            f"for the subnet, or {network} for a single address",
        )
    return str(network)


def ends_in_zero(address: IPv4Address | IPv6Address) -> bool:
    """Check whether an IP address ends in .0 or :0, and therefore looks like a subnet address."""
    last_part_mask = 0xFF if address.version == 4 else 0xFFFF
    return (int(address) & last_part_mask) == 0


def probable_length(address: IPv4Address | IPv6Address) -> int:
    """Guess a subnet's prefix length from its trailing zeros, such as 16 for 10.1.0.0."""
    bits_per_part = 8 if address.version == 4 else 16
    parts = address.max_prefixlen // bits_per_part
    part_mask = (1 << bits_per_part) - 1
    remaining = int(address)
    while parts and (remaining & part_mask) == 0:
        remaining >>= bits_per_part
        parts -= 1
    return parts * bits_per_part


def subnet(value: str, info: ValidationInfo) -> str:
    return _parse_subnet(value, info, partial(NotASubnet, "not a subnet in CIDR form", example="10.1.0.0/24"))


def allowed_addresses(value: str, info: ValidationInfo) -> str:
    return _parse_subnet(
        value,
        info,
        partial(NotAnAddressOrSubnet, "not an address or subnet", example="10.1.0.100 or 10.1.0.0/24"),
    )


def cidr(value: Any, info: ValidationInfo) -> str:
    if not isinstance(value, str):
        raise InvalidValue("an address or subnet must be a string", example="10.1.0.0/24")
    return _parse_subnet(
        value, info, partial(NotAnAddressOrSubnet, "not an address or subnet", example="10.1.0.0/24")
    )


def route_target(value: str, info: ValidationInfo) -> str:
    """Normalise the destination subnet of a route.

    'default' means the default route. So do '0.0.0.0' and '::', as in the output of `route -n`.
    """
    text = value.strip()
    defaults = {"default": "0.0.0.0/0", "0.0.0.0": "0.0.0.0/0", "::": "::/0"}  # noqa: S104
    if text.lower() in defaults:
        return defaults[text.lower()]
    return subnet(text, info)


def is_auto(value: Any) -> bool:
    """Check whether the value is the keyword 'auto', which lets vswitchctl assign an IP address."""
    return isinstance(value, str) and value.strip().lower() in ("auto", "automatic")


def interface_address(value: str, info: ValidationInfo) -> str:
    if as_numbers(value) is not None:
        return value
    text = _clean_address(value, info)
    if text.lower() in ("any", "dhcp", "dhcp4", "dhcp6", "dynamic", "slaac"):
        raise InvalidValue("not an IP address", "write 'auto' to let vswitchctl assign a permanent address")
    if "/" not in text:
        raise InvalidValue("an address needs its prefix length", example="10.1.0.11/24")
    try:
        return str(ip_interface(text))
    except ValueError as error:
        raise InvalidValue(
            "not an IP address with a prefix length", example="10.1.0.11/24", detail=error
        ) from error


def address(value: str, info: ValidationInfo) -> str:
    text = _clean_address(value, info)
    try:
        return str(ip_address(text))
    except ValueError as error:
        raise InvalidValue("not an IP address", detail=error) from error


def tunnel_address(value: str, info: ValidationInfo) -> str:
    text = _clean_address(value, info)
    try:
        interface = ip_interface(text)
    except ValueError as error:
        raise InvalidValue(
            "not an IP address (valid examples are 192.0.2.1 and 192.0.2.1/24)", detail=error
        ) from error
    return str(interface) if "/" in text else str(interface.ip)


_MAC_PATTERN: Final = re.compile(
    r"([0-9a-f]{2}:){5}[0-9a-f]{2}|([0-9a-f]{2}-){5}[0-9a-f]{2}|([0-9a-f]{4}\.){2}[0-9a-f]{4}|[0-9a-f]{12}"
)
"""Matches a MAC address with colons (Linux), hyphens (Windows), dots (Cisco) or no separators."""


def mac(value: str) -> str:
    """Validate a unicast MAC address, and return it in lower case with colons."""
    text = value.strip().lower()
    if not _MAC_PATTERN.fullmatch(text):
        raise InvalidValue("a MAC address must be six pairs of hex digits", example="02:00:00:00:00:01")
    digits = re.sub("[^0-9a-f]", "", text)
    first_byte = int(digits[:2], 16)
    if first_byte & 1:  # The lowest bit marks a group address (IEEE 802.3).
        raise InvalidValue("this is a multicast MAC address", "the second hex digit must be even")
    if not int(digits, 16):
        raise InvalidValue(
            "the all-zero MAC address is invalid", "write another address, e.g. 02:00:00:00:00:01"
        )
    return ":".join(digits[index : index + 2] for index in range(0, 12, 2))


def whole(value: Any) -> Any:
    """Convert a value such as 443.0 or '443' to an integer, and return other values unchanged.

    Spreadsheets and JavaScript may write integers as floating-point numbers.
    """
    if isinstance(value, float) and value.is_integer():
        return int(value)
    if isinstance(value, str) and re.fullmatch(r"\s*[0-9]+(\.0+)?\s*", value):
        return int(value.partition(".")[0])
    return value


def with_leading_zero(text: str) -> str:
    """Convert a text such as '.5ms' to '0.5ms'."""
    return re.sub(r"^\.", "0.", text.strip())


def unique_keys(normalise: Callable[[str], str], problem: str, remedy: str) -> WrapValidator:
    """Refuse two spellings of one key, because the second would silently replace the first."""

    def check(written: Any, parse: ValidatorFunctionWrapHandler) -> Any:
        entries = parse(written)
        if len(entries) < len(written):
            repeated, _ = Counter(map(normalise, written)).most_common()[0]
            raise InvalidValue(f"the name {repeated} {problem}", remedy)
        return entries

    return WrapValidator(check)


def _lower(value: Any) -> Any:
    return value.strip().lower() if isinstance(value, str) else value


def _one_or_many(value: Any) -> Any:
    """Wrap a single value in a tuple, so that users can omit the brackets of a one-item list."""
    if isinstance(value, bool):  # A boolean is not wrapped, although it is an instance of `int`.
        return value
    return (value,) if isinstance(value, str | int | float | Mapping | BaseModel) else value


ANY_CASE: Final = BeforeValidator(_lower)
ONE_OR_MANY: Final = BeforeValidator(_one_or_many)
NOTHING_AS_EMPTY: Final = BeforeValidator(lambda value: () if value is None else value)
"""Lets a key without a value reach the check for an empty list, which can say what is missing."""
