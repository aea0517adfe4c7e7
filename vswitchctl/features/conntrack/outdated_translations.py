"""Find the connections that still use an outdated NAT rule.

Conntrack never updates the translation of an open connection. A connection could therefore keep using an
address that now belongs to another tenant.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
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

    def leads_to(self, outer_port: int, inner_address: int, inner_port: int) -> bool:
        """Check whether the forward may translate an outside port to this inside address and port."""
        first, last = self.ports
        if not first <= outer_port <= last:
            return False
        return any(
            destination
            and (destination.address, destination.port or outer_port) == (inner_address, inner_port)
            for destination in self.targets
        )


class Translations(NamedTuple):
    """The NAT rules of one router.

    `floating` maps each floating IP to its inside address. `former` has the forwards before a change.
    """

    pool: Range | None
    floating: dict[int, int]
    forwards: tuple[_Forward, ...]
    former: tuple[_Forward, ...] = ()

    def replacing(self, before: Topology | None) -> Translations:
        """Return the rules with the former forwards of all routers, because this one may be renamed."""
        former: list[_Forward] = []
        for name in () if before is None else before.routers:
            rules = translations(before, name)
            former += () if rules is None else rules.forwards
        return self._replace(former=tuple(former))

    def has(self, connection: Connection) -> bool:
        """Check whether the current NAT rules still allow the translation that a connection uses."""
        original = connection.original
        reply = connection.reply
        if "dst" in connection.translated:
            outer = original.destination
            port = original.destination_port
            inner = reply.source
            inner_port = reply.source_port
        elif connection.translated:
            outer = reply.destination
            port = reply.destination_port
            inner = original.source
            inner_port = original.source_port
        else:
            return True
        address = int(IPv4Address(outer))
        inside_address = int(IPv4Address(inner))
        if self.floating.get(address) == inside_address:
            return True
        ports = [(port, inner_port)]
        control_port = _control_port(connection)
        if control_port is not None:
            ports.append((control_port, control_port))
        may_use_pool = control_port is not None or "dst" not in connection.translated
        # If a server's packet has restored the lost entry of a forward, the entry looks like an outbound one.
        if may_use_pool and port != inner_port:
            may_use_pool = not _is_forwarded(
                self.former, connection.protocol, address, inside_address, [(port, inner_port)]
            )
        if may_use_pool and address in (self.pool or ()) and inside_address not in self.floating.values():
            return True
        return _is_forwarded(self.forwards, connection.protocol, address, inside_address, ports)


def _is_forwarded(
    forwards: Iterable[_Forward], protocol: str, outer: int, inner: int, ports: Sequence[tuple[int, int]]
) -> bool:
    """Check whether a forward translates between two addresses, with one of the (outer, inner) ports."""
    for forward in forwards:
        if (forward.protocol, forward.address) != (protocol, outer):
            continue
        if any(forward.leads_to(outer_port, inner, inner_port) for outer_port, inner_port in ports):
            return True
    return False


def _control_port(connection: Connection) -> int | None:
    """Return the control port of an FTP or TFTP data connection, or None for other connections.

    NAT rules do not list data ports, so the caller checks the control port against the rules instead.
    """
    if connection.mark & (1 << HELPER_MARK_BIT):
        for helper in HELPERS:
            if helper.protocol == connection.protocol and helper.port != connection.original.destination_port:
                return helper.port
    return None


def translations(topology: Topology | None, name: str) -> Translations | None:
    """Return the NAT rules of a router, or None if the router does not exist or has no outside network."""
    router = None if topology is None else topology.routers.get(name)
    if topology is None or router is None or router.outside is None:
        return None
    floating = {
        pool_range(address).first: floating_target(topology, router, address) for address in router.floating
    }
    return Translations(
        None if router.nat is None else pool_range(router.nat),
        {address: resolved.address for address, resolved in floating.items() if resolved is not None},
        tuple(
            _Forward(
                forward.protocol,
                forward_address(router, forward) or 0,
                forward.ports,
                tuple(target(topology, router, text) for text in forward.to),
            )
            for forward in router.forwards
        ),
    )


def changed_translations(before: Topology | None, now: Topology) -> Iterator[tuple[str, Translations]]:
    """Yield the name and the new NAT rules of each router whose rules may have changed.

    `before` is the previous topology, or None if the previous topology is unknown.
    """
    for name in now.routers:
        rules = translations(now, name)
        if rules is not None and rules != translations(before, name):
            yield name, rules.replacing(before)
