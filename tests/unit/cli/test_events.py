"""`vswitchctl events` and `vswitchctl top`, over the REST API."""

import json
import subprocess

import pytest

from tests.support.api.command_line import COMMAND, CommandLine, plain
from tests.support.api.served_api import DEADLINE, Served
from vswitchctl.cli.top import Sort, number, ordered
from vswitchctl.model.views.events import EventKind, EventView, NewEvent
from vswitchctl.model.views.top import TopView

PLUGGED = NewEvent(EventKind.PORT_PLUGGED, "port p1 was plugged into br-a", "pair", "links/a--b")
DRIFT = NewEvent(EventKind.DRIFT_FOUND, "nodes/web1 is not as declared any more", "pair", "nodes/web1")
LOST = NewEvent(EventKind.SESSION_LOST, "the OpenFlow session with br-a was lost")
VIEWS = (
    TopView(name="br-a:p1", topology="pair", tenant="red", seconds=2.0, rx_packets=2000, rx_bytes=3_000_000,
            rx_packets_per_second=1000.0, rx_bytes_per_second=1_500_000.0, dropped=3),
    TopView(name="br-a:p2", topology="pair", tenant="blue", seconds=2.0, tx_packets=1, tx_bytes=60,
            tx_packets_per_second=0.5, tx_bytes_per_second=30.0),
)  # fmt: skip


def test_a_space_follows_every_kind_of_event(cli: CommandLine, api: Served) -> None:
    api.service.journal.record(*(NewEvent(kind, "text") for kind in EventKind))
    assert [line.split()[1:] for line in cli.run("events").out.splitlines()] == [
        [kind, "text"] for kind in EventKind
    ]


def test_events_are_a_line_each(cli: CommandLine, api: Served) -> None:
    api.service.journal.record(PLUGGED, DRIFT, LOST)
    lines = [line.partition("Z ")[2] for line in cli.run("events").out.splitlines()]
    assert lines == [
        "port.plugged        pair: port p1 was plugged into br-a",
        "drift.found         pair: nodes/web1 is not as declared any more",
        "session.lost        the OpenFlow session with br-a was lost",
    ]
    shown = cli.on_terminal("events", "--kind", "session", "--kind", "drift.found").out
    assert "\x1b[33mdrift.found" in shown and "\x1b[1;31msession.lost" in shown
    assert "port.plugged" not in plain(shown)
    assert cli.run("events", "--topology", "other").out == ""


def test_events_as_one_document(cli: CommandLine, api: Served) -> None:
    api.service.journal.record(PLUGGED, DRIFT)
    found = json.loads(cli.run("events", "--entity", "nodes/web1", "--json").out)
    assert [EventView.model_validate(event).kind for event in found] == ["drift.found"]


def test_an_unknown_kind_is_one_line(cli: CommandLine) -> None:
    result = cli.run("events", "--kind", "drfit")
    assert (result.code, result.out) == (1, "")
    assert result.err.startswith("error: unknown event kind 'drfit'; ")


@pytest.mark.parametrize("json_lines", [False, True])
def test_following_goes_on_as_things_happen(cli: CommandLine, api: Served, json_lines: bool) -> None:
    api.service.journal.record(PLUGGED)
    argv = [*COMMAND, "events", "--follow", *(["--json"] if json_lines else [])]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True, env=cli.environment()) as following:
        try:
            assert following.stdout is not None
            for happening in (PLUGGED, DRIFT):
                line = following.stdout.readline()
                kind = json.loads(line)["kind"] if json_lines else line.split()[1]
                assert kind == happening.kind
                api.service.journal.record(DRIFT)
        finally:
            following.terminate()
            following.wait(DEADLINE)


def test_top_is_a_table_that_fits(cli: CommandLine, api: Served) -> None:
    api.service.top_views = VIEWS
    result = cli.run("top", "--once", "--interval", "0.5")
    assert [line.split() for line in result.out.splitlines()][1:] == [
        ["br-a:p1", "red", "1.0k", "12M", "0", "0", "1.5"],
        ["br-a:p2", "blue", "0", "0", "0.5", "240", "0"],
    ]
    assert api.service.tops == [("port", 0.5)]
    assert max(map(len, plain(cli.on_terminal("top", "--once").out).splitlines())) <= 80
    assert cli.run("top", "--once", "--by", "rule").out.split()[:4] == [
        "RULE",
        "TENANT",
        "PACKETS/S",
        "BIT/S",
    ]


def test_top_as_one_document_sorted(cli: CommandLine, api: Served) -> None:
    api.service.top_views = VIEWS
    found = json.loads(cli.run("top", "--once", "--sort", "tx", "--json").out)
    assert [view["name"] for view in found] == ["br-a:p2", "br-a:p1"]
    assert [view.name for view in ordered(VIEWS[::-1], Sort.NAME)] == ["br-a:p1", "br-a:p2"]


def test_top_goes_on_on_a_terminal_and_in_a_pipe(cli: CommandLine, api: Served) -> None:
    api.service.top_views = VIEWS
    argv = [*COMMAND, "top", "--json"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True, env=cli.environment()) as going:
        try:
            assert going.stdout is not None
            for _ in range(2):
                assert [view["name"] for view in json.loads(going.stdout.readline())] == [
                    "br-a:p1",
                    "br-a:p2",
                ]
        finally:
            going.terminate()
            going.wait(DEADLINE)


def test_numbers_are_short() -> None:
    values = (0, 0.04, 9.5, 42, 999.4, 1000, 1_250_000, 40e9, 2e12)
    assert [number(value) for value in values] == [
        "0",
        "0.0",
        "9.5",
        "42",
        "999",
        "1.0k",
        "1.2M",
        "40G",
        "2.0T",
    ]
