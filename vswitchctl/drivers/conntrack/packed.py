"""Group connections by message shape and turn them into columns, which `struct` packs in bulk. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from socket import AF_INET, AF_INET6, inet_pton
from typing import NamedTuple

from vswitchctl.model.state.conntrack import Connection, Ends, Translated
from vswitchctl.pipeline.layout import Part, Var, number

Columns = dict[str, Sequence[int]]

ECHO = {"icmp": 8, "icmpv6": 128}
ANSWER = {"icmp": 0, "icmpv6": 129}
"""ICMP types of echo requests, the only ones tracked, and of their replies: RFC 792, RFC 4443 section 4."""

UNKNOWN = "because connections with the protocol {} cannot be transferred to another host"


class Shape(NamedTuple):
    """The properties that determine the layout of a message. nat: what NAT rewrites."""

    protocol: str
    version: int
    labelled: bool
    nat: Translated


def by_shape(
    connections: Iterable[Connection], untold: Callable[[Connection], str] = lambda _: ""
) -> tuple[dict[Shape, list[Connection]], Counter[str]]:
    """Group the connections that can be created in conntrack by shape; reason -> number of the others.

    untold: returns a reason against a connection besides its protocol, or ''.
    """
    shapes, untransferable = defaultdict[Shape, list[Connection]](list), Counter[str]()
    for connection in connections:
        reason = _unknown(connection) or untold(connection)
        if reason:
            untransferable[reason] += 1
        else:
            shapes[_shape(connection)].append(connection)
    return shapes, untransferable


def ends(name: str, members: Sequence[Ends]) -> Columns:
    """Columns of addresses and ports; for ICMP the identifier, and type and code as one number."""
    if members[0].icmp is None:
        low = [connection.source_port for connection in members]
        high = [connection.destination_port for connection in members]
    else:
        low = [connection.icmp[0] for connection in members if connection.icmp]
        high = [connection.icmp[1] << 8 | connection.icmp[2] for connection in members if connection.icmp]
    return {
        f"{name}_source": [_integer(connection.source) for connection in members],
        f"{name}_destination": [_integer(connection.destination) for connection in members],
        f"{name}_low": low,
        f"{name}_high": high,
    }


def slot(octets: int, name: str) -> tuple[Part, ...]:
    """The place of a column's values in a layout."""
    return number(octets, Var(name), limit=(1 << 8 * octets) - 1)


def _unknown(connection: Connection) -> str:
    """Why a connection cannot be created, or ''. Checks its tuples, too: another daemon may send them."""
    protocol, original, reply = connection.protocol, connection.original, connection.reply
    six = ":" in original.source
    alike = six is (":" in original.destination) is (":" in reply.source) is (":" in reply.destination)
    if protocol in ("tcp", "udp"):
        known = original.icmp is None and reply.icmp is None
    else:
        asks = original.icmp is not None and original.icmp[1] == ECHO.get(protocol)
        known = asks and reply.icmp is not None and six is (protocol == "icmpv6")
    return "" if known and alike else UNKNOWN.format(protocol)


def _shape(connection: Connection) -> Shape:
    version = 6 if ":" in connection.original.source else 4
    return Shape(connection.protocol, version, bool(connection.labels), connection.translated)


@lru_cache(maxsize=65536)
def _integer(address: str) -> int:
    return int.from_bytes(inet_pton(AF_INET6 if ":" in address else AF_INET, address), "big")
