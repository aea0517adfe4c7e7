"""Encode DHCPv4 option values so that dnsmasq cannot misread them.

dnsmasq guesses a value's type, and skips lines that it cannot parse. See parse_dhcp_opt in src/option.c and
opttab in src/dhcp-common.c (version 2.90). RFC 2132 and later RFCs define the correct types.
"""

import re
from collections.abc import Sequence
from ipaddress import IPv4Address, IPv4Network
from typing import Final, NamedTuple

from vswitchctl.model.document.dhcp import OF_ADDRESSES
from vswitchctl.model.document.lease_time import MAX_SECONDS, parse_seconds

NETMASK = 1
ROUTER = 3
DNS_SERVERS = 6
HOST_NAME = 12
DOMAIN_NAME = 15
MTU = 26
BROADCAST = 28
NTP = 42
LEASE_TIME = 51
RENEWAL_TIME = 58
REBINDING_TIME = 59
TFTP_SERVER = 66
BOOT_FILE = 67
CLIENT_FQDN = 81
DOMAIN_SEARCH = 119
SIP_SERVERS = 120
ROUTES = 121
MICROSOFT_ROUTES = 249

MAX_OPTION_BYTES: Final = 255
"""A DHCP option holds at most this many bytes, because dnsmasq does not split long options (RFC 3396)."""

MAX_VALUE_CHARACTERS: Final = 960
"""The maximum length of a DHCP option value in dnsmasq's options file.

A line is limited to 1,024 characters, and must also hold the option's name and tags.
"""

# These tables group the option numbers by the kind of value that `encode_option` accepts for them.
_PROTOCOL_OPTIONS: Final = frozenset((*range(50, 58), 61, 80, CLIENT_FQDN, 82, 118))
_SINGLE_ADDRESSES: Final = frozenset((NETMASK, 16, BROADCAST, 32))
_ADDRESS_PAIRS: Final = frozenset((21, 33))
_ADDRESS_LISTS: Final = OF_ADDRESSES | _SINGLE_ADDRESSES | _ADDRESS_PAIRS | {68, 150}
_TEXTS: Final = frozenset((HOST_NAME, 14, DOMAIN_NAME, 17, 18, 40, 64, TFTP_SERVER, BOOT_FILE, 100, 101))
_NUMBER_BYTES: Final = {
    **dict.fromkeys((19, 20, 23, 27, 29, 30, 31, 34, 36, 37, 39, 46), 1),
    **dict.fromkeys((13, 22, MTU, 93), 2),
    **dict.fromkeys((2, 24, 35, 38, 108), 4),
}
_HEX_BYTES: Final = re.compile(r"[0-9a-fA-F]{1,2}(:[0-9a-fA-F]{1,2})+")
_DOTTED_QUAD: Final = re.compile(r"[0-9]{1,3}(\.[0-9]{1,3}){3}")
_DOMAIN: Final = re.compile(r"[\w-]{1,63}(\.[\w-]{1,63})*\.?")


class Encoded(NamedTuple):
    """An option value as text for dnsmasq's options file, and its size in bytes in a DHCP reply."""

    text: str
    size: int


class UnservableOption(ValueError):
    """The error for an option value that dnsmasq would drop or change.

    The caller puts the words 'DHCP option N' in front of the message.
    """

    def __init__(self, message: str, remedy: str) -> None:
        super().__init__(message)
        self.remedy = remedy


def encode_option(number: int, value: str) -> Encoded:
    """Return the value in a form that dnsmasq cannot misread. Raises UnservableOption."""
    if number in _PROTOCOL_OPTIONS:
        remedy = "use the key 'lease_time' instead" if number == LEASE_TIME else "remove the option"
        raise UnservableOption("is set by the DHCP server or the client itself", remedy)
    items = [item.strip() for item in value.split(",")]
    if number in _ADDRESS_LISTS:
        encoded = _encode_addresses(number, items)
    elif number in _TEXTS:
        encoded = _encode_text(value)
    elif number in (RENEWAL_TIME, REBINDING_TIME):
        encoded = _encode_time(value)
    elif number in _NUMBER_BYTES:
        encoded = _encode_number(value, _NUMBER_BYTES[number])
    elif number == DOMAIN_SEARCH:
        encoded = _encode_domains(items)
    elif _HEX_BYTES.fullmatch(value):
        encoded = Encoded(value, value.count(":") + 1)
    elif number in (ROUTES, MICROSOFT_ROUTES):
        encoded = _encode_routes(items)
    elif number == SIP_SERVERS:  # Option 120 has a type byte before its list of SIP servers (RFC 3361).
        servers = _encode_addresses(number, items) if _is_numeric(value) else _encode_domains(items)
        encoded = Encoded(servers.text, servers.size + 1)
    else:
        encoded = _encode_by_form(number, value, items)
    if encoded.size > MAX_OPTION_BYTES or len(encoded.text) > MAX_VALUE_CHARACTERS:
        raise UnservableOption("is too long for the DHCP server", "shorten the value")
    return encoded


def route_size(destination: IPv4Network) -> int:
    """Return the size of one classless static route in bytes (RFC 3442)."""
    return 1 + (destination.prefixlen + 7) // 8 + 4


def _encode_by_form(number: int, value: str, items: Sequence[str]) -> Encoded:
    """Encode an option of an unknown type as addresses, as a number or as text."""
    if all(map(_DOTTED_QUAD.fullmatch, items)):
        return _encode_addresses(number, items)
    if re.fullmatch("0|[1-9][0-9]*", value) and int(value) < 1 << 32:
        smallest_size = next(size for size in (1, 2, 4) if int(value) < 256**size)
        return _encode_number(value, smallest_size)
    return _encode_text(value)


def _is_numeric(text: str) -> bool:
    """Check whether a text looks like numbers or addresses. dnsmasq reads b, s and i as number suffixes."""
    return re.fullmatch(r"[0-9., -]*[bsi]?", text) is not None


def _encode_addresses(number: int, items: Sequence[str]) -> Encoded:
    try:
        addresses = [IPv4Address(item) for item in items]
    except ValueError:
        raise UnservableOption(
            "needs valid IPv4 addresses", "write addresses such as 10.1.0.9, separated by commas"
        ) from None
    if any(address.is_unspecified for address in addresses):
        raise UnservableOption(
            "contains 0.0.0.0, which the DHCP server would replace with its own address",
            "to send no router, write 'default_route: false'"
            if number == ROUTER
            else "write another address",
        )
    if number in _SINGLE_ADDRESSES and len(items) > 1:
        raise UnservableOption("accepts only one address", "remove the other addresses")
    if number in _ADDRESS_PAIRS and len(items) % 2:
        raise UnservableOption("needs pairs of addresses", "add the missing address")
    return Encoded(",".join(items), 4 * len(items))


def _encode_text(value: str) -> Encoded:
    """Encode a text option in quotes, so that dnsmasq does not read it as a number or an address.

    The returned size includes the terminating zero byte that dnsmasq may add.
    """
    # Reject the texts 's' and 'i', because dnsmasq mistakes them for number suffixes and removes them.
    if value in ("s", "i"):
        raise UnservableOption(f"would be empty with the value '{value}'", "write a longer text")
    return Encoded(f'"{value}"', min(len(value) + 1, MAX_OPTION_BYTES))


def _encode_time(value: str) -> Encoded:
    seconds = parse_seconds(value)
    if seconds is None or not 2 < seconds < MAX_SECONDS:
        raise UnservableOption("needs a time between 3 seconds and the lease time", "write a time such as 5m")
    return Encoded(str(seconds), 4)


def _encode_number(value: str, size: int) -> Encoded:
    if _HEX_BYTES.fullmatch(value) and value.count(":") + 1 == size:
        return Encoded(value, size)
    if not value.isdecimal() or int(value) >= 256**size:
        raise UnservableOption(f"needs a number from 0 to {256**size - 1}", "correct the value")
    # Write a single byte in decimal, such as '64b', because dnsmasq needs a colon to detect hex.
    if size == 1:
        return Encoded(f"{int(value)}b", size)
    return Encoded(int(value).to_bytes(size, "big").hex(":"), size)


def _encode_domains(items: Sequence[str]) -> Encoded:
    """Encode a list of domains. A repeated suffix becomes a pointer of two bytes (RFC 3397 section 2)."""
    if not all(_DOMAIN.fullmatch(item) and not _is_numeric(item) for item in items):
        raise UnservableOption("needs domain names", "write names such as example.org, separated by commas")
    size = 0
    seen = set[str]()
    for item in items:
        suffix = item.rstrip(".")
        while suffix and suffix not in seen:
            seen.add(suffix)
            label, _, suffix = suffix.partition(".")
            size += 1 + len(label)  # Each label begins with a length byte.
        size += 2 if suffix else 1  # The name ends with a pointer to a known suffix, or with a zero byte.
    return Encoded(",".join(items), size)


def _encode_routes(items: Sequence[str]) -> Encoded:
    try:
        pairs = zip(items[::2], items[1::2], strict=True)
        routes = [(IPv4Network(destination), IPv4Address(via)) for destination, via in pairs]
    except ValueError:
        raise UnservableOption(
            "needs pairs of a subnet and a next hop", 'write a value such as "10.9.0.0/16,10.1.0.9"'
        ) from None
    text = ",".join(f"{destination},{via}" for destination, via in routes)
    return Encoded(text, sum(route_size(destination) for destination, _ in routes))
