"""Events over HTTP: what is kept, server-sent events of what comes, and followers that harm nobody."""

import contextlib
import json
import socket
from collections.abc import Iterator
from dataclasses import dataclass

import httpx
import pytest

from tests.support.api.served_api import DEADLINE, Served, http_client
from vswitchctl.diagnostics.telemetry.journal import MAX_EVENTS
from vswitchctl.model.views.events import EventKind, NewEvent


def plugged(topology: str = "pair", port: str = "p1") -> NewEvent:
    return NewEvent(
        EventKind.PORT_PLUGGED, f"port {port} was plugged into br-a", topology, "links/a--b", {"port": port}
    )


DRIFT = NewEvent(EventKind.DRIFT_FOUND, "it drifted", "pair", "nodes/web1")


@dataclass(frozen=True)
class Message:
    id: str
    event: str
    data: dict[str, object]


@contextlib.contextmanager
def following(api: Served, query: str = "", **headers: str) -> Iterator[Iterator[Message]]:
    with (
        http_client(api.socket) as http,
        http.stream("GET", f"/events{query}", headers=headers) as answer,
    ):
        assert answer.status_code == 200
        assert answer.headers["content-type"].startswith("text/event-stream")
        yield messages(answer)


def messages(answer: httpx.Response) -> Iterator[Message]:
    """As a browser's EventSource reads them: fields up to an empty line; comments are left out."""
    fields: dict[str, str] = {}
    for line in answer.iter_lines():
        if line:
            name, _, value = line.partition(": ")
            if name:
                fields[name] = value
        elif fields:
            yield Message(fields["id"], fields["event"], json.loads(fields["data"]))
            fields = {}


def test_what_is_kept_comes_first_and_then_what_happens(api: Served) -> None:
    api.service.journal.record(plugged(port="before"))
    with following(api) as found:
        first = next(found)
        assert (first.event, first.data["fields"]) == ("port.plugged", {"port": "before"})
        api.service.journal.record(plugged(port="after"), DRIFT)
        later = [next(found), next(found)]
    assert [message.event for message in later] == ["port.plugged", "drift.found"]
    assert [message.data["number"] for message in later] == [2, 3]
    assert later[1].data["entity"] == "nodes/web1"


def test_a_lost_stream_goes_on_after_the_last_event_seen(api: Served) -> None:
    api.service.journal.record(*[plugged()] * 3)
    with following(api) as found:
        next(found)
        second = next(found)
    with following(api, **{"Last-Event-ID": second.id}) as found:
        assert next(found).data["number"] == 3
    with following(api, "?after=1", **{"Last-Event-ID": second.id}) as found:
        assert next(found).data["number"] == 2
    for other in ("0000-2", "nonsense", f"{second.id}x"):
        with following(api, **{"Last-Event-ID": other}) as found:
            assert next(found).data["number"] == 1, "the id is of a daemon before this one"


def test_filters_hold_for_what_is_kept_and_for_what_comes(api: Served) -> None:
    api.service.journal.record(plugged(), DRIFT, plugged("other"))
    with following(api, "?kind=drift,session.lost&topology=pair") as found:
        assert next(found).data["number"] == 2
        api.service.journal.record(plugged(), DRIFT)
        assert next(found).data["number"] == 5
    assert [event["number"] for event in api.http.get("/events?format=json&entity=links/a--b").json()] == [
        1,
        3,
        4,
    ]


def test_what_is_kept_without_following(api: Served) -> None:
    assert api.http.get("/events?format=json").json() == []
    api.service.journal.record(*[plugged()] * 300, DRIFT)
    found = api.http.get("/events?format=json").json()
    assert [event["number"] for event in found] == list(range(1, 302))
    answer = api.http.get("/events?format=ndjson&after=299")
    assert answer.headers["content-type"].startswith("application/x-ndjson")
    assert [json.loads(line)["kind"] for line in answer.text.splitlines()] == ["port.plugged", "drift.found"]


def test_an_unknown_kind_is_refused_with_the_nearest(api: Served) -> None:
    answer = api.http.get("/events?kind=drift.fuond")
    assert answer.status_code == 400
    assert "unknown event kind 'drift.fuond'" in answer.json()["detail"]
    assert "drift.found" in answer.json()["remedy"]


def test_two_hundred_followers_leave_the_api_answering_and_all_hear(api: Served) -> None:
    transport = httpx.HTTPTransport(uds=str(api.socket), limits=httpx.Limits(max_connections=None))
    with httpx.Client(transport=transport, timeout=DEADLINE) as http, contextlib.ExitStack() as stack:
        answers = [stack.enter_context(http.stream("GET", "http://x/api/v1/events")) for _ in range(200)]
        all_of_them = [messages(answer) for answer in answers]
        api.service.journal.record(plugged())
        assert [next(found).data["number"] for found in all_of_them] == [1] * 200
        for _ in range(10):
            assert api.http.get("/topologies").json() == []
        text = api.http.get("http://test/metrics").text
        assert "vswitchctl_api_requests_total" in text
        assert api.service.journal.followers == 200
        api.service.journal.record(plugged())
        assert [next(found).data["number"] for found in all_of_them] == [2] * 200


def test_a_follower_that_does_not_read_is_told_what_it_lost(api: Served) -> None:
    """It holds the buffers of its socket and a batch, whatever happens meanwhile."""
    journal = api.service.journal
    with socket.socket(socket.AF_UNIX) as slow:
        slow.settimeout(DEADLINE)
        slow.connect(str(api.socket))
        slow.sendall(b"GET /api/v1/events HTTP/1.1\r\nHost: x\r\n\r\n")
        assert slow.recv(15) == b"HTTP/1.1 200 OK"
        for _ in range(6):
            journal.record(*[plugged()] * (MAX_EVENTS // 2))
            # What the daemon answers between shows that it goes on, and lets it send what it can.
            assert api.http.get("/topologies").json() == []
        text = b""
        end = f'"number":{journal.last},'.encode()
        while end not in text:
            text = text[-4096:] + slow.recv(1 << 20)
            if b'"lost":' in text and not journal.lost:
                pytest.fail("it was told of a loss that nobody counts")
    assert 0 < journal.lost < journal.last


def test_the_latest_are_a_list_that_goes_back_as_far_as_asked(api: Served) -> None:
    api.service.journal.record(DRIFT, plugged(port="p1"), plugged(port="p2"))

    def latest(query: str) -> list[int]:
        return [one["number"] for one in api.http.get(f"/events:latest{query}").json()]

    last = api.service.journal.last
    assert latest("?latest=2") == [last - 1, last]
    assert latest("?kind=drift") == [last - 2]
    assert latest("?seconds=60")[-3:] == [last - 2, last - 1, last]
    assert api.http.get("/events:latest?kind=nonsense").status_code == 400
