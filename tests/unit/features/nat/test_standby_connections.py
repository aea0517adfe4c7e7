"""When a host copies translated connections, and from which other one."""

from types import SimpleNamespace

import pytest

from tests.support.paths import ROOT
from tests.support.simulation.compiled import allocated
from vswitchctl.errors import Unreachable
from vswitchctl.features.lan.election import heartbeat_id
from vswitchctl.features.lan.failover_order import mark
from vswitchctl.features.lan.handover import MISSING_COPIES
from vswitchctl.features.lan.seats import list_seats
from vswitchctl.features.lan.shared_routers import shared_routers
from vswitchctl.features.nat.standby_connections import CATCH_UP_TIME, NatStandby
from vswitchctl.model.state.gateways import Election, Standing, UplinkElection
from vswitchctl.model.state.resources import (
    AnsweredGateway,
    DesiredState,
    ObservedOvs,
    OvsState,
    Owner,
    PortKey,
)
from vswitchctl.reconcile.host_views import select_views
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.reconcile.snapshot import ELECTIONS, Snapshot
from vswitchctl.runtime.worker import TOLERATED_SECONDS
from vswitchctl.topology.load import load

TOPOLOGY = load(ROOT / "tests/multihost/nat.yaml").require()
FIRST, SECOND, THIRD = (one.host for one in shared_routers(TOPOLOGY)[0].order)


class Standby:
    """That of one host, and what it copies of router 'red'."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, host: str) -> None:
        self.copied: list[str] = []
        self.continued: list[bool] = []
        self.connections = ("a connection",)
        self.standing = Standing.READY
        self.seconds = 0.0
        self.is_reachable = True
        self.missing: list[bool] = []
        self.stored = allocated(TOPOLOGY)
        (self._seat,) = list_seats({TOPOLOGY.name: self.stored}, host)
        self._last = Pass()
        loop = SimpleNamespace(host=host, snapshot=self._snapshot, submit=self._submit)
        self.worker = NatStandby(loop, None, lambda: "a table")
        module = "vswitchctl.features.nat.standby_connections"
        monkeypatch.setattr(self.worker, "_transfer", self._transfer)
        monkeypatch.setattr(self.worker, "_discard", lambda _: None)
        monkeypatch.setattr(f"{module}.time", SimpleNamespace(monotonic=lambda: self.seconds))

    def _snapshot(self) -> Snapshot:
        uplinks = {self._seat.uplink.name: UplinkElection(self.standing)}
        election = Election(uplinks)
        return Snapshot(self._last, facts={ELECTIONS: {TOPOLOGY.name: election}})

    def _submit(self, fact, missing) -> None:
        assert fact is MISSING_COPIES
        self.missing = sorted(set(missing.values()))

    def _transfer(self, table, local, known, is_active):
        if not self.is_reachable:
            raise Unreachable("the request timed out")
        if local.router.name == "red":
            self.copied.append(known.source)
            self.continued.append(bool(known.reading))
        return known._replace(reading="1", connections=self.connections)

    def hears(self, *hosts: str, answers: bool = False, after: float = 0.0, leaving: str = "") -> list[str]:
        """What is copied some seconds later, when these hosts are there."""
        marks = {mark(TOPOLOGY.name, f"rack-br-{host}") for host in hosts}
        if leaving:
            marks.add(heartbeat_id(mark(TOPOLOGY.name, f"rack-br-{leaving}"), Standing.MAINTENANCE))
        ovs = ObservedOvs(OvsState(), {}, {}, {}, frozenset(), (), heard={self._seat.heartbeat_port: marks})
        owners = [Owner(TOPOLOGY.name, f"networks/{name}") for name in self._seat.contests if answers]
        answered = frozenset(AnsweredGateway(owner, "br", 1, 1, 1, (), frozenset()) for owner in owners)
        desired = DesiredState(answered=answered)
        self._last = Pass(
            desired=desired, ovs=ovs, views=select_views({TOPOLOGY.name: self.stored}, desired, Pass())
        )
        self.seconds += after
        self.copied = []
        self.worker.copy_if_due()
        return self.copied


def test_only_the_interval_and_a_changed_role_cause_a_copy(monkeypatch: pytest.MonkeyPatch) -> None:
    standby = Standby(monkeypatch, THIRD)
    assert standby.hears(FIRST, SECOND) == []
    assert standby.hears(FIRST) == [FIRST]
    assert standby.hears(FIRST, after=2) == []
    assert standby.hears(FIRST, after=3) == [FIRST]
    assert standby.hears(SECOND, after=1) == [SECOND]


def test_an_idle_host_is_rarely_asked(monkeypatch: pytest.MonkeyPatch) -> None:
    standby = Standby(monkeypatch, SECOND)
    standby.connections = ()
    copies = [bool(standby.hears(FIRST, after=5)) for _ in range(10)]
    assert sum(copies) == 1


def test_a_host_copies_nothing_from_a_standby_host_after_a_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    standby = Standby(monkeypatch, SECOND)
    assert standby.hears(FIRST, THIRD) == [FIRST]
    assert standby.hears(THIRD, answers=True) == [], "the third one has an old copy at most"
    assert standby.hears(FIRST, THIRD) == [FIRST]


def test_a_successor_copies_until_the_handover_is_over(monkeypatch: pytest.MonkeyPatch) -> None:
    standby = Standby(monkeypatch, SECOND)
    standby.hears(FIRST, THIRD)
    for _ in range(3):
        assert standby.hears(THIRD, leaving=FIRST, answers=True, after=1) == [FIRST]
    assert standby.hears(THIRD, leaving=FIRST, answers=True, after=CATCH_UP_TIME) == []


def test_a_successor_knows_its_predecessor_after_the_router_is_renamed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    standby = Standby(monkeypatch, FIRST)
    renamed = {name.replace("red", "old"): router for name, router in TOPOLOGY.routers.items()}
    current = standby.stored
    standby.stored = allocated(TOPOLOGY.model_copy(update={"routers": renamed}))
    standby.standing = Standing.RETURNING
    standby.hears(THIRD)
    standby.stored = current
    standby.standing = Standing.READY
    assert standby.hears(SECOND, THIRD, answers=True) == [THIRD]


def test_a_host_on_probation_copies_although_it_ranks_last(monkeypatch: pytest.MonkeyPatch) -> None:
    back = Standby(monkeypatch, FIRST)
    back.standing = Standing.RETURNING
    assert back.hears(SECOND, THIRD) == [SECOND]


def test_the_election_learns_whether_the_last_copy_has_succeeded(monkeypatch: pytest.MonkeyPatch) -> None:
    back = Standby(monkeypatch, FIRST)
    back.standing = Standing.RETURNING
    for is_reachable, expected in ((True, []), (False, [False]), (False, [True]), (True, [])):
        back.is_reachable = is_reachable
        back.hears(SECOND, THIRD, after=TOLERATED_SECONDS)
        assert back.missing == expected


def test_a_host_that_is_back_copies_once_it_hears_the_one_that_translated(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    back = Standby(monkeypatch, FIRST)
    assert back.hears(answers=True) == [], "heartbeats need a moment"
    assert back.hears(SECOND, THIRD, answers=True) == [SECOND]
    assert back.hears(answers=True) == []
    assert back.hears(SECOND, answers=True) == []


@pytest.mark.parametrize("was_down", [False, True])
def test_a_host_copies_after_an_interruption_that_ended_before_its_worker_looked(
    monkeypatch: pytest.MonkeyPatch, was_down: bool
) -> None:
    active = Standby(monkeypatch, FIRST)
    active.hears(SECOND, THIRD, answers=True)
    uplink = PortKey("br", "eno1")
    network = Owner(TOPOLOGY.name, f"networks/{TOPOLOGY.routers['red'].outside}")
    gateway = SimpleNamespace(owner=network, bridge="br", ofport=1)

    def state(*, answers: bool, down: bool = False) -> Pass:
        ovs = SimpleNamespace(heard={}, ofports={uplink: 1}, down={uplink: True} if down else {})
        return Pass(desired=SimpleNamespace(answered=[gateway] if answers else []), ovs=ovs)

    active.worker.passed(state(answers=True), state(answers=True), PassChanges())
    assert active.hears(SECOND, THIRD, answers=True) == []
    active.worker.passed(state(answers=True, down=was_down), state(answers=was_down), PassChanges())
    assert active.hears(SECOND, THIRD, answers=True) == [SECOND]
    assert active.hears(SECOND, THIRD, answers=True) == []


def test_a_router_of_another_tenant_does_not_continue_the_former_copy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    standby = Standby(monkeypatch, SECOND)
    for _ in range(2):
        standby.hears(FIRST, after=5)
    routers = {**TOPOLOGY.routers, "red": TOPOLOGY.routers["red"].model_copy(update={"tenant": "green"})}
    standby.stored = allocated(TOPOLOGY.model_copy(update={"routers": routers}))
    standby.hears(FIRST, after=5)
    assert standby.continued == [False, True, False]
