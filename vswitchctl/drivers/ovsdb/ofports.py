"""Allocate OpenFlow port numbers (ofport_request) of new ports, so that flows can be programmed first."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from typing import Final

from vswitchctl.model.state.resources import Owner, PortKey

MOST: Final = 0xDFFF
"""Highest number; ofport_request goes up to 65,279, ovs-vswitchd.conf.db(5), but plans use those above."""


class Numbering:
    """Allocates numbers for the ports of one transaction, in their order. ofports: existing numbers.

    A number is a hash of the port's owner. So a port that is added again gets its former number, and learned
    flows for it stay valid; another port hardly ever gets it soon.
    """

    def __init__(self, ofports: Mapping[PortKey, int]) -> None:
        self._ofports = ofports
        self._taken: dict[str, set[int]] = {}

    def give(self, key: PortKey, owner: Owner) -> int:
        used = self._taken.get(key.bridge)
        if used is None:
            numbers = (number for port, number in self._ofports.items() if port.bridge == key.bridge)
            used = self._taken[key.bridge] = set(numbers)
        digest = hashlib.blake2b(owner.text.encode(), digest_size=4).digest()
        number = int.from_bytes(digest, "big") % MOST + 1
        while number in used:
            number = number % MOST + 1
        used.add(number)
        return number
