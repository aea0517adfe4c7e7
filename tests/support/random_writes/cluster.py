"""Send random requests to random members, under faults, and compare each result with a plan."""

from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from random import Random
from uuid import uuid4

import pytest

from tests.support.database.clients import SECONDS, Client, overtaken, write_of
from tests.support.database.cluster_hosts import hosts, unite
from tests.support.database.lossy_link import lossy_link
from tests.support.random_writes.invariants import check_running, check_stored, check_untouched, content
from tests.support.random_writes.requests import HOSTS, TOPOLOGIES, random_request
from tests.support.waiting import until
from vswitchctl.changes.prepare import prepare
from vswitchctl.changes.requests import ChangeRequest, DocumentRequest
from vswitchctl.errors import NotFound, Unreachable, UserError
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.topology import TopologyDocument


class RandomWrites:
    """Three members with a client each. Each step is a method, and `DECK` says how often it occurs."""

    DECK = (
        *(["write"] * 20),
        *(["overtaken_write", "catch_up"] * 5),
        *(["lost_reply", "rollback"] * 2),
        *("delayed_request", "hanging_server", "destroy"),
    )

    def __init__(self, seed: int, stack: ExitStack) -> None:
        self.random = Random(seed)
        self.counts = Counter()
        self.members = dict(zip(HOSTS, stack.enter_context(hosts(len(HOSTS))), strict=True))
        unite(*self.members.values())
        self.links = {host: stack.enter_context(lossy_link(self.members[host].remote)) for host in HOSTS}
        self.clients = {
            host: stack.enter_context(closing(Client(self.links[host].remote, host=host, timeout=SECONDS)))
            for host in HOSTS
        }
        for client in self.clients.values():
            client.register()
        self.expected: dict[str, Stored] = {}
        self.latest = dict.fromkeys(TOPOLOGIES, 0)
        """The number of the last generation of each topology, which may record a destroy."""
        self.running: dict[str, dict[str, Stored]] = {host: {} for host in HOSTS}

    def run(self, decks: int) -> None:
        for number, step in enumerate(step for _ in range(decks) for step in self._shuffled()):
            print(number, step)
            getattr(self, step)(*self.random.sample(HOSTS, 3))
            self.counts[step] += 1
            self._check()

    def _shuffled(self) -> list[str]:
        return self.random.sample(self.DECK, len(self.DECK))

    def _check(self) -> None:
        for client in self.clients.values():
            self._settle(client)
            intent = client.read()
            assert {name: (stored.generation, content(stored)) for name, stored in intent.items()} == {
                name: (stored.generation, content(stored)) for name, stored in self.expected.items()
            }
        check_stored(intent)
        check_running(stored for view in (intent, *self.running.values()) for stored in view.values())

    def _settle(self, client: Client) -> None:
        """Make a client see all earlier writes. A member stores a new registration only if it has them."""
        client._address = address = str(uuid4())
        client.register()
        until(lambda: client.hosts()[client.host].address == address, "the client is up to date")

    def _request(self, name: str = "") -> ChangeRequest:
        name = name or self.random.choice(TOPOLOGIES)
        stored = self.expected.get(name)
        return random_request(self.random, name, stored and stored.topology)

    def _plan(self, host: str, request: ChangeRequest) -> Stored | UserError:
        self._settle(self.clients[host])
        try:
            return prepare(request, self.clients[host].basis(request.name)).after
        except UserError as refusal:
            return refusal

    def _valid_request(self, host: str) -> tuple[ChangeRequest, Stored]:
        while isinstance(plan := self._plan(host, request := self._request()), UserError):
            pass
        return request, plan

    def _expect(self, plan: Stored) -> Stored:
        """Record the generation that a planned change must create."""
        name = plan.topology.name
        before = self.expected.get(name)
        self.latest[name] += before is None or before.topology != plan.topology
        check_untouched(before, plan)
        self.expected[name] = replace(plan, generation=self.latest[name])
        return self.expected[name]

    def _submit(self, host: str, planner: str, request: ChangeRequest, **options) -> None:
        plan = self._plan(planner, request)
        self._settle(self.clients[host])
        if isinstance(plan, UserError):
            with pytest.raises(type(plan)) as refusal:
                self.clients[host].submit(request, **options)
            assert str(refusal.value) == str(plan)
            self.counts["refused"] += 1
        else:
            self._compare(self.clients[host].submit(request, **options), self._expect(plan))

    def _compare(self, written: Stored, expected: Stored) -> None:
        assert (written.generation, content(written)) == (expected.generation, content(expected))
        self.counts["stored"] += 1

    def write(self, host: str, planner: str, _: str) -> None:
        self._submit(host, planner, self._request())

    def rollback(self, host: str, planner: str, _: str) -> None:
        name = self.random.choice(TOPOLOGIES)
        generation = max(1, self.latest[name] - self.random.randint(1, 4))
        try:
            topology, sources = self.clients[host].document(name, generation)
        except NotFound:
            return
        document = TopologyDocument(topology=topology, sources=dict(sources), exact=True)
        self._submit(host, planner, DocumentRequest(document), rolled_back_to=generation)

    def destroy(self, host: str, *_: str) -> None:
        if self.expected.pop(name := self.random.choice(TOPOLOGIES), None):
            self.clients[host].delete(name)
            self.latest[name] += 1

    def catch_up(self, host: str, *_: str) -> None:
        """Let one host apply the current topologies. The other hosts lag behind."""
        client = self.clients[host]
        self.running[host] = dict(client.read())
        for name, stored in self.running[host].items():
            client.report(name, stored.generation, "in-sync", "")
        client.report_removed(list(self.running[host]), {})

    def overtaken_write(self, host: str, other: str, planner: str) -> None:
        """Store another change between the preparation of a change and its transaction."""
        request, _ = self._valid_request(host)
        plans = []

        def overtake() -> None:
            self._submit(other, planner, self._request())
            plans.append(self._plan(planner, request))

        try:
            written = self.clients[host].commit(overtaken(write_of(request), overtake))
        except UserError as refusal:
            assert str(refusal) == str(plans[0])
        else:
            self._compare(written, self._expect(plans[0]))

    def lost_reply(self, host: str, other: str, planner: str) -> None:
        request, plan = self._valid_request(host)
        expected = self._expect(plan)
        finished = []
        self.links[host].lose_reply(
            lambda: finished.append(self._submit(other, planner, self._request(request.name)))
        )
        self._compare(self.clients[host].submit(request), expected)
        assert finished

    def delayed_request(self, host: str, *_: str) -> None:
        request, plan = self._valid_request(host)
        self.links[host].delay_request()
        self._compare(self.clients[host].submit(request), self._expect(plan))
        assert self.links[host].deliver() == [False]

    def hanging_server(self, host: str, other: str, planner: str) -> None:
        """Ask a member whose server hangs for the state that its outdated copy already has."""
        request, plan = self._valid_request(host)
        self._compare(self.clients[host].submit(request), self._expect(plan))
        stored = self.expected[request.name]
        again = DocumentRequest(TopologyDocument(topology=stored.topology, sources={}, exact=True))
        self._submit(host, planner, again)
        with closing(Client(self.members[host].remote, host=host, timeout=SECONDS)) as impatient:
            impatient.wait_for(request.name, stored.generation)
            impatient._connection.timeout = 0.3
            with _frozen(self.members[host]):
                with pytest.raises(Unreachable, match="It is unknown whether the change was stored"):
                    impatient.submit(again)
                request, plan = self._valid_request(other)
                self._compare(self.clients[other].submit(request), self._expect(plan))


@contextmanager
def _frozen(member) -> Iterator[None]:
    member.freeze()
    try:
        yield
    finally:
        member.thaw()
