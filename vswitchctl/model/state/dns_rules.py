"""The data with which a host learns the addresses of the DNS names that ACL rules allow."""

import re
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from ipaddress import ip_address, ip_network
from typing import Final, NamedTuple

MAX_TTL: Final = 3600
"""The longest TTL that clients get in a network with DNS rules, in seconds."""

GRACE_PERIOD: Final = 300
"""A learned address stays allowed for this many seconds after its TTL, because programs cache addresses."""

MAX_NAME_LENGTH: Final = 253
"""The longest name in text form (RFC 1035 section 2.3.4)."""

LABEL: Final = re.compile(r"[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?")
"""A label of a host name (RFC 1123 section 2.1). Real names also contain underscores."""


def is_host_name(text: str) -> bool:
    """Check whether a text is a host name in lower case and without a final dot."""
    return len(text) <= MAX_NAME_LENGTH and all(map(LABEL.fullmatch, text.split(".")))


def covering_patterns(name: str) -> Iterator[str]:
    """Yield the ways in which a rule can list a name: the name itself, and each wildcard above it."""
    yield name
    while "." in name:
        name = name.partition(".")[2]
        yield f"*.{name}"


def name_number(pattern: str) -> int:
    """Return the 31-bit number that stands for a name of a rule in flows and connection labels."""
    digest = blake2b(pattern.encode(), digest_size=4).digest()
    number = int.from_bytes(digest, "big") >> 1
    return number or 1  # In a connection's ct_label, 0 means that there is no name.


def number_in_label(label: int) -> int:
    """Read from a ct_label the number of the name through which the connection was opened, or 0."""
    return label & 0x7FFFFFFF


class NameRules(NamedTuple):
    """What the DNS relay of one network does with queries and replies.

    - `patterns` has the names and wildcards of the network's rules.
    - `only_listed` is true if the relay refuses all other names.
    - `is_audited` is true if the relay also remembers other names, for `acl suggest`.
    - `closed` has the subnets to which no reply may open a path.
    """

    tenant: str
    tag: int
    patterns: tuple[str, ...]
    only_listed: bool
    is_audited: bool
    closed: tuple[str, ...]


class ClosedAddresses:
    """A set of subnets that do not overlap."""

    def __init__(self, subnets: Iterable[str]) -> None:
        prefixes = map(ip_network, subnets)
        self._ranges = sorted((prefix.version, int(prefix[0]), int(prefix[-1])) for prefix in prefixes)
        """The IP version, the first address and the last address of each subnet."""

    def __contains__(self, text: str) -> bool:
        address = ip_address(text)
        # Only the last subnet that begins at or before the address can contain it.
        # This pair sorts after all such subnets, and before those that begin at the next address.
        next_address = (address.version, int(address) + 1)
        index = bisect_right(self._ranges, next_address)
        if index == 0:
            return False
        version, _, last = self._ranges[index - 1]
        return version == address.version and int(address) <= last


class Lookup(NamedTuple):
    """An answer for a name. `value` is an IP address, or the target of a CNAME with a final dot.

    `expires` is a time of `time.monotonic()`, which all processes of a host share.
    """

    name: str
    value: str
    expires: float

    @property
    def is_alias(self) -> bool:
        return self.value.endswith(".")
