"""Prepare conntrack entries for bulk encoding with the `struct` module.

Entries are grouped by binary format. Each group is then split into one list per field, such as a list of all
source ports.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from socket import AF_INET, AF_INET6, inet_pton
from typing import NamedTuple

from vswitchctl.model.state.conntrack import ENDED, Connection, Ends, Translated, protocol_number
from vswitchctl.pipeline.layout import Part, Var, number
from vswitchctl.runtime.memo import function_cache

Columns = dict[str, Sequence[int]]

# The ICMP types of echo requests and echo replies (RFC 792, and RFC 4443 section 4). Pings are the only ICMP
# connections that can be copied to another host.
ECHO_REQUEST_TYPES = {"icmp": 8, "icmpv6": 128}
ECHO_REPLY_TYPES = {"icmp": 0, "icmpv6": 129}

UNSUPPORTED_PROTOCOL = "because connections with the protocol {} cannot be transferred to another host"


class Shape(NamedTuple):
    """The properties of a conntrack entry that determine its binary format.

    The field `nat` says whether NAT rewrites the source, the destination or both.
    """

    protocol: str
    version: int
    labelled: bool
    nat: Translated

    @property
    def number(self) -> int:
        return protocol_number(self.protocol) or 0


def group_by_shape(
    connections: Iterable[Connection], find_problem: Callable[[Connection], str] = lambda _: ""
) -> tuple[dict[Shape, list[Connection]], Counter[str]]:
    """Group connections by binary format, so that each group can be encoded in bulk.

    Unsupported connections are skipped and counted. The callback `find_problem` can reject further
    connections by returning an error message.
    """
    shapes = defaultdict[Shape, list[Connection]](list)
    untransferable = Counter[str]()
    for connection in connections:
        reason = _unsupported_reason(connection) or find_problem(connection)
        if reason:
            untransferable[reason] += 1
        else:
            shapes[_shape(connection)].append(connection)
    return shapes, untransferable


def tuple_columns(name: str, members: Sequence[Ends]) -> Columns:
    """Split conntrack tuples into one list for each field, for bulk encoding.

    The keys of the result begin with `name`, and have these suffixes:

    - `_source` and `_destination` for the IP addresses
    - `_source_port` for the source ports, or the ICMP identifiers
    - `_destination_port` for the destination ports, or the ICMP types and codes
    """
    if members[0].icmp is None:
        source_ports = [ends.source_port for ends in members]
        destination_ports = [ends.destination_port for ends in members]
    else:
        icmp_fields = [ends.icmp for ends in members if ends.icmp]
        source_ports = [identifier for identifier, _, _ in icmp_fields]
        destination_ports = [(icmp_type << 8) | code for _, icmp_type, code in icmp_fields]
    return {
        f"{name}_source": [_address_to_int(ends.source) for ends in members],
        f"{name}_destination": [_address_to_int(ends.destination) for ends in members],
        f"{name}_source_port": source_ports,
        f"{name}_destination_port": destination_ports,
    }


def slot(octets: int, name: str) -> tuple[Part, ...]:
    """Return a named placeholder for an integer of `octets` bytes in a binary message template."""
    return number(octets, Var(name), limit=(1 << (8 * octets)) - 1)


def can_write(connection: Connection) -> bool:
    """Check whether an entry of this protocol can be written into conntrack."""
    return not _unsupported_reason(connection)


def _unsupported_reason(connection: Connection) -> str:
    """Return why a connection cannot be added to conntrack, or '' if it can be added.

    The addresses and the protocol are validated, because the data may come from another host.
    """
    protocol = connection.protocol
    original = connection.original
    reply = connection.reply
    is_ipv6 = ":" in original.source
    same_family = (
        (":" in original.destination) == is_ipv6
        and (":" in reply.source) == is_ipv6
        and (":" in reply.destination) == is_ipv6
    )
    lacks_icmp_fields = original.icmp is None and reply.icmp is None
    if protocol in ("tcp", "udp"):
        is_supported = lacks_icmp_fields
    elif protocol in ECHO_REQUEST_TYPES:
        is_supported = _is_ping(connection) and is_ipv6 == (protocol == "icmpv6")
    elif protocol == "sctp":
        is_supported = False
    else:
        # An entry without ports, such as one of GRE, is written only to block the connection.
        is_known = protocol_number(protocol) is not None and lacks_icmp_fields
        is_supported = is_known and bool(connection.mark & ENDED) and not connection.translated
    return "" if is_supported and same_family else UNSUPPORTED_PROTOCOL.format(protocol)


def _is_ping(connection: Connection) -> bool:
    """Check whether an ICMP or ICMPv6 connection began with an echo request."""
    if connection.original.icmp is None or connection.reply.icmp is None:
        return False
    _, icmp_type, _ = connection.original.icmp
    return icmp_type == ECHO_REQUEST_TYPES[connection.protocol]


def _shape(connection: Connection) -> Shape:
    version = 6 if ":" in connection.original.source else 4
    return Shape(connection.protocol, version, bool(connection.labels), connection.translated)


@function_cache(maxsize=65536)
def _address_to_int(address: str) -> int:
    return int.from_bytes(inet_pton(AF_INET6 if ":" in address else AF_INET, address), "big")
