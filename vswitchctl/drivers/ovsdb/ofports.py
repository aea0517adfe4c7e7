"""Choose OpenFlow port numbers (ofport_request), so that flows can be installed before their ports exist."""

import hashlib
from collections.abc import Mapping
from typing import Final

from vswitchctl.model.state.resources import Owner, PortKey

MAX_OFPORT: Final = 0xDFFF
"""The highest OpenFlow port number that vswitchctl requests for a new port.

The higher numbers, up to Open vSwitch's limit of 65,279 (ovs-vswitchd.conf.db(5)), serve as placeholders for
ports that do not exist yet.
"""


class OfportAllocator:
    """Chooses a free OpenFlow port number for each new port by hashing its name in the topology.

    A recreated port normally gets its old number, so the flows for learned MAC addresses stay valid.
    """

    def __init__(self, ofports: Mapping[PortKey, int]) -> None:
        self._ofports = ofports
        self._used_numbers: dict[str, set[int]] = {}

    def give(self, key: PortKey, owner: Owner) -> int:
        """Reserve and return a port number. If the hashed number is taken, use the next free one."""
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
