"""Judge `never` and `always` by asserting each single connection, and those of larger selections."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import permutations, product
from typing import NamedTuple

from tests.support.differential.addresses import BRANCH_CLIENT, BRANCH_SUBNET, CLIENTS
from tests.support.differential.draft import Document, list_interfaces
from tests.support.differential.generator import load
from tests.support.differential.layout import (
    INTERNET,
    OFFICE,
    SECOND_NETWORK,
    Place,
    find_network,
    find_router,
    is_ipv6,
    is_primary,
    is_within,
    list_places,
)
from tests.support.differential.packets import Fates, Probed, list_ports
from tests.support.differential.tally import Tally
from vswitchctl.model.document.assertions import Assertion
from vswitchctl.reachability.always import check_always
from vswitchctl.reachability.never import check_never
from vswitchctl.reachability.outcome import Outcome
from vswitchctl.reachability.parties import Site
from vswitchctl.reachability.services import asserted_services
from vswitchctl.reachability.work import Work

_CHECKS = {"never": check_never, "always": check_always}


class Connection(NamedTuple):
    """A connection with the address and the port at which it arrives."""

    source: Place
    receiver: Place
    port: int


class Selection(NamedTuple):
    """A selector with the tried addresses that it covers. If it `is_whole`, it covers no others."""

    selector: Document
    places: list[Place]
    is_whole: bool = True


class Question(NamedTuple):
    """An assertion with the tried connections that it covers. If it `is_whole`, it covers no others."""

    assertion: Document
    connections: list[Connection]
    is_whole: bool

    def for_port(self, port: int) -> Question:
        connections = [one for one in self.connections if one.port == port]
        return self._replace(assertion={**self.assertion, "ports": [port]}, connections=connections)

    def split(self) -> list[Question]:
        """Return a question for each port."""
        return [self.for_port(port) for port in self.assertion.get("ports", ())] or [self]


class Asker:
    """Asks the product for the status of assertions about one topology."""

    def __init__(self, document: Document) -> None:
        self._site = Site(load(document), Work())

    def ask(self, kind: str, keys: Document) -> str:
        return self.decide(kind, keys).status

    def decide(self, kind: str, keys: Document) -> Outcome:
        assertion = Assertion.model_validate(keys)
        self._site.work.steps = 0
        return _CHECKS[kind](self._site, assertion, asserted_services(kind, assertion))


class AssertionAnswers:
    """The statuses of `never` and `always` for the connections of a topology."""

    def __init__(self, document: Document, protocol: str) -> None:
        self.asker = Asker(document)
        self._document = document
        self._questions = list(_list_questions(document, protocol))
        self._always: list[tuple[Question, str]] = []
        for question in self._questions:
            status = self.asker.ask("always", question.assertion)
            # The ports need questions of their own only if some of them may work and others not.
            if (
                status == "holds"
                or len(question.split()) == 1
                or self.asker.ask("never", question.assertion) == "holds"
            ):
                self._always.append((question, status))
            else:
                self._always += ((one, self.asker.ask("always", one.assertion)) for one in question.split())

    def list_waiting(self, fates: Fates) -> set[Place]:
        """Return the senders that lack a connection which `always` promises."""
        promised = {*self._list_promised(one) for one, status in self._always if status == "holds"}
        return {connection.source for connection in promised - _list_connections(fates)}

    def _list_promised(self, question: Question) -> list[Connection]:
        return [one for one in question.connections if not _is_routed_inside(self._document, one)]

    def judge(self, probed: Probed, tally: Tally) -> None:
        self._judge_never(_list_connections(probed.arrivals), tally)
        made = _list_connections(probed.fates)
        for question, status in self._always:
            asked = self._list_promised(question) if status == "holds" else question.connections
            failed = [one for one in asked if one not in made]
            complaint = f"{status} for {question.assertion}, and {failed[:1]} fails"
            if status == "undecided":
                tally.leave_undecided("always")
            elif status == "holds":
                tally.judge("always", not failed, complaint)
            else:
                tally.judge("always", bool(failed) or not question.is_whole, complaint)

    def _judge_never(self, arrived: set[Connection], tally: Tally) -> None:
        """Ask only about the packets that arrive, because `never` assumes the worst about the others."""
        for whole in self._questions:
            for question in whole.split():
                if not arrived.isdisjoint(question.connections):
                    status = self.asker.ask("never", question.assertion)
                    if status == "undecided":
                        tally.leave_undecided("never")
                    else:
                        tally.judge("never", status == "broken", f"holds for {question.assertion}")


def _list_questions(document: Document, protocol: str) -> Iterator[Question]:
    ports = list_ports(protocol)
    places = _list_selectable_places(document)
    for senders, receivers in product(_select_addresses(places), repeat=2):
        yield from _make_question(document, senders, receivers, protocol, ports)
    for senders, receivers in permutations(_select_names(document, places), 2):
        yield from _make_question(document, senders, receivers, protocol, [ports[len(ports) // 2]])


def _make_question(
    document: Document, senders: Selection, receivers: Selection, protocol: str, ports: Sequence[int]
) -> Iterator[Question]:
    """Yield the question about two selections, unless the packets cannot answer it."""
    tried = [pair for pair in product(senders.places, receivers.places) if _is_tried(*pair)]
    pairs = [pair for pair in tried if not _is_ambiguous(document, pair)]
    if {"outside": True} in (senders.selector, receivers.selector):  # A unique local address need not count.
        pairs = [pair for pair in pairs if not any(end.address.startswith("fd") for end in pair)]
    if not pairs:
        return
    is_whole = senders.is_whole and receivers.is_whole and pairs == tried
    service = {"protocol": protocol, "ports": list(ports)}
    if protocol == "icmp":  # An assertion names the protocol of only one IP version.
        is_over_ipv6 = is_ipv6(pairs[0][0].address)
        pairs = [pair for pair in pairs if is_ipv6(pair[0].address) == is_over_ipv6]
        service = {"protocol": "icmpv6" if is_over_ipv6 else "icmp"}
    connections = [Connection(*pair, port) for pair, port in product(pairs, ports)]
    yield Question({"from": senders.selector, "to": receivers.selector, **service}, connections, is_whole)


def _list_selectable_places(document: Document) -> list[Place]:
    """Leave out the outside systems that the file gives no place, because their addresses mean others."""
    absent = set[str]()
    if "lab" in document["networks"]:
        (subnet,) = document["networks"]["lab"]["subnets"]
        absent.update(client for client in CLIENTS if is_within(client, subnet))
    if all(route["to"] != BRANCH_SUBNET for route in find_router(document, OFFICE).get("routes", ())):
        absent.add(BRANCH_CLIENT)
    places = [place for place in list_places(document) if place.address not in absent]
    return [place for place in places if place.namespace != OFFICE or "up-office" in document["nodes"]]


def _select_addresses(places: list[Place]) -> list[Selection]:
    """Select each address, which endpoints of several tenants may have."""
    holders = defaultdict[str, list[Place]](list)
    for place in places:
        holders[place.address].append(place)
    return [Selection({"cidr": address}, some) for address, some in holders.items()]


def _select_names(document: Document, places: list[Place]) -> Iterator[Selection]:
    clients = [place for place in places if place.namespace == INTERNET and place.address in CLIENTS]
    yield Selection({"outside": True}, clients, is_whole=False)
    primary = [place for place in places if not place.is_outside and is_primary(document, place)]
    for name in list(list_interfaces(document))[::2]:
        own = [place for place in primary if place.namespace == name]
        yield Selection({"interface": f"{name}:eth0"}, own)
    for router in document["routers"].values():
        network = router["networks"][0]
        members = [place for place in primary if find_network(document, place.namespace) == network]
        yield Selection({"network": network}, members, is_whole=False)
    owned = [place for place in primary if document["nodes"][place.namespace]["tenant"] == "t1"]
    yield Selection({"tenant": "t1"}, owned, is_whole=False)
    for name, group in list(document["groups"].items())[:1]:
        members = [place for place in primary if f"{place.namespace}:eth0" in group["members"]]
        yield Selection({"group": name}, members, is_whole=False)


def _is_tried(source: Place, receiver: Place) -> bool:
    if source.namespace == receiver.namespace or (source.is_outside and receiver.is_outside):
        return False
    return is_ipv6(source.address) == is_ipv6(receiver.address)


def _is_ambiguous(document: Document, pair: tuple[Place, Place]) -> bool:
    """Check whether an endpoint could mean another outside system with the same private address.

    The file declares neither the host's second network nor the branch.
    """
    for end, other in permutations(pair):
        if end.namespace == SECOND_NETWORK:
            return "through_host" not in find_router(document, other.namespace)
        if end.address == BRANCH_CLIENT:
            return find_router(document, other.namespace) != find_router(document, OFFICE)
    return False


def _is_routed_inside(document: Document, connection: Connection) -> bool:
    """Check whether the file puts the address of an outside client behind an endpoint, as its next hop.

    `always` then speaks of the machine there, and not of the client that uses the same address outside.
    """
    for end, other in permutations((connection.source, connection.receiver)):
        if end.address in CLIENTS and not other.is_outside:
            routes = find_router(document, other.namespace).get("routes", ())
            hops = {route.get("via") for route in routes if is_within(end.address, route["to"])}
            interfaces = list_interfaces(document).values()
            return any(text.partition("/")[0] in hops for interface in interfaces for text in interface["ip"])
    return False


def _list_connections(fates: Fates) -> set[Connection]:
    connections = set()
    for packet, some in fates.items():
        connections.update(Connection(packet.source, fate.receiver, fate.port) for fate in some)
    return connections
