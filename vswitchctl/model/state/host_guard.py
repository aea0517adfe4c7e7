"""The addresses of hosts that endpoints must not reach through an exit host.

An exit host forwards the traffic of a router with `through_host` to the outside.
"""

from enum import IntEnum
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from typing import NamedTuple

from vswitchctl.model.state.owner import Owner

Prefixes = tuple[IPv4Network | IPv6Network, ...]


class SiteAddresses(NamedTuple):
    """The cluster addresses of all hosts, and the addresses that hosts with DNS rules have published."""

    cluster: frozenset[IPv4Address | IPv6Address] = frozenset()
    published: frozenset[IPv4Address | IPv6Address] = frozenset()


class Untaken(NamedTuple):
    """A host's report that a VM's interface answers in IPv4, but not at its IPv6 address."""

    host: str
    topology: str
    end: str


class HostGuard(NamedTuple):
    """The addresses that the flows of every topology guard on an exit host or a host with DNS rules.

    - `own` has the addresses at which the host receives packets.
    - `peers` has the tunnel and cluster addresses of the other hosts.
    - `published` has the further addresses of hosts, which only DNS rules avoid.
    - `private` has the subnets that lead from the host to a topology, but that the outside does not reach.
    - `ports` has the protocol and the ports of each forward on the host's address.
    - `named_ports` replaces `ports` for the forwards with a `host_address`, and adds that address.
    """

    own: Prefixes = ()
    peers: Prefixes = ()
    published: Prefixes = ()
    private: Prefixes = ()
    ports: tuple[tuple[str, str], ...] = ()
    named_ports: tuple[tuple[tuple[str, str], IPv4Address], ...] = ()


class GuardRule(IntEnum):
    """The reasons why the guard drops a packet. Each value is the priority of its flows."""

    PRIVATE = 260
    PEER = 250
    OWN = 100
    OTHER_SOURCE = 1


class GuardedExit(NamedTuple):
    """The input for the flows of one uplink with `through_host`.

    `sources` has the IPv6 prefixes from which the router may send, and `ports` has (IP protocol, port, mask).
    `named_ports` has the same for the ports that are open at one address only, followed by that address.
    """

    owner: Owner
    ofport: int
    zone: int
    guard: HostGuard
    sources: Prefixes
    ports: tuple[tuple[int, int, int], ...]
    named_ports: tuple[tuple[int, int, int, IPv4Address], ...] = ()
