"""Apply a random history, and judge what `trace` and `history` say about it by the packets of each step."""

import copy
import json
from pathlib import Path
from random import Random
from typing import NamedTuple

import httpx

from tests.support.daemon.stack import Stack
from tests.support.differential.addresses import BRANCH_CLIENT, BRANCH_SUBNET
from tests.support.differential.assertion_answers import AssertionAnswers
from tests.support.differential.draft import Document, list_interfaces
from tests.support.differential.generator import Generator
from tests.support.differential.layout import (
    Entrance,
    Place,
    find_router,
    is_ipv6,
    is_primary,
    list_entrances,
    list_nat_addresses,
    list_places,
)
from tests.support.differential.outside import forget_neighbours
from tests.support.differential.packets import Fates, Packet, list_packets, list_ports, probe
from tests.support.differential.tally import Tally
from tests.support.differential.trace_answers import find_entry

TRACES = 8
NEVER_ANSWERED = 2
PAIRS = 12


class _Step(NamedTuple):
    generation: int
    document: Document
    fates: Fates

    def answers(self, packet: Packet, follows_name: bool) -> bool:
        """Check whether a packet was answered. With `follows_name`, its sender has its former address."""
        sources = [packet.source]
        if follows_name:
            sources = [place for place in list_places(self.document) if self._replaces(place, packet.source)]
        return any(packet._replace(source=source) in self.fates for source in sources)

    def _replaces(self, place: Place, source: Place) -> bool:
        is_alike = place.namespace == source.namespace and is_ipv6(place.address) == is_ipv6(source.address)
        return is_alike and is_primary(self.document, place)

    def has_receiver(self, packet: Packet) -> bool:
        """Check whether anything has the destination. If not, even an allowed packet gets no answer."""
        addresses = {place.address for place in list_places(self.document)}
        if packet.destination == BRANCH_CLIENT and not packet.source.is_outside:
            routes = find_router(self.document, packet.source.namespace).get("routes", ())
            return any(route["to"] == BRANCH_SUBNET for route in routes)  # Other routes lead to the internet.
        holders = addresses.union(self.document["nodes"])
        for entrance in list_entrances(self.document):
            is_used = entrance.address == packet.destination and entrance.has_port(packet.port)
            if is_used and holders.isdisjoint(self._list_targets(entrance)):
                return False  # Nobody holds the virtual IP.
        return packet.destination in addresses.union(list_nat_addresses(self.document))

    def _list_targets(self, entrance: Entrance) -> list[str]:
        floating = self.document["routers"][entrance.router]["floating"]
        targets = entrance.forward.get("to") or [floating[entrance.address]]
        return [target.partition(":")[0] for target in targets]

    def connects(self, source: str, to: str, port: int) -> bool:
        for packet, fates in self.fates.items():
            arrivals = {(fate.receiver.namespace, fate.port) for fate in fates}
            if packet.source.namespace == source and (to, port) in arrivals:
                return True
        return False


def _ask_history(http: httpx.Client, source: str, to: str, protocol: str, port: int) -> list[Document]:
    query = {"from": source, "to": to, "protocol": protocol} | ({"port": port} if port else {})
    return http.get("/topologies/random/history:traffic", params=query).raise_for_status().json()["periods"]


def judge_last_period(http: httpx.Client, protocol: str, fates: Fates, random: Random, tally: Tally) -> None:
    """Require that the history denies no connection between endpoints that works now."""
    questions = set[tuple[str, str, int]]()
    for packet, some in fates.items():
        for fate in some:
            if not packet.source.is_outside and not fate.receiver.is_outside:
                questions.add((packet.source.namespace, fate.receiver.namespace, fate.port))
                questions.add((packet.source.namespace, packet.destination, packet.port))
    for source, to, port in random.sample(sorted(questions), min(PAIRS, len(questions))):
        period = _ask_history(http, source, to, protocol, port)[-1]
        is_right = period["verdict"] in ("allowed", "undecided")
        tally.judge("history", is_right, f"{source} reaches {to} on port {port}, but: {period}")


class RandomHistory:
    def __init__(self, stack: Stack, file: Path, seed: int, tally: Tally) -> None:
        self._stack = stack
        self._file = file
        self._seed = seed
        self._tally = tally
        self._random = Random(seed)
        self._generator = Generator(seed)
        self._protocol = self._generator.protocol
        self._steps: list[_Step] = []
        self._answered = set[Packet]()
        self._apply()

    def change(self) -> None:
        """Store another generation, and trace some packets that it or an earlier one has blocked."""
        self._generator.change()
        packets = self._apply()
        current = self._steps[-1]
        lost = [packet for packet in packets if packet not in current.fates]
        lost = [packet for packet in lost if find_entry(current.document, packet)]
        once_answered = [packet for packet in lost if packet in self._answered]
        chosen = self._random.sample(once_answered, min(TRACES, len(once_answered)))
        chosen += self._random.sample(lost, min(NEVER_ANSWERED, len(lost)))
        with self._stack.http() as http:
            for packet in chosen:
                self._judge_trace(http, packet)

    def judge_periods(self) -> None:
        """Compare the periods of some pairs with the packets. Pairs whose fate has changed come first."""
        names = sorted({name for step in self._steps for name in list_interfaces(step.document)})
        questions = [
            (a, b, port) for a in names for b in names if a != b for port in list_ports(self._protocol)
        ]
        self._random.shuffle(questions)
        questions.sort(key=lambda question: -len({step.connects(*question) for step in self._steps}))
        with self._stack.http() as http:
            for source, to, port in questions[:PAIRS]:
                periods = _ask_history(http, source, to, self._protocol, port)
                self._judge_periods(periods, source, to, port)

    def _apply(self) -> list[Packet]:
        document = copy.deepcopy(self._generator.document)
        self._file.write_text(json.dumps(document, indent=1))
        self._stack.apply(self._file, accept="lan-cut-off")  # A random ACL may be the first beside a LAN.
        places = list_places(document)
        forget_neighbours({place.namespace for place in places if place.is_outside})
        former = {packet for packet in self._answered if packet.source in places}
        packets = sorted(former.union(list_packets(document, self._protocol)))
        waiting = AssertionAnswers(document, self._protocol).list_waiting
        fates = probe(document, self._protocol, packets, waiting).fates
        with self._stack.http() as http:
            generation = http.get("/topologies/random/history").json()[-1]["generation"]
        self._steps.append(_Step(generation, document, fates))
        self._answered.update(fates)
        self._tally.step = f"seed {self._seed}, generation {generation} (step {len(self._steps)})"
        return packets

    def _judge_trace(self, http: httpx.Client, packet: Packet) -> None:
        entry = find_entry(self._steps[-1].document, packet)
        request = {**entry, "to": packet.destination, "protocol": self._protocol}
        reply = http.post("/trace", json=request | ({"port": packet.port} if packet.port else {}))
        assert not reply.is_server_error, reply.text
        view = reply.json()
        if reply.is_client_error or view["delivered"]:
            return  # The packet cannot be traced, or it leaves the topology and nothing answers it.
        history = view["history"]
        if history is None or not history["certain"]:
            self._tally.leave_undecided("trace")
            return
        follows_name = "packet" not in entry
        answering = [step.generation for step in self._steps if step.answers(packet, follows_name)]
        real = answering[-1] + 1 if answering else None
        named = history["ended"] and history["ended"]["generation"]
        before = next((step for step in self._steps if step.generation + 1 == named), None)
        if before and not before.has_receiver(packet) and named > (real or 0):
            self._tally.leave_undecided("trace")
            return
        complaint = f"{packet} was answered in {answering}, but the trace says {history}"
        self._tally.judge("trace", named == real, complaint)
        if named:
            changes = history["ended"]["changes"]
            self._tally.judge("line", any(change["source"] for change in changes), f"no line in {history}")
            self._tally.counts["named generations"] += 1
            self._tally.counts["named generations before the last"] += named < self._steps[-1].generation

    def _judge_periods(self, periods: list[Document], source: str, to: str, port: int) -> None:
        for step in self._steps:
            period = next(period for period in periods if step.generation <= period["last_generation"])
            if period["verdict"] == "undecided":
                self._tally.leave_undecided("history")
                continue
            is_real = step.connects(source, to, port)
            complaint = f"{source} to {to} port {port} is {is_real} in {step.generation}, but: {period}"
            self._tally.judge("history", is_real == (period["verdict"] == "allowed"), complaint)
