"""The journal: numbers, what is kept, what who falls behind is told, and what a filter lets through."""

import threading

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.model.views.events import EventFilter, EventKind, EventView, NewEvent

PLUGGED = NewEvent(EventKind.PORT_PLUGGED, "a port was plugged", "t", "links/a--b", {"port": "p"})
FOUND = NewEvent(EventKind.DRIFT_FOUND, "it drifted", "t", "nodes/a")
OTHERS = NewEvent(EventKind.DRIFT_FOUND, "it drifted", "other", "nodes/a")
LINE = NewEvent(EventKind.ACL_LOG, "a packet", "t", "acls/web")


def numbers(events: tuple[EventView, ...]) -> list[int]:
    return [event.number for event in events]


def test_events_are_numbered_and_read_after_a_number() -> None:
    journal = Journal()
    journal.record(PLUGGED, FOUND)
    journal.record(LINE)
    batch = journal.after(0)
    assert numbers(batch.events) == [1, 2, 3]
    assert (batch.last, batch.more) == (3, False)
    first = batch.events[0]
    assert (first.kind, first.topology, first.entity, first.message, first.fields) == (
        "port.plugged",
        "t",
        "links/a--b",
        "a port was plugged",
        {"port": "p"},
    )
    assert EventView.model_validate_json(first.line) == first
    assert journal.after(3).events == ()
    assert numbers(journal.after(99).events) == [1, 2, 3], "a number that was not reached: from the beginning"


@pytest.mark.parametrize(
    ("asked", "received"),
    [
        ("", "link.down link.up access.opened"),
        ("link port", "link.down link.up"),
        ("link.up access", "link.up access.opened"),
        ("port operation.step", ""),
    ],
)
def test_a_filter_gets_only_the_events_of_its_kinds(asked: str, received: str) -> None:
    journal = Journal()
    journal.record_all(NewEvent(EventKind(kind), "") for kind in ("link.down", "link.up", "access.opened"))
    assert all(event.line for event in journal.after(0).events), "another subscriber has cached the JSON"
    chosen = EventFilter(frozenset(asked.split()))
    for events in (journal.after(0, chosen).events, journal.latest(9, chosen)):
        assert [EventView.model_validate_json(event.line).kind for event in events] == received.split()


def test_a_batch_has_a_limit_and_says_where_to_go_on() -> None:
    journal = Journal()
    journal.record(*[PLUGGED] * 5)
    batch = journal.after(0, limit=2)
    assert (numbers(batch.events), batch.last, batch.more) == ([1, 2], 2, True)
    assert numbers(journal.after(2, limit=3).events) == [3, 4, 5]


def test_who_falls_behind_is_told_how_many_are_gone() -> None:
    journal = Journal(kept=3)
    journal.record(*[PLUGGED] * 5)
    batch = journal.after(0)
    assert numbers(batch.events) == [2, 3, 4, 5]
    lost = batch.events[0]
    assert (lost.kind, lost.fields) == ("events.lost", {"lost": 2})
    assert journal.after(batch.last).events == ()
    assert journal.after(2).events[0].kind == "port.plugged", "who saw what is gone has lost nothing"
    assert journal.lost == 2


def test_lines_of_acls_push_out_nothing_else() -> None:
    journal = Journal(kept=10, kept_of_acls=2)
    journal.record(FOUND, *[LINE] * 7, FOUND)
    batch = journal.after(0)
    assert [(event.number, event.kind) for event in batch.events] == [
        (6, "events.lost"),
        (1, "drift.found"),
        (7, "acl.log"),
        (8, "acl.log"),
        (9, "drift.found"),
    ]
    drift = journal.after(0, EventFilter(frozenset({"drift"})))
    assert numbers(drift.events) == [1, 9], "nothing of drift is gone, so nothing is said to be"
    lines = journal.after(0, EventFilter(frozenset({"acl.log"})))
    assert [event.kind for event in lines.events] == ["events.lost", "acl.log", "acl.log"]


@given(
    st.lists(st.sampled_from([FOUND, LINE]), max_size=40),
    st.integers(1, 6), st.integers(1, 6), st.integers(1, 5), st.integers(0, 12),
)  # fmt: skip
def test_what_is_told_and_what_is_told_to_be_lost_is_all_there_was(
    happened: list[NewEvent], kept: int, kept_of_acls: int, limit: int, meanwhile: int
) -> None:
    """Also where more happens between two batches."""
    journal = Journal(kept, kept_of_acls)
    journal.record_all(happened)
    seen: list[EventView] = []
    batch = journal.after(0, limit=limit)
    seen += batch.events
    journal.record(*[FOUND, LINE, LINE] * meanwhile)
    while batch.more or batch.last < journal.last:
        batch = journal.after(batch.last, limit=limit, reported=batch.reported_lost)
        seen += batch.events
    told = [event for event in seen if event.kind is not EventKind.EVENTS_LOST]
    assert numbers(tuple(told)) == sorted(set(numbers(tuple(told))))
    lost = sum(int(event.fields["lost"]) for event in seen if event.kind is EventKind.EVENTS_LOST)
    assert len(told) + lost == journal.last == len(happened) + 3 * meanwhile


@pytest.mark.parametrize(
    ("chosen", "expected"),
    [
        (EventFilter(), [1, 2, 3, 4]),
        (EventFilter(frozenset({"drift"})), [2, 3]),
        (EventFilter(frozenset({"port.plugged", "acl"})), [1, 4]),
        (EventFilter(topology="other"), [3]),
        (EventFilter(entity="nodes/a"), [2, 3]),
        (EventFilter(entity="other/nodes/a"), [3]),
        (EventFilter(frozenset({"drift"}), "t", "links/a--b"), []),
    ],
)
def test_every_condition_of_a_filter_holds(chosen: EventFilter, expected: list[int]) -> None:
    journal = Journal()
    journal.record(PLUGGED, FOUND, OTHERS, LINE)
    batch = journal.after(0, chosen)
    assert (numbers(batch.events), batch.last) == (expected, 4)


def test_followers_are_woken_once_for_what_comes_together_and_not_for_nothing() -> None:
    journal = Journal()
    woken: list[int] = []
    end = journal.follow(lambda: woken.append(journal.last))
    journal.record(PLUGGED, FOUND)
    journal.record()
    assert woken == [2]
    end()
    journal.record(PLUGGED)
    assert woken == [2]


def test_several_threads_share_the_numbers() -> None:
    journal = Journal()
    threads = [threading.Thread(target=journal.record, args=[PLUGGED] * 100) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    events = (*journal.after(0).events, *journal.after(256).events)
    assert numbers(events) == list(range(1, 401))
    assert journal.counts() == {EventKind.PORT_PLUGGED: 400}
