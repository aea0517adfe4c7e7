"""Apply a random topology and its changes, and let each judge compare the answers with the packets."""

import copy
import json
from collections.abc import Callable
from pathlib import Path
from random import Random

from tests.support.daemon.stack import Stack
from tests.support.differential import disturbances, forwarding
from tests.support.differential.addresses import PORTS
from tests.support.differential.assertion_answers import AssertionAnswers
from tests.support.differential.changes import Version, list_changes
from tests.support.differential.controller import wait_for_controller
from tests.support.differential.draft import Document, list_interfaces
from tests.support.differential.edits.policy import add_rule
from tests.support.differential.generator import Generator
from tests.support.differential.held_links import WeakPoint, held, name_link
from tests.support.differential.history_answers import judge_last_period
from tests.support.differential.interruptions import OpenConnections
from tests.support.differential.layout import Place, list_owned_addresses, list_places
from tests.support.differential.outside import forget_neighbours
from tests.support.differential.owned_addresses import configure_owned_addresses
from tests.support.differential.packets import Fates, Packet, Probed, list_packets, probe
from tests.support.differential.plan_lines import judge_plan_lines
from tests.support.differential.plan_sets import PlanSets
from tests.support.differential.status_answers import judge_status
from tests.support.differential.stray_packets import judge_strays, send_strays, send_twin_pings
from tests.support.differential.tally import Tally
from tests.support.differential.trace_answers import choose_traces, judge_traces
from tests.support.differential.verify_answers import judge_leak, judge_verify

MAX_CONNECTIONS = 300


class Trial:
    """The topology of one seed. Each public method is a step, whose wrong answers go to `tally`."""

    def __init__(
        self, stack: Stack, file: Path, seed: int, tally: Tally | None = None, traces_per_kind: int = 1
    ) -> None:
        self._traces_per_kind = traces_per_kind
        self.tally = tally or Tally()
        self._stack = stack
        self._file = file
        self._seed = seed
        self._random = Random(seed)
        self._generator = Generator(seed)
        self._protocol = self._generator.protocol
        self._document = self._former = copy.deepcopy(self._generator.document)
        self._changed: list[Packet] = []
        self._changes = 0
        self._write("at the start")
        self._apply()

    def change(self) -> None:
        """Make a random change, and judge its plan."""
        old = self._version
        self._changes += 1
        self._write(f"change {self._changes} ({self._generator.change()})")
        with OpenConnections() as connections:
            connections.connect(old.document, self._choose_connections())
            plan = json.loads(self._stack.call("plan", str(self._file), "--json").stdout)
            sets = PlanSets(plan["declared"], old, self._document, self._protocol)
            self._apply(sets.list_waiting)
            connections.judge(plan["interruptions"], self.tally)
        changes = list(list_changes(old, self._version))
        judge_plan_lines(plan["declared"], old.document, self._document, changes, self.tally)
        sets.judge(changes, self.tally)
        self._changed = [change.packet for change in changes]
        counts = self.tally.counts
        counts["changes"] += 1
        counts["changes among several routers"] += len(old.document["routers"]) > 1
        counts["changes of a fate"] += bool(changes)
        is_with_outside = any(one.packet.source.is_outside or one.receiver.is_outside for one in changes)
        counts["changes of a fate with the outside"] += is_with_outside

    def diagnose(self) -> None:
        """Judge `status`, `verify` and `trace`, and `never` for the packets that open no connection."""
        strays = send_strays(self._document, self._random)
        judge_strays(self._answers.asker, strays, self.tally)
        judge_status(self._stack, self.tally)
        judge_verify(
            self._stack, self._document, self._protocol, self._probed, strays, self._random, self.tally
        )
        self.trace()

    def hold_link(self) -> None:
        """Hold a link down, and judge what was said about its failure. One that matters is preferred."""
        links = self._document["links"]
        if not links:
            return
        failures = self._stack.json("validate", str(self._file), "--failures")["failures"]
        weak_names = {point["name"] for point in failures["weak_points"]}
        link = self._random.choice([*links, *(one for one in links if name_link(one) in weak_names)])
        self._tell(f"while {name_link(link)} is held")
        weak_point = WeakPoint(failures, link, self._version)
        with self._stack.http() as http, held(http, link) as splits:
            judge_status(self._stack, self.tally, name_link(link))
            probed = probe(self._document, self._protocol, self._list_packets(), weak_point.list_waiting)
            weak_point.judge(probed.fates, splits, self.tally)
            self._trace(probed, list(self._probed.fates.keys() - probed.fates.keys()))
        self._tell(f"after {name_link(link)} was held")
        judge_status(self._stack, self.tally)

    def collide_pings(self) -> None:
        self._tell("after twin pings")
        send_twin_pings(self._document)
        self.diagnose()

    def delete_rules_without_effect(self) -> None:
        """Add rules, and check that those are needless of which `validate` says so."""
        for _ in range(15):
            self._generator.edit(add_rule)
        crowded = copy.deepcopy(self._generator.document)
        deleted = self._generator.delete_rules_without_effect()
        if not deleted:
            return
        self._write("with more rules", crowded)
        self._apply()
        old = self._version
        self._write("without the rules that have no effect")
        self._apply()
        changes = list(list_changes(old, self._version))
        self.tally.judge("validate", not changes, f"a rule without effect decides about {changes[:1]}")
        self.tally.counts["deleted rules"] += deleted

    def forward(self) -> None:
        """Add an endpoint that forwards packets for a while, and judge `never`, `history` and `trace`."""
        random = Random(f"forwarder {self._seed}")
        any_source = (None, True, False)[self._seed % 3]
        document = forwarding.with_annex(self._document, random, any_source=any_source)
        self._apply_for_a_while("with a forwarder", document)
        packets = forwarding.list_annex_packets(document, self._protocol)
        for with_nat in (False, True):
            self.tally.step = f"seed {self._seed}, with a forwarder ({with_nat=})\n{json.dumps(document)}"
            forwarding.start_forwarding(with_nat=with_nat)
            probed = probe(document, self._protocol, packets, lambda _: ())
            forwarding.judge_never(document, self._protocol, probed.arrivals, self.tally)
            with self._stack.http() as http:
                judge_last_period(http, self._protocol, probed.fates, random, self.tally)
                forwarding.judge_traces(http, document, self._protocol, probed.fates, self.tally)
        self._tell("after the forwarder")
        self._apply()

    def disturb(self) -> None:
        """Judge `trace` and `verify` where the flows are right, but the connection still fails."""
        random = Random(f"disturbances {self._seed}")
        document = disturbances.with_outbound_rules(self._document, random, self._protocol)
        document = disturbances.with_stopped_endpoint(document, random)
        self._apply_for_a_while("with a stopped endpoint and outbound rules", document)
        running = disturbances.without_stopped_endpoint(document)
        packets = list(list_packets(document, self._protocol))
        sendable = [packet for packet in packets if packet.source.namespace != disturbances.STOPPED]
        probed = probe(
            running, self._protocol, sendable, AssertionAnswers(running, self._protocol).list_waiting
        )
        stopped = {
            place.address for place in list_places(document) if place.namespace == disturbances.STOPPED
        }
        concerned = [packet for packet in packets if stopped & {packet.source.address, packet.destination}]
        self._trace_some(document, packets, concerned, probed)
        differences = self._stack.get("/topologies/random:verify")["differences"]
        self.tally.judge("verify", not differences, f"finds differences: {differences[:2]}")

        document = disturbances.with_virtual_ip(self._document, random)
        self._apply_for_a_while("with a virtual IP", document)
        disturbances.judge_lost_address(self._stack, document, self.tally)
        self._tell("after the disturbances")
        self._apply()

    def mirror(self) -> None:
        """Judge `trace` and `verify` while the switches also send copies to a sensor."""
        document = disturbances.with_mirrors(self._document, Random(f"mirrors {self._seed}"))
        self._apply_for_a_while("with mirrors", document)
        probed = probe(self._document, self._protocol, self._list_packets(), self._answers.list_waiting)
        self._trace(probed, [])
        differences = self._stack.get("/topologies/random:verify")["differences"]
        self.tally.judge("verify", not differences, f"finds differences: {differences[:2]}")
        self._tell("after the mirrors")
        self._apply()

    def trace(self) -> None:
        self._trace(self._probed, self._changed)

    def leak(self) -> None:
        self._tell("with a leak")
        judge_leak(self._stack, self._document, self._random, self.tally)

    @property
    def _version(self) -> Version:
        return Version(self._document, self._probed.fates)

    def _write(self, step: str, document: Document | None = None) -> None:
        self._former = self._document
        self._document = copy.deepcopy(document or self._generator.document)
        self._file.write_text(json.dumps(self._document))
        self._tell(step)

    def _tell(self, step: str) -> None:
        versions = f"before: {json.dumps(self._former)}\nafter: {json.dumps(self._document)}"
        self.tally.step = f"seed {self._seed}, {step}\n{versions}"

    def _list_packets(self) -> list[Packet]:
        return list(list_packets(self._document, self._protocol, self._former))

    def _apply(self, list_waiting: Callable[[Fates], set[Place]] = lambda _: set()) -> None:
        self._stack.apply(self._file, accept="lan-cut-off")  # A random ACL may be the first beside a LAN.
        configure_owned_addresses(self._document)
        wait_for_controller(self._stack, self._document)
        forget_neighbours({place.namespace for place in list_places(self._document) if place.is_outside})
        self._answers = AssertionAnswers(self._document, self._protocol)
        self._probed = probe(
            self._document,
            self._protocol,
            self._list_packets(),
            lambda fates: self._answers.list_waiting(fates) | list_waiting(fates),
        )
        self._answers.judge(self._probed, self.tally)

    def _choose_connections(self) -> list[Packet]:
        """Return some answered packets. A ping stands for a connection to any port."""
        answered = sorted(self._probed.fates)
        chosen = self._random.sample(answered, min(MAX_CONNECTIONS, len(answered)))
        return [packet._replace(port=packet.port or self._random.choice(PORTS)) for packet in chosen]

    def _trace(self, probed: Probed, changed: list[Packet]) -> None:
        self._trace_some(self._document, self._list_packets(), changed, probed)

    def _trace_some(
        self, document: Document, packets: list[Packet], changed: list[Packet], probed: Probed
    ) -> None:
        # The number of traces must not change what the other steps choose.
        random = Random(self._random.random())
        chosen = choose_traces(document, packets, changed, probed.fates, random, self._traces_per_kind)
        owned = {
            one for interface in list_interfaces(document).values() for one in list_owned_addresses(interface)
        }
        self.tally.counts["traces with an owned subnet"] += sum(
            packet.source.address in owned or packet.destination in owned for packet in chosen
        )
        with self._stack.http() as http:
            judge_traces(http, document, self._protocol, chosen, probed, self.tally)

    def _apply_for_a_while(self, step: str, document: Document) -> None:
        self.tally.step = f"seed {self._seed}, {step}\n{json.dumps(document)}"
        file = self._file.with_stem("annex")
        file.write_text(json.dumps(document))
        self._stack.apply(file, accept="lan-cut-off")
        configure_owned_addresses(document)
