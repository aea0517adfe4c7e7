"""Derive the 32-bit numbers that identify routers and ACL sets in flows from their names."""

from __future__ import annotations

from hashlib import blake2b

from vswitchctl.model.topology import EndpointNode, Topology
from vswitchctl.topology.queries.routing import all_routers

Names = tuple[str, ...]


def hashed(*parts: str | int) -> int:
    """A 32-bit hash of a text."""
    text = "\0".join(map(str, parts)).encode()
    return int.from_bytes(blake2b(text, digest_size=4).digest(), "big")


class Numbers:
    """32-bit numbers of texts: a hash, or the next free number after a collision."""

    def __init__(self) -> None:
        self._used: set[int] = {0}

    def take(self, numbers: frozenset[int] | None) -> bool:
        """Use numbers again that are hashes of their texts. False where one is taken, or numbers is None."""
        if numbers is None or not self._used.isdisjoint(numbers):
            return False
        self._used |= numbers
        return True

    def of(self, *parts: str | int) -> int:
        number = hashed(*parts)
        while number in self._used:
            number = (number + 1) & 0xFFFFFFFF
        self._used.add(number)
        return number


def set_numbers(topology: Topology) -> dict[Names, int]:
    """A stable number for every combination of ACLs that an interface names: a hash of the names."""
    numbers, nodes = Numbers(), [node for node in topology.nodes.values() if isinstance(node, EndpointNode)]
    return {
        names: numbers.of(*names)
        for names in sorted({one.acls for node in nodes for one in node.interfaces.values() if one.acls})
    }


def router_numbers(topology: Topology) -> dict[str, int]:
    """A number for every router and outer network: a hash of its name, so that it is stable."""
    numbers = Numbers()
    return {name: numbers.of(name) for name in sorted(all_routers(topology))}
