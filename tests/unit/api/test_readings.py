"""The pages of a list come from one reading, which only its caller gets, and whose memory is bounded."""

from collections.abc import Iterator
from types import SimpleNamespace

import httpx
import pytest

from tests.support.api.served_tls import ServedTls, served_tls
from tests.support.api.shared_host import fill
from tests.support.waiting import until
from vswitchctl.api import readings
from vswitchctl.api.readings import MAX_ITEMS, MIN_ITEMS, Reading, Readings
from vswitchctl.model.views.flows import FlowView
from vswitchctl.model.views.health import HealthView

ENTITY = "networks/red-lan"


@pytest.fixture(scope="module")
def api() -> Iterator[ServedTls]:
    with served_tls() as served:
        fill(served.service)
        yield served


def follow(http: httpx.Client, reply: httpx.Response) -> httpx.Response:
    return http.get(reply.links["next"]["url"].removeprefix("/api/v1"))


def read_rest(http: httpx.Client, reply: httpx.Response) -> list[dict]:
    items = reply.json()
    while "next" in reply.links:
        reply = follow(http, reply)
        items += reply.json()
    return items


def parts(reason: str) -> tuple[HealthView, ...]:
    return tuple(
        HealthView(topology="shared", entity=ENTITY, kind="dhcp", name=name, health="down", reason=reason)
        for name in "abcde"
    )


@pytest.mark.parametrize("tenant", [{}, {"tenant": "shared/red"}])
def test_all_pages_of_flows_need_two_readings(api: ServedTls, tenant: dict[str, str]) -> None:
    flows = (FlowView(bridge="br-a", entity=f"shared/{ENTITY}", packets=n).at(bytes([n])) for n in range(50))
    api.service.flow_views = {"br-a": tuple(flows)}
    api.service.queries.clear()
    with api.client(api.secret(**tenant)) as http:
        found = read_rest(http, http.get("/flows?limit=3"))
    assert [flow["packets"] for flow in found] == list(range(50))
    assert len(api.service.queries) == 2


@pytest.mark.parametrize("tenant", [{}, {"tenant": "shared/red"}])
def test_later_pages_continue_the_reading_but_a_repeated_page_is_fresh(api, tenant) -> None:
    api.service.health_views = parts("old")
    with api.client(api.secret(**tenant)) as http:
        first = http.get("/health?limit=2")
        api.service.health_views = parts("new")
        assert [part["reason"] for part in read_rest(http, first)] == ["old"] * 5
        assert [part["reason"] for part in follow(http, first).json()] == ["new"] * 2


def test_the_cursor_of_an_admin_gives_a_tenant_only_its_own_items(api: ServedTls) -> None:
    blue = HealthView(topology="shared", entity="networks/blue-lan", kind="dhcp", name="z", health="ok")
    api.service.health_views = (*parts(""), blue)
    with api.client(api.secret()) as admin, api.client(api.secret(tenant="shared/red")) as red:
        first = admin.get("/health?limit=2")
        names = [part["name"] for part in read_rest(red, follow(red, first))]
        assert names and "z" not in names
        assert "z" in [part["name"] for part in read_rest(admin, first)]


def request_of(caller: str) -> SimpleNamespace:
    return SimpleNamespace(app="app", state=SimpleNamespace(caller=caller))


def test_a_caller_with_many_readings_displaces_only_its_own() -> None:
    kept = Readings()
    kept.keep(request_of("modest"), "page", Reading.of("list", 5000))
    for number in range(1000):
        kept.keep(request_of("greedy"), number, Reading.of("list", 1))
    assert kept.take(request_of("modest"), "page")
    held = [number for number in range(1000) if kept.take(request_of("greedy"), number)]
    assert held == list(range(1000 - (MAX_ITEMS - 5000) // MIN_ITEMS, 1000))


def test_an_abandoned_reading_is_freed_without_a_further_request(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readings, "MAX_AGE", 0.05)
    kept = Readings()
    kept.keep(request_of("a"), "page", Reading.of("list", 1))
    until(lambda: not kept._kept and not kept._has_timer, "the reading and its timer are gone")
