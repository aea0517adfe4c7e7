"""Divide the clients of a port forward into shares. Each share belongs to one target.

A client's share is a hash of its address, combined with some bits of its source port by exclusive or. The
hash separates clients that use the same port, and the port bits divide one client's connections evenly.
`openflow_apps/nat/port_forwards.py` has the flows, and this module predicts their result.
"""

import sys
from ipaddress import IPv4Address
from typing import Final

MIN_SHARES: Final = 16
"""A port forward with several targets has at least this many shares, so that the division is nearly even."""

FIRST_PORT_BIT: Final = 1
"""The lowest bit of the source port is skipped, because Linux prefers even source ports.

See __inet_hash_connect in net/ipv4/inet_hashtables.c.
"""

_WORD: Final = 0xFFFFFFFF


def count_shares(targets: int) -> int:
    """Return the number of shares for this many targets. The result is a power of two."""
    if targets <= 1:
        return 1
    next_power_of_two = 1 << (targets - 1).bit_length()
    return max(MIN_SHARES, next_power_of_two)


def address_share(address: str, shares: int) -> int:
    """Return the share that the action `multipath` computes from a client's IPv4 address.

    The action uses the final round of Bob Jenkins's lookup3, which Open vSwitch keeps unchanged between its
    releases (jhash_bytes in lib/jhash.c).
    """
    start = 0xDEADBEEF + 4  # The hash starts with this constant plus the length of the key in bytes.
    key = int.from_bytes(IPv4Address(address).packed, sys.byteorder)
    words = [(start + key) & _WORD, start, start]
    # Each step rotates one of the three words left by `distance` bits, and mixes it into the next word.
    for step, distance in enumerate((14, 11, 25, 16, 4, 14, 24)):
        source = words[(step + 1) % 3]
        changed = (step + 2) % 3
        rotated = (source << distance) | (source >> (32 - distance))
        words[changed] = ((words[changed] ^ source) - rotated) & _WORD
    return words[2] % shares


def port_offset(address: str, share: int, shares: int) -> int:
    """Return the low bits of the source ports with which a client gets the given share."""
    return (address_share(address, shares) ^ share) << FIRST_PORT_BIT
