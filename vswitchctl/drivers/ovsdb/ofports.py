"""Allocate OpenFlow port numbers (ofport_request) of new ports, so that flows can be programmed first."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from typing import Final

from vswitchctl.model.state.resources import Owner, PortKey

MAX_OFPORT: Final = 0xDFFF
"""This is the highest OpenFlow port number that a new port requests.

`ofport_request` allows up to 65,279 (ovs-vswitchd.conf.db(5)), but a plan uses the higher numbers as
placeholders for ports that do not exist yet.
"""


class OfportAllocator:
    """Allocates OpenFlow port numbers for the new ports of one transaction.

    `ofports` holds the numbers that are already in use. Each new number is derived from a hash of the port's
    owner. A port that is added again therefore gets its previous number, and its learned flows stay valid. A
    different port is unlikely to reuse that number soon.
    """

    def __init__(self, ofports: Mapping[PortKey, int]) -> None:
        self._ofports = ofports
        self._used_numbers: dict[str, set[int]] = {}

    def give(self, key: PortKey, owner: Owner) -> int:
        used = self._used_numbers.get(key.bridge)
        if used is None:
            numbers = (number for port, number in self._ofports.items() if port.bridge == key.bridge)
            used = self._used_numbers[key.bridge] = set(numbers)
        digest = hashlib.blake2b(owner.text.encode(), digest_size=4).digest()
        number = int.from_bytes(digest, "big") % MAX_OFPORT + 1
        while number in used:
            number = number % MAX_OFPORT + 1
        used.add(number)
        return number
