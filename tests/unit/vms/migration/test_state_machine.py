"""Whatever hosts see, and in whichever order: a guest is at one host, and ends up where it runs."""

from itertools import pairwise

from hypothesis import given
from hypothesis import strategies as st

from tests.support.simulation.migration_world import HOSTS, World
from vswitchctl.model.state.migrated_vms import CLUSTER, Arrival, Move
from vswitchctl.vms.migration.state_machine import DesiredReports, Guest, GuestState, desired_reports


def test_it_is_handed_over_when_it_stands_still_and_not_before() -> None:
    world = World()
    world.begin("hv1", "hv2")
    world.settle()
    assert world.at == "hv1"
    assert [one.host for one in world.said["hv2"].arrivals] == ["hv2"]
    world.switch("hv1", "hv2")
    world.look("hv1")
    assert world.at == "hv2"
    world.finish("hv1", "hv2")
    world.settle()
    assert world.at == "hv2"
    assert not any(one.arrivals for one in world.said.values())


def test_the_way_back_is_like_any_other() -> None:
    world = World()
    for source, target in pairwise(["hv1", "hv2", "hv1", "hv2", "hv3", "hv2", "hv1"]):
        world.begin(source, target)
        world.settle()
        assert world.at == source
        world.switch(source, target)
        world.settle()
        assert world.at == target
        world.finish(source, target)
        world.settle()
        assert world.at == target
        assert not any(one.arrivals for one in world.said.values())
    assert world.said == World().said


def test_a_vm_that_is_back_before_its_handover_is_not_taken_for_a_failed_migration() -> None:
    """A paused VM is complete on its destination before the source host notices the migration."""
    away = Move("hv1", "site", "db", 1, "hv2", "br1")
    coming = Arrival("hv1", "site", "db", ported=True)
    guest = Guest("site", "db", "hv1", "br1", GuestState.RUNNING, True, (away,), (coming,))
    assert desired_reports("hv1", [guest]) == ({away}, {coming._replace(running=True)})


def test_a_migration_that_fails_leaves_nothing() -> None:
    for late in (False, True):
        world = World()
        world.begin("hv1", "hv2")
        world.settle()
        if late:
            world.switch("hv1", "hv2")
            world.settle()
            assert world.at == "hv2"
        world.fail("hv1", "hv2")
        world.settle()
        assert world.at == "hv1"
        assert world.said == World().said


def test_a_host_that_died_gets_no_guest_and_keeps_none_from_another() -> None:
    world = World()
    world.begin("hv1", "hv2")
    world.settle()
    world.dead = {"hv2"}
    world.fail("hv1", "hv2")
    world.settle()
    world.states["hv1"] = GuestState.ABSENT  # rebooted
    world.settle()
    assert world.at == "hv1"
    world.states["hv1"] = GuestState.RUNNING
    world.begin("hv1", "hv3")
    world.settle()
    world.switch("hv1", "hv3")
    world.settle()
    assert world.at == "hv1"
    world.finish("hv1", "hv3")
    world.settle()
    assert world.at == "hv3"
    world.dead = set()
    world.settle()
    assert world.at == "hv3"
    assert not any(one.arrivals for one in world.said.values())


def test_it_is_handed_over_to_a_host_whose_daemon_was_away_meanwhile() -> None:
    world = World()
    world.begin("hv1", "hv2")
    world.switch("hv1", "hv2")
    world.look("hv1")
    world.finish("hv1", "hv2")
    world.look("hv1")
    assert world.at == "hv1"
    world.settle()
    assert world.at == "hv2"


def test_who_sent_it_to_that_host_long_ago_gets_it_from_there() -> None:
    """Nobody saw it come, and the host's first handover led to where it is now, too."""
    world = World()
    for source, target in (("hv1", "hv2"), ("hv2", "hv3"), ("hv3", "hv2"), ("hv2", "hv1")):
        world.begin(source, target)
        if source == "hv3":
            world.switch(source, target)
            world.look(target)
            world.look(source)
        world.finish(source, target)
        world.settle()
        assert world.at == target


@given(st.lists(st.sampled_from(["hv2", "hv3"]), min_size=1, max_size=5))
def test_it_starts_again_at_home_when_the_host_that_has_it_is_dead(way: list[str]) -> None:
    """However often it moved; and the dead host, once it is back, takes nothing away."""
    world = World()
    at = "hv1"
    for target in way:
        if target != at:
            for step in (world.begin, world.switch, world.finish):
                step(at, target)
                world.settle()
            at = target
    world.dead = {at}
    world.states |= {at: GuestState.ABSENT, "hv1": GuestState.RUNNING}
    world.settle()
    assert world.at == "hv1"
    world.dead = set()
    world.settle()
    assert world.at == "hv1"
    assert not any(one.moves or one.arrivals for one in world.said.values())


@given(st.lists(st.tuples(st.sampled_from(["hv1", "hv2", "hv3"]), st.booleans()), max_size=8))
def test_a_vm_follows_any_series_of_migrations_and_restarts(steps: list[tuple[str, bool]]) -> None:
    """A dead host returns with its copy still running, and must not take the VM back."""
    world = World()
    source = "hv1"
    for target, dies in steps:
        if target == source:
            continue
        if dies:
            world.dead = {source}
            world.states[target] = GuestState.RUNNING
            world.settle()
            world.dead = set()
            world.settle()
            assert world.at == target
        for step in (world.finish,) if dies else (world.begin, world.switch, world.finish):
            step(source, target)
            world.settle()
        assert world.at == target
        source = target


def test_a_copy_elsewhere_gets_nothing_while_it_runs_or_migrates() -> None:
    world = World()
    world.states["hv3"] = GuestState.RUNNING
    world.settle()
    assert world.at == "hv1"
    world.begin("hv1", "hv2")
    world.settle()
    world.switch("hv1", "hv2")
    world.settle()
    assert world.at == "hv2"


def test_nobody_hands_over_what_libvirt_does_not_tell_of() -> None:
    """As after a restart of the daemon, while memory is copied."""
    world = World()
    world.begin("hv1", "hv2")
    world.settle()
    world.silent = {"hv1", "hv2"}
    before = dict(world.said)
    world.settle()
    assert world.said == before


@given(st.data())
def test_it_ends_up_where_it_runs(data: st.DataObject) -> None:
    """Any way through the hosts; any daemon may be away at any step, and look later."""
    world = World()
    at = "hv1"
    for _ in range(data.draw(st.integers(1, 6))):
        target = data.draw(st.sampled_from([host for host in HOSTS if host != at]))
        fails = data.draw(st.sampled_from(["", "early", "late"]))
        steps = [
            world.begin,
            *([] if fails == "early" else [world.switch]),
            world.fail if fails else world.finish,
        ]
        for step in steps:
            step(at, target)
            world.silent = data.draw(st.sets(st.sampled_from(HOSTS)))
            for host in data.draw(st.lists(st.sampled_from(HOSTS), max_size=4)):
                world.look(host)
        world.silent = set()
        if not fails:
            # The next migration begins once the last one is over for whoever had it and whoever has it.
            at = target
        world.settle()
        assert world.at == at
    assert sum(len(one.moves) for one in world.said.values()) <= len(HOSTS)
    for before, after in pairwise([world.said, (world.settle(), world.said)[1]]):
        assert before == after, "who has nothing new to say says the same"


@given(st.data())
def test_a_seal_at_any_moment_does_not_keep_a_vm_from_where_it_runs(data: st.DataObject) -> None:
    """A migration can stay paused for longer than a seal waits, and fail afterwards."""
    world = World()
    at = "hv1"
    for _ in range(data.draw(st.integers(1, 6))):
        target = data.draw(st.sampled_from([host for host in HOSTS if host != at]))
        fails = data.draw(st.booleans())
        for step in (world.begin, world.switch, world.fail if fails else world.finish):
            step(at, target)
            for host in data.draw(st.lists(st.sampled_from([*HOSTS, CLUSTER]), max_size=5)):
                world.seal() if host == CLUSTER else world.look(host)
        at = at if fails else target
        world.settle()
        assert world.at == at


@given(st.lists(st.sampled_from(HOSTS), min_size=1, max_size=6), st.data())
def test_no_earlier_host_gets_a_vm_back_after_the_seal(way: list[str], data: st.DataObject) -> None:
    world = World()
    at = "hv1"

    def migrate(source: str, target: str) -> None:
        for step in (world.begin, world.switch, world.finish) if source != target else ():
            step(source, target)
            world.settle()

    for target in way:
        migrate(at, target)
        at = target
    world.seal()
    world.settle()
    thief, honest = data.draw(st.permutations([host for host in HOSTS if host != at]))
    numbers = data.draw(st.lists(st.sampled_from([1, 2, 3, 99, (1 << 62) - 1, (1 << 63) - 1]), max_size=1))
    forged = frozenset(Move(thief, "t", "db", number, thief, "br1") for number in numbers)
    world.said[thief] = DesiredReports(forged, frozenset())
    world.dead = {thief}
    assert world.at == at
    migrate(at, honest)
    assert world.at == honest
    assert all(move.number < 1 << 63 for reports in world.said.values() for move in reports.moves)


def test_the_first_host_takes_a_vm_back_from_a_host_that_has_left_the_topology() -> None:
    away = Move("hv1", "site", "db", 1, "hv3", "br1")
    guest = Guest("site", "db", "hv1", "br1", GuestState.ABSENT, False, (away,), hosts=("hv1", "hv2"))
    assert not desired_reports("hv1", [guest]).moves
