"""A write that opens access from the outside causes an event, after the write."""

import re
from contextlib import closing
from itertools import pairwise
from queue import Queue
from types import SimpleNamespace

import pytest

from tests.support.samples.named_vms import NAMED, edited_text, named
from vswitchctl.changes import openings
from vswitchctl.changes.openings import Openings
from vswitchctl.changes.traffic import summary
from vswitchctl.model.views.operations import OperationState, OperationView
from vswitchctl.reachability.stations import declared_stations

EXPOSED = ("198.51.100.11: web/web1", "198.51.100.11: db")
CLOSED = edited_text(EXPOSED)
OPEN = edited_text(EXPOSED, ("[5432], from: {group: frontends}", "[22]"))
INSIDE = edited_text(EXPOSED, ("[6379]", "[6379, 6380]"))


def operation_of(number: int) -> OperationView:
    return OperationView(
        id=f"op{number}",
        topology="shop",
        kind="apply",
        generation=number + 1,
        state=OperationState.RUNNING,
        by="token ci",
    )


@pytest.fixture
def first_event(monkeypatch):
    """Return a function that stores some texts in turn, and waits for the first event."""
    monkeypatch.setattr(openings, "PAUSE", 0.0)

    def store(*texts):
        events = Queue()
        topologies = [named(text=text).topology for text in texts]
        with closing(Openings(SimpleNamespace(record=events.put))) as worker:
            for number in range(1, len(texts)):
                worker.notice(topologies[number - 1], topologies[number], operation_of(number))
            assert events.empty()
            worker.start()
            return events.get(timeout=60)

    return store


def test_only_an_opening_is_reported_even_if_the_next_write_closes_it(first_event):
    event = first_event(OPEN, CLOSED, INSIDE, OPEN, CLOSED)
    assert event.message == (
        "generation 4 of topology shop by token ci has opened access from the outside: tcp 22 from outside "
        "to db:eth0 at 198.51.100.11. For the details, run: vswitchctl history shop --impact 4"
    )
    assert (event.kind, event.entity) == ("access.opened", "outside")
    assert event.fields.items() >= {"generation": 4, "operation": "op3"}.items()


def test_a_vm_that_may_join_counts_as_exposed(first_event):
    event = first_event(edited_text(("web/web1:80", "db:80"), EXPOSED), NAMED)
    assert "VM web/web1 in port group" in event.message


def test_a_flood_of_writes_is_compared_together(first_event, monkeypatch):
    monkeypatch.setattr(openings, "MAX_WAITING", 2)
    event = first_event(CLOSED, INSIDE, CLOSED, OPEN, OPEN)
    assert event.message.startswith("one of the generations 3 to 5 of topology shop has opened access")


def test_a_comparison_that_reaches_its_limit_is_not_taken_for_safe(first_event, monkeypatch):
    monkeypatch.setattr(summary, "BASE_STEPS", 0)
    monkeypatch.setattr(summary, "STEPS_PER_NODE", 0)
    event = first_event(CLOSED, INSIDE)
    assert "may have opened access" in event.message
    assert event.fields["complete"] is False


def openings_between(before: str, after: str) -> list[str]:
    found = summary.summarize_traffic(
        named(text=before).topology, named(text=after).topology, only_new_access=True
    )
    assert found.is_complete
    changes = (line.change for line in found.lines)
    return [f"{one.traffic} from {one.source_addresses or one.source} to {one.to}" for one in changes]


def renamed(text: str, old: str) -> str:
    return re.sub(rf"(?<!interface: )\b{old}\b", "other-name", text)


def with_spare_network(text: str) -> str:
    spare = "  spare: {tenant: shop, subnets: [10.9.0.0/24], gateway: 10.9.0.1}\n  wan:"
    return text.replace("  wan:", spare).replace("networks: [web]", "networks: [web, spare]")


@pytest.mark.parametrize("name", ["web", "wan", "db", "wan0", "edge"])
def test_a_rename_opens_nothing(name):
    assert openings_between(OPEN, renamed(OPEN, name)) == []


@pytest.mark.parametrize("name", ["web", "wan"])
def test_a_rename_hides_no_opening(name):
    assert openings_between(CLOSED, renamed(OPEN, name)) == ["tcp 22 from outside to db:eth0"]


def test_a_renamed_network_hides_no_new_target_of_a_forward():
    found = openings_between(NAMED, renamed(edited_text(("web/web1:80", "web/web2:80")), "web"))
    assert found and all("/web2" in text for text in found)


def test_a_removed_network_opens_only_what_a_rule_allows_for_its_subnet():
    assert openings_between(with_spare_network(OPEN), OPEN) == []
    trusting = edited_text(EXPOSED, ("[5432], from: {group: frontends}", "[22], from: 10.9.0.0/24"))
    assert openings_between(with_spare_network(trusting), trusting) == ["tcp 22 from 10.9.0.0/24 to db:eth0"]


def test_the_model_of_one_write_serves_the_next_one(monkeypatch):
    """Each text is parsed anew, as the database builds new objects for each stored generation."""
    monkeypatch.setattr(openings, "PAUSE", 0.0)
    compared = Queue()

    def summarize(before, after, **options):
        compared.put((declared_stations(before), declared_stations(after)))
        return summary.summarize_traffic(before, after, **options)

    monkeypatch.setattr(openings, "summarize_traffic", summarize)
    texts = [OPEN, with_spare_network(OPEN), OPEN]
    with closing(Openings(SimpleNamespace(record=lambda event: None))) as worker:
        for number, pair in enumerate(pairwise(texts), 1):
            worker.notice(*(named(text=text).topology for text in pair), operation_of(number))
        worker.start()
        _, after_first = compared.get(timeout=60)
        before_second, _ = compared.get(timeout=60)
    assert before_second is after_first
