"""Choose the addresses and ports that stand for all others.

Whatever its form, a rule tells packets apart by the constants in its text. A question about any source or any
port therefore tries those, and one value that no rule names.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from ipaddress import ip_address, ip_interface
from itertools import islice
from typing import Final

from vswitchctl.drivers.firewall_copy.saved_rules import Part
from vswitchctl.drivers.through_host.routes import Address

PUBLIC_ADDRESSES: Final = {4: ip_address("192.88.98.1"), 6: ip_address("2000:1::1")}
"""Any machine on the internet. These are in no special range (RFC 6890), which many firewalls drop."""

MAX_ELEMENTS: Final = 200
"""A rule treats all elements of a plain set alike, so this many stand for a large blocklist."""

_ADDRESSES: Final = {
    4: re.compile(r"\b\d{1,3}(?:\.\d{1,3}){3}(?:/\d\d?\b)?"),
    6: re.compile(r"\b[0-9a-f]{1,4}:[0-9a-f:]*:[0-9a-f]{0,4}(?:/\d+)?"),
}
_NUMBER: Final = re.compile(r"(?<![\w./])\d{1,5}(?![\w.])")
_ELEMENTS: Final = re.compile(r"elements = \{[^}]*\}")


def list_addresses(parts: Iterable[Part], version: int) -> Iterator[Address]:
    """Yield each address that the rules name, and an ordinary one of each prefix."""
    for text in dict.fromkeys(_ADDRESSES[version].findall(_join(parts))):
        with suppress(ValueError):  # The text is a MAC address or a time.
            named = ip_interface(text)
            address = named.network[2] if named.network.num_addresses > 2 else named.ip
            if not (address.is_multicast or address.is_loopback or address.is_reserved):
                yield address


def list_ports(parts: Iterable[Part]) -> set[int]:
    """Return each number in the rules, with its neighbours for the rules that compare or exclude."""
    ports = {1}
    for number in map(int, set(_NUMBER.findall(_join(parts)))):
        ports.update(port for port in (number - 1, number, number + 1) if 0 < port <= 0xFFFF)
    return ports


def _join(parts: Iterable[Part]) -> str:
    texts: list[str] = []
    for part in parts:
        if part.program == "ipset":
            texts += _shorten_ipsets(part.text)
        else:
            texts.append(_ELEMENTS.sub(_shorten_elements, part.text))
    return "\n".join(texts)


def _shorten_elements(found: re.Match[str]) -> str:
    listed = found[0]
    is_plain = " . " not in listed and " : " not in listed
    return ",".join(islice(listed.split(","), MAX_ELEMENTS)) if is_plain else listed


def _shorten_ipsets(saved: str) -> Iterator[str]:
    seen = Counter[str]()
    for name, element in re.findall(r"(?m)^add (\S+) (\S+)", saved):
        seen[name] += 1
        if seen[name] <= MAX_ELEMENTS or "," in element:
            yield element
