"""What a router translates (NAT), and which connections have a translation from before a change. Pure.

Conntrack goes on with the first translation of a connection for as long as packets come. So a stream would
leave from an address that may belong to another tenant by now, or come in by a port that is not forwarded.
"""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Address
from typing import NamedTuple

from vswitchctl.model.conntrack import Connection
from vswitchctl.model.nat import Range, pool_range
from vswitchctl.model.topology import Topology
from vswitchctl.topology.nat import Target, floating_target, forward_address, target


class _Forward(NamedTuple):
    protocol: str
    address: int
    ports: tuple[int, int]
    targets: tuple[Target | None, ...]


class Translations(NamedTuple):
    """What a router translates. floating: outer address -> the one inside."""

    pool: Range | None
    floating: dict[int, int]
    forwards: tuple[_Forward, ...]

    def has(self, connection: Connection) -> bool:
        """Whether a connection could have its translation now, too."""
        original, reply = connection.original, connection.reply
        if "dst" in connection.translated:
            outer, port = original.destination, original.destination_port
            inner, inner_port = reply.source, reply.source_port
        elif connection.translated:
            outer, port = reply.destination, reply.destination_port
            inner, inner_port = original.source, original.source_port
            if self.pool is not None and int(IPv4Address(outer)) in self.pool:
                return True
        else:
            return True
        address, behind = int(IPv4Address(outer)), int(IPv4Address(inner))
        return self.floating.get(address) == behind or any(
            (forward.protocol, forward.address) == (connection.protocol, address)
            and forward.ports[0] <= port <= forward.ports[1]
            and any(
                one and (one.address, one.port or port) == (behind, inner_port) for one in forward.targets
            )
            for forward in self.forwards
        )


def translations(topology: Topology | None, name: str) -> Translations | None:
    """None where there is no such router, or it has no outer network."""
    router = None if topology is None else topology.routers.get(name)
    if topology is None or router is None or router.outside is None:
        return None
    floating = {
        pool_range(address).first: floating_target(topology, router, address) for address in router.floating
    }
    return Translations(
        None if router.nat is None else pool_range(router.nat),
        {address: one.address for address, one in floating.items() if one is not None},
        tuple(
            _Forward(
                one.protocol,
                forward_address(router, one) or 0,
                one.ports,
                tuple(target(topology, router, text) for text in one.to),
            )
            for one in router.forwards
        ),
    )


def changed_translations(before: Topology | None, now: Topology) -> Iterator[tuple[str, Translations]]:
    """Routers that may translate otherwise than before. before: None where that is not known."""
    for name in now.routers:
        found = translations(now, name)
        if found is not None and found != translations(before, name):
            yield name, found
