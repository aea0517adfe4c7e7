"""Split the names and addresses that files, requests and stored rows hold as text into their named parts.

These functions check nothing, because the validator has done that, or the lookup that follows will.
`entity_id.py` does the same for the identifiers of topology objects.
"""

from typing import NamedTuple


class EndpointName(NamedTuple):
    """The parts of 'web1:eth0'. The interface is empty if the text names only a node."""

    node: str
    interface: str


def split_end(end: str) -> EndpointName:
    """Split an endpoint or the end of a link."""
    node, _, interface = end.partition(":")
    return EndpointName(node, interface)


class NumberedName(NamedTuple):
    """The parts of 'br-b#2', with which the name of a parallel link ends. The number 1 is never written."""

    name: str
    number: int


def split_link_number(text: str) -> NumberedName:
    """Split the name of a link, or its last end."""
    name, _, number = text.partition("#")
    return NumberedName(name, int(number) if number.isdecimal() else 1)


def with_link_number(name: str, number: int) -> str:
    return name if number == 1 else f"{name}#{number}"


class QualifiedName(NamedTuple):
    """The parts of 'shop/web1'. The topology is empty if the text does not name one."""

    topology: str
    name: str


def split_qualified_name(text: str) -> QualifiedName:
    """Split a name that may begin with its topology. The name itself must not contain a slash."""
    topology, _, name = text.rpartition("/")
    return QualifiedName(topology, name)


class PortGroupName(NamedTuple):
    """The parts of 'web/frontend'. The port group is empty if the text names only a network."""

    network: str
    portgroup: str


def split_portgroup(text: str) -> PortGroupName:
    """Split a reference to a network or to one of its port groups."""
    network, _, portgroup = text.partition("/")
    return PortGroupName(network, portgroup)


class InterfaceAddress(NamedTuple):
    """The parts of '10.1.0.11/24'. The prefix length is None if the text has none."""

    ip: str
    prefix_length: int | None


def split_address(text: str) -> InterfaceAddress:
    """Split a valid interface address or subnet."""
    ip, _, length = text.partition("/")
    return InterfaceAddress(ip, int(length) if length else None)


def strip_prefix_length(text: str) -> str:
    """Return an address without its prefix length. The text need not be a valid address."""
    return text.partition("/")[0]


class SocketAddress(NamedTuple):
    """The parts of '192.0.2.1:8470'. An IPv6 address keeps its brackets, as a URL needs them."""

    host: str
    port: str


def split_socket_address(text: str) -> SocketAddress:
    """Split an address that ends with a port. The host is empty if the text has no colon."""
    host, _, port = text.rpartition(":")
    return SocketAddress(host, port)


NOT_IN_FILE = "added by a command"
"""Takes the place of 'file:line' for a rule that the file does not have."""


class SourceLine(NamedTuple):
    """The parts of 'shop.yaml:7', which is where a file declares an object."""

    file: str
    line: str


def split_source(source: str) -> SourceLine:
    """Split the location of a declaration. The file is empty if the text has no colon."""
    file, _, line = source.rpartition(":")
    return SourceLine(file, line)
