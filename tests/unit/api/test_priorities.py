"""Which requests wait for urgent work, and which cause it."""

import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from tests.support.api.served_api import document
from tests.support.api.served_tls import tls_api
from tests.support.waiting import PATIENCE
from vswitchctl.api.app import ROUTES
from vswitchctl.api.dependencies import PREFIX
from vswitchctl.api.middleware import priorities
from vswitchctl.api.roles import Calls
from vswitchctl.cluster.daemons.peers import _request_headers
from vswitchctl.errors import NotFound
from vswitchctl.features.conntrack.transfer import TRANSFER_PATH
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.api_requests import ORIGIN_HEADER
from vswitchctl.model.views.tokens import Role
from vswitchctl.runtime import priority
from vswitchctl.runtime.priority import UrgentWork, give_way, must_give_way, reading, urgent

api = tls_api


@pytest.fixture(autouse=True)
def stopped(monkeypatch) -> threading.Event:
    """Make readers wait exactly as long as urgent work runs, and return the sign that one has stopped."""
    stopped = threading.Event()

    def must_stop() -> bool:
        if must := must_give_way():
            stopped.set()
        return must

    monkeypatch.setattr(priority, "monotonic", lambda: 0.0)
    monkeypatch.setattr(priority, "SMALL_READ_SECONDS", 0.0)
    monkeypatch.setattr(priority, "LINGER_SECONDS", 0.0)
    monkeypatch.setattr(priority, "URGENT_WORK", UrgentWork())
    monkeypatch.setattr(priority, "must_give_way", must_stop)
    monkeypatch.setattr(priorities, "must_give_way", must_stop)
    return stopped


def is_urgent() -> bool:
    return priority.URGENT_WORK.seconds_to_wait(0.0) > 0


def test_a_list_waits_for_urgent_work_but_a_write_and_its_operation_do_not(api, stopped):
    with api.root() as reader, api.root() as writer, ThreadPoolExecutor(1) as thread:
        with urgent():
            listed = thread.submit(reader.get, "/topologies")
            assert stopped.wait(PATIENCE)
            operation = writer.put("/topologies/pair", json=document()).json()
            assert writer.get(f"/operations/{operation['id']}/events").status_code == 200
            assert not listed.done()
        assert listed.result().status_code == 200


def test_a_reader_stops_in_its_worker_thread(api, stopped):
    steps = []

    def compute(*_: object) -> None:
        give_way()
        steps.append("reader")
        raise NotFound("there is no such topology")

    api.service.history_service = SimpleNamespace(impact=compute)
    with api.client(api.secret()) as http, ThreadPoolExecutor(1) as thread:
        with urgent():
            reply = thread.submit(http.get, "/topologies/t/history/1/impact")
            assert stopped.wait(PATIENCE)
            steps.append("urgent")
        assert reply.result().status_code == 404
    assert steps == ["urgent", "reader"]


def test_another_host_waits_only_if_it_asks_for_a_reader(api, stopped):
    for_itself = _request_headers(PeerRequest("/hosts"))
    with reading():
        for_reader = _request_headers(PeerRequest("/hosts"))
    with api.host() as http, ThreadPoolExecutor(1) as thread:
        with urgent():
            assert http.get("/hosts", headers=for_itself).status_code == 200
            assert not stopped.is_set()
            reply = thread.submit(http.get, "/hosts", headers=for_reader)
            assert stopped.wait(PATIENCE)
        assert reply.result().status_code == 200


def test_a_migration_route_is_urgent_only_for_a_daemon_that_asks_for_itself(api):
    seen = []

    def leaving(*_: object) -> None:
        seen.append(is_urgent())
        raise NotFound("there is no such interface")

    api.service.outgoing = SimpleNamespace(leaving=leaving)
    url = f"{TRANSFER_PATH.removeprefix(PREFIX)}?topology=t&interface=a:b"
    with api.host() as host, api.client(api.secret(Role.VIEWER)) as viewer:
        host.get(url)
        host.get(url, headers={ORIGIN_HEADER: "viewer"})
        viewer.get(url)
    assert seen == [True, False, False]


def test_only_the_routes_that_report_on_urgent_work_are_exempt():
    calls = Calls(ROUTES, frozenset())
    exempt = {call.path for call in calls if call.role is Role.VIEWER and not call.gives_way}
    paths = ("status", "events", "operations/{operation_id}", "operations/{operation_id}/events")
    assert exempt == {f"/api/v1/{path}" for path in paths}
