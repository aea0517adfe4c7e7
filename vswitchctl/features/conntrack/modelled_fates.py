"""Ask the model in `reachability/` whether open connections still work after a change."""

from collections.abc import Hashable, Iterator
from enum import Enum, auto
from functools import cached_property
from itertools import product
from typing import Final, NamedTuple

from vswitchctl.changes.rewiring import Rewiring
from vswitchctl.features.conntrack.open_connections import OpenConnection
from vswitchctl.model.document.topology import Topology
from vswitchctl.reachability.addresses import parse_address, version_of
from vswitchctl.reachability.attachments import attachment_of
from vswitchctl.reachability.parties import Site
from vswitchctl.reachability.questions import CLIENT_PORT, Answer, End, Inquiry, Question
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.services import WHOLE, services
from vswitchctl.reachability.stations import Station, declared_addresses
from vswitchctl.reachability.work import TooMuchWork, Work
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.queries.nat import group_routers_by_outside_network
from vswitchctl.topology.resolved.nat import find_nat_receivers

MAX_QUESTIONS: Final = 200
"""A host asks about at most this many combinations of a client, a server and a port."""


class Fate(Enum):
    """`UNDECIDED` means that the model knows no more after the change than before it."""

    ALLOWED = auto()
    UNDECIDED = auto()
    UNASKED = auto()
    DOUBTFUL = auto()
    CUT = auto()


class _Traffic(NamedTuple):
    """The connections that share their questions. `source` is empty if NAT hides the client's address."""

    client: str
    source: str
    server: str
    destination: str
    protocol: str
    port: int
    client_port: int
    is_direct: bool
    is_forwarded: bool
    is_answered: bool


class _Holder(NamedTuple):
    """One end of a question in both versions. `after` is None if the change removes it."""

    network: str
    before: End
    after: End | None


class ModelledFates:
    """Answers in the order in which it is asked, until the limit is reached."""

    def __init__(self, rewiring: Rewiring) -> None:
        self._rewiring = rewiring
        self._questions_left = MAX_QUESTIONS
        self._fates: dict[_Traffic, Fate] = {}

    @cached_property
    def _old(self) -> Inquiry:
        return Inquiry(self._rewiring.old, Work())

    @cached_property
    def _new(self) -> Inquiry:
        return Inquiry(self._rewiring.new, Work())

    def find(self, connection: OpenConnection) -> Fate:
        traffic = self._describe(connection)
        if traffic not in self._fates:
            try:
                self._fates[traffic] = self._decide(traffic) if self._questions_left else Fate.UNASKED
            except TooMuchWork:
                self._questions_left = 0
                self._fates[traffic] = Fate.UNASKED
        return self._fates[traffic]

    def _describe(self, connection: OpenConnection) -> _Traffic:
        sockets = connection.sockets
        client = connection.client or connection.hidden_client
        source = sockets.source
        if not connection.client and client:
            source = connection.first_leg.source if connection.first_leg else ""
        # A client in an outside network may have passed the NAT of another host.
        is_inside = (
            bool(connection.client) and self._rewiring.interfaces[client].network not in self._outsides
        )
        return _Traffic(
            client=client,
            source=source,
            server=connection.server,
            destination=sockets.destination,
            protocol=sockets.protocol,
            port=sockets.destination_port,
            client_port=sockets.source_port if self._client_ports_matter else CLIENT_PORT,
            is_direct=is_inside and not connection.is_forwarded,
            is_forwarded=connection.is_forwarded,
            is_answered=connection.is_answered,
        )

    @cached_property
    def _outsides(self) -> set[str]:
        return set(group_routers_by_outside_network(self._rewiring.old))

    @cached_property
    def _client_ports_matter(self) -> bool:
        return _has_stateless_ports(self._rewiring.old) or _has_stateless_ports(self._rewiring.new)

    def _decide(self, traffic: _Traffic) -> Fate:
        """Ask about each pair that may hold the addresses. A fate is certain if all real ones share it."""
        senders = self._list_holders(traffic.client, traffic.source)
        receivers = self._list_holders(traffic.server, traffic.destination)
        may_connect = self._old.site.ways.may_connect
        pairs = [pair for pair in product(senders, receivers) if may_connect(*(end.network for end in pair))]
        if len(pairs) > self._questions_left:
            return Fate.UNASKED
        self._questions_left -= len(pairs)
        fates = {self._ask(traffic, *pair) for pair in pairs} - {None}
        if fates == {Fate.CUT} and not self._has_new_holder(traffic):
            return Fate.CUT
        if fates & {Fate.CUT, Fate.DOUBTFUL}:
            return Fate.DOUBTFUL
        return Fate.ALLOWED if fates == {Fate.ALLOWED} else Fate.UNDECIDED

    def _ask(self, traffic: _Traffic, sender: _Holder, receiver: _Holder) -> Fate | None:
        """Return the fate of the traffic between two holders, or None if they cannot have had it."""
        wanted = services(traffic.protocol, [traffic.port], version_of(parse_address(traffic.destination)))
        question = Question(
            sender.before,
            receiver.before,
            wanted & WHOLE,
            is_direct=traffic.is_direct,
            is_forwarded=traffic.is_forwarded,
            client_port=traffic.client_port,
        )
        before = self._old.ask(question)
        if before.verdict == "blocked":
            return None
        if sender.after is None or receiver.after is None:
            return Fate.DOUBTFUL
        after = self._new.ask(question._replace(sender=sender.after, receiver=receiver.after))
        if self._may_be_reopened(traffic, after):
            return Fate.UNDECIDED
        return _compare(before, after, is_answered=traffic.is_answered)

    def _may_be_reopened(self, traffic: _Traffic, after: Answer) -> bool:
        """Check for a lost way through the NAT of another host, which alone knows whether it matters."""
        lacks_way = after.verdict == "blocked" and not after.cause.entity
        is_from_outside = (
            not traffic.is_direct and not traffic.is_forwarded and ":" not in traffic.destination
        )
        return lacks_way and is_from_outside and traffic.server in self._nat_receivers

    @cached_property
    def _nat_receivers(self) -> set[str]:
        return find_nat_receivers(self._rewiring.old)

    def _has_new_holder(self, traffic: _Traffic) -> bool:
        """Check whether the change declares the address of an undeclared end, and so perhaps that machine."""
        sides = (traffic.client, traffic.source), (traffic.server, traffic.destination)
        declared = declared_addresses(self._rewiring.new).values()
        return any(parse_address(text) in some for end, text in sides if not end for some in declared)

    def _list_holders(self, end: str, text: str) -> Iterator[_Holder]:
        """Yield an interface, or else the uplinks and interfaces behind which an address can be."""
        address = Ranges.one(parse_address(text)) if text else NOTHING
        if end:
            yield self._hold_at_interface(end, address)
            return
        for station in self._open_stations:
            port = station.port
            if not address & port.forged & port.accepted:
                continue
            if port.is_uplink:
                before = End("outside", address=address, network=port.network)
                successor = self._rewiring.network_after(port.network)
                after = (
                    before._replace(network=successor) if successor in self._rewiring.new.networks else None
                )
                yield _Holder(port.network, before, after)
            elif text != self._rewiring.old.networks[port.network].host_ip:
                yield self._hold_at_interface(station.name, address)

    def _hold_at_interface(self, end: str, address: Ranges) -> _Holder:
        before = End("interfaces", frozenset([end]), address)
        successor = self._rewiring.successor(end)
        after = before._replace(interfaces=frozenset([successor])) if successor else None
        return _Holder(self._rewiring.interfaces[end].network, before, after)

    @cached_property
    def _open_stations(self) -> list[Station]:
        """Return the stations that can use undeclared addresses.

        Two stand for all that are alike in both versions, because one of them may be the other end.
        """
        old = self._old.site
        new = self._new.site
        successors = {station.name: station for station in new.stations}

        def compare(station: Station) -> Hashable:
            successor = successors.get(self._rewiring.successor(station.name) or "")
            return _describe_station(old, station), successor and _describe_station(new, successor)

        linked = self._rewiring.interfaces
        by_kind = group_by((one for one in old.stations if one.port.forged and one.name in linked), compare)
        return [*old.uplinks, *(*alike[:2] for alike in by_kind.values())]


def _describe_station(site: Site, station: Station) -> Hashable:
    return station.port, station.acls, attachment_of(station, site.attachments).routes


def _has_stateless_ports(topology: Topology) -> bool:
    return any(rule.ports and not rule.stateful for rules in topology.acls.values() for rule in rules)


def _compare(before: Answer, after: Answer, *, is_answered: bool) -> Fate:
    """Judge a connection that exists, so that an undecided answer before the change has meant 'allowed'."""
    if after.verdict == "allowed" or (after.verdict == "one-way" and not is_answered):
        return Fate.ALLOWED
    if after.verdict == before.verdict:
        return Fate.UNDECIDED
    if after.verdict == "undecided" or before.verdict == "one-way":
        return Fate.DOUBTFUL
    return Fate.CUT
