"""`events` and `acls --log` read the logs of all hosts."""

import json
import subprocess
from collections.abc import Iterator
from concurrent.futures import Future
from datetime import UTC, datetime, timedelta
from io import BytesIO
from pathlib import Path

import httpx
import pytest

from tests.support.api.command_line import COMMAND, CommandLine
from tests.support.api.memory_service import MemoryService
from tests.support.api.memory_tokens import MemoryTokens
from tests.support.api.served_api import DEADLINE, Served, running
from tests.support.paths import short_directory
from vswitchctl.api.app import create_app
from vswitchctl.api.fan_out import Alone
from vswitchctl.api.server import ApiServer
from vswitchctl.cli.common.durations import parse_since
from vswitchctl.client import Client
from vswitchctl.cluster.daemons.api_errors import Reply
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.acls import AclLogLine
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.model.views.health import HealthView
from vswitchctl.pki.tokens import TokenService


class TwoHosts(Alone):
    """The host hv1, which forwards requests to the API of hv2."""

    host = "hv1"

    def __init__(self, other: Served) -> None:
        self.own = MemoryService()
        self.other = other
        self.is_cut = False
        for name, service in (("hv1", self.own), ("hv2", other.service)):
            service.health_views = (HealthView(host=name, kind="host", name=name, health="ok"),)

    def open(self, host: str, question: PeerRequest) -> httpx.Response:
        if self.is_cut:
            raise Unreachable("host 'hv2' does not reply")
        query = [pair for pair in question.query if pair[0] != "host"]
        headers = {"accept": "application/x-ndjson", **question.headers}
        path = question.path.removeprefix("/api/v1")
        request = self.other.http.build_request("GET", path, params=query, headers=headers)
        return self.other.http.send(request, stream=True)

    def ask_all(self, question: PeerRequest, hosts: object = None) -> dict[str, Future[Reply]]:
        reply = Future[Reply]()
        try:
            reply.set_result(Reply(BytesIO(self.open("hv2", question).read()), None))
        except Unreachable as error:
            reply.set_exception(error)
        return {"hv2": reply}


@pytest.fixture
def site(api: Served) -> TwoHosts:
    return TwoHosts(api)


@pytest.fixture
def shell(site: TwoHosts, tmp_path: Path) -> Iterator[CommandLine]:
    app = create_app(site.own, TokenService(MemoryTokens()), peers=site)
    with short_directory() as directory, running(ApiServer(app, directory / "api.sock")):
        yield CommandLine(directory / "api.sock", tmp_path)


def record(service: MemoryService, message: str) -> None:
    service.journal.record(NewEvent(EventKind.PORT_UP, message))


def words(text: str) -> list[str]:
    return [" ".join(line.split()[1:]) for line in text.splitlines()]


def test_the_events_of_all_hosts_are_merged_by_time(shell: CommandLine, site: TwoHosts) -> None:
    record(site.own, "first")
    record(site.other.service, "second")
    between = datetime.now(UTC).isoformat()
    record(site.own, "third")
    expected = ["hv1 port.up first", "hv2 port.up second", "hv1 port.up third"]
    assert words(shell.run("events").out) == words(shell.run("events", "--since", "1h").out) == expected
    assert words(shell.run("events", "--since", between).out) == expected[2:]
    assert words(shell.run("events", "--host", "hv2").out) == ["port.up second"]
    assert [event["host"] for event in json.loads(shell.run("events", "--json").out)] == ["hv1", "hv2", "hv1"]


def test_kinds_from_a_later_release_are_shown(shell: CommandLine, site: TwoHosts, api: Served) -> None:
    later = site.other.service
    later.journal.record(NewEvent(EventKind("cable.bent"), "too far"))
    cable = HealthView(host="hv2", kind="cable", name="c1", health="down", reason="c1 is bent", cause="c1")
    later.health_views += (cable,)
    record(site.own, "known")

    assert words(shell.run("events").out) == ["hv2 cable.bent too far", "hv1 port.up known"]
    assert words(shell.run("events", "--kind", "port").out) == ["hv1 port.up known"]
    assert "down: c1 is bent" in shell.run("show", "health").out
    with Client(socket=shell.socket) as client:
        assert [fault.kind for fault in client._api.faults()] == ["cable"]
    with Client(socket=api.socket) as client:
        event = next(client.events())
        assert (event.kind, event.kind.subject) == ("cable.bent", "cable")


def test_a_silent_host_is_named(shell: CommandLine, site: TwoHosts) -> None:
    record(site.own, "first")
    site.is_cut = True
    result = shell.run("events")
    assert (result.code, words(result.out)) == (1, ["hv1 port.up first"])
    assert "no data from host hv2" in result.err


def test_the_acl_log_has_the_packets_of_another_host(shell: CommandLine, site: TwoHosts) -> None:
    site.other.service.log_lines = (
        AclLogLine(
            number=1,
            time=datetime.now(UTC),
            topology="shop",
            acl="db",
            rule=2,
            verdict="deny",
            direction="in",
            interface="db1:eth0",
            bridge="br0",
            packet="tcp",
        ),
    )
    assert words(shell.run("acls", "--log").out) == ["hv2 shop/db 2 deny in db1:eth0: tcp"]


def test_following_prints_each_event_once_and_waits_for_a_host(shell: CommandLine, site: TwoHosts) -> None:
    record(site.own, "stored")
    site.is_cut = True
    argv = [*COMMAND, "events", "--follow"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True, env=shell.environment()) as following:
        try:
            assert following.stdout is not None
            assert words(following.stdout.readline()) == ["hv1 port.up stored"]
            record(site.own, "new")
            assert words(following.stdout.readline()) == ["hv1 port.up new"]
            record(site.other.service, "back")
            site.is_cut = False
            assert words(following.stdout.readline()) == ["hv2 port.up back"]
        finally:
            following.terminate()
            following.wait(DEADLINE)


def test_since_takes_an_age_or_a_time() -> None:
    before = datetime.now(UTC)
    start = parse_since("90m")
    after = datetime.now(UTC)
    assert before <= start + timedelta(minutes=90) <= after
    assert parse_since("2026-01-31T14:00+02:00") == datetime(2026, 1, 31, 12, tzinfo=UTC)
    for text in ("yesterday", "10", "999999999w"):
        with pytest.raises(UserError, match="not a valid age or time"):
            parse_since(text)
