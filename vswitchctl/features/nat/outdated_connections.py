"""What a router translates (NAT), and which connections have a translation from before a change. Pure.

Conntrack goes on with the first translation of a connection for as long as packets come. So a stream would
leave from an address that may belong to another tenant by now, or come in by a port that is not forwarded.
"""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Address
from typing import NamedTuple

from vswitchctl.model.document.nat import HELPER_MARK_BIT, HELPERS, Range, pool_range
from vswitchctl.model.state.conntrack import Connection
from vswitchctl.model.topology import Topology
from vswitchctl.topology.queries.nat import Target, floating_target, forward_address, target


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
        else:
            return True
        address, behind = int(IPv4Address(outer)), int(IPv4Address(inner))
        if self.floating.get(address) == behind:
            return True
        ports = [(port, inner_port)]
        control_port = _control_port(connection)
        if control_port is not None:
            ports.append((control_port, control_port))
        may_use_pool = control_port is not None or "dst" not in connection.translated
        if may_use_pool and address in (self.pool or ()) and behind not in self.floating.values():
            return True
        return any(
            (forward.protocol, forward.address) == (connection.protocol, address)
            and forward.ports[0] <= port <= forward.ports[1]
            and any(
                one and (one.address, one.port or port) == (behind, inner_port) for one in forward.targets
            )
            for forward in self.forwards
            for port, inner_port in ports
        )


def _control_port(connection: Connection) -> int | None:
    """Return the port of the control connection if this is a data connection of FTP or TFTP.

    A data connection stays valid as long as a rule allows a control connection between its addresses.
    """
    if connection.mark >> HELPER_MARK_BIT & 1:
        for helper in HELPERS:
            if helper.protocol == connection.protocol and helper.port != connection.original.destination_port:
                return helper.port
    return None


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
