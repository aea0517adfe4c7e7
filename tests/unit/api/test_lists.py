"""What all lists have in common: order, pages, filters, lines, and that large ones are sent compressed."""

import gzip
import json
from collections.abc import Iterator
from typing import Any

import httpx
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.api.served_api import DEADLINE, Served, document, served_api, topology
from tests.support.api.shared_host import fill
from vswitchctl.api.pagination import Page, page_of
from vswitchctl.model.views.acls import AclRuleView
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.flows import FlowView
from vswitchctl.model.views.inventory import PortView


@pytest.fixture(scope="module")
def api() -> Iterator[Served]:
    with served_api() as served:
        for name in ("two", "one", "three"):
            body = {"topology": topology(name, (f"br-{name}", f"bs-{name}"))}
            assert (
                served.http.put(f"/topologies/{name}", json=body, params={"wait": DEADLINE}).status_code
                == 200
            )
        yield served


def pages(api: Served, address: str, **query: Any) -> list[list[dict[str, Any]]]:
    """Every page, by following the links."""
    answer = api.http.get(address, params=query)
    found = []
    while True:
        assert answer.status_code == 200, answer.text
        found.append(answer.json())
        if "next" not in answer.links:
            return found
        answer = api.http.get(f"http://test{answer.links['next']['url']}")


@pytest.mark.parametrize("limit", [1, 2, 5, 100])
@pytest.mark.parametrize("noun", ["topologies", "bridges", "ports", "links", "tenants", "networks"])
def test_pages_are_the_list(api: Served, noun: str, limit: int) -> None:
    whole = api.http.get(f"/{noun}").json()
    found = pages(api, f"/{noun}", limit=limit)
    assert [one for page in found for one in page] == whole
    assert [len(page) for page in found[:-1]] == [limit] * (len(found) - 1)
    assert whole and found[-1], "the last page is never empty"


def test_a_page_keeps_what_else_was_asked(api: Served) -> None:
    found = pages(api, "/links", topology="two", limit=2)
    assert [len(page) for page in found] == [2, 1]
    assert {one["topology"] for page in found for one in page} == {"two"}


def test_what_comes_and_goes_moves_no_page() -> None:
    names = ["topology", "name"]

    def view(name: str) -> PortView:
        return PortView(bridge="b", name=name, topology="t", entity=f"links/{name}", status=Status.IN_SYNC)

    first, cursor = page_of([view(n) for n in "bdfh"], names, Page(2, None))
    assert ([one.name for one in first], cursor is None) == (["b", "d"], False)  # type: ignore[attr-defined]
    later = [view(n) for n in "acefhi"]
    second, _ = page_of(later, names, Page(2, cursor))
    assert [one.name for one in second] == ["e", "f"]  # type: ignore[attr-defined]


@given(
    st.lists(st.tuples(st.sampled_from("ab"), st.integers(1, 3)), max_size=12),
    st.integers(1, 5),
)
def test_views_of_one_name_are_each_given_once(keys: list[tuple[str, int]], limit: int) -> None:
    views = [
        AclRuleView(
            topology="t", acl=acl, number=number, direction="in", action="deny", words="any", packets=place
        )
        for place, (acl, number) in enumerate(sorted(keys))
    ]
    found, cursor = page_of(views, ["topology", "acl", "number"], Page(limit, None))
    while cursor is not None:
        more, cursor = page_of(views, ["topology", "acl", "number"], Page(limit, cursor))
        assert more
        found += more
    assert sorted(one.packets for one in found) == list(range(len(keys)))  # type: ignore[attr-defined]


@pytest.mark.parametrize(
    "cursor", ["x", "", "W10", "e30", "WzEsMl0", "bnVsbA", "WyJhIiwiYiIsLTEsInQiXQ", "%F0%9F"]
)
def test_a_cursor_of_something_else_is_refused(api: Served, cursor: str) -> None:
    answer = api.http.get(f"/links?cursor={cursor}")
    assert (answer.status_code, answer.headers["content-type"]) == (400, "application/problem+json")
    assert "the cursor is not valid for this list" in answer.json()["detail"]


@pytest.mark.parametrize("query", ["limit=0", "limit=x", "limit=10001", "limit=99999999999999999999"])
def test_a_limit_is_a_small_number(api: Served, query: str) -> None:
    assert api.http.get(f"/ports?{query}").status_code == 422


def test_lists_are_chosen_by_topology_and_tenant(api: Served) -> None:
    assert {one["topology"] for one in api.http.get("/ports?topology=one").json()} == {"one"}
    assert len(api.http.get("/networks?tenant=red").json()) == 3
    assert api.http.get("/networks?tenant=blue").json() == []
    assert api.http.get("/acls?topology=one").json() == []
    answer = api.http.get("/ports?topology=four")
    assert (answer.status_code, answer.json()["detail"]) == (404, "topology 'four' does not exist")


@pytest.mark.parametrize(
    ("accept", "lines"),
    [
        ("application/x-ndjson", True),
        ("application/x-ndjson, application/json;q=0.5", True),
        ("application/x-ndjson;q=0.5, application/json", False),
        ("application/x-ndjson;q=0", False),
        ("application/x-ndjson, */*;q=0.1", True),
        ("*/*", False),
        ("application/x-ndjson;q=²", False),
    ],
)
def test_lines_for_who_wants_them(api: Served, accept: str, lines: bool) -> None:
    whole = api.http.get("/ports").json()
    asked = {"Accept": accept.encode(), "Accept-Encoding": b"identity"}
    answer = api.http.get("/ports", headers=asked)
    assert answer.headers["content-type"] == ("application/x-ndjson" if lines else "application/json")
    assert "Accept" in [word.strip() for word in answer.headers["vary"].split(",")]
    assert ([json.loads(line) for line in answer.text.splitlines()] if lines else answer.json()) == whole
    page = api.http.get("/ports?limit=2", headers={"Accept": "application/x-ndjson"})
    assert len(page.text.splitlines()) == 2 and "next" in page.links


def test_pages_of_flows(api: Served) -> None:
    views = tuple(FlowView(bridge="br-two", priority=9 - n // 2).at(bytes([n])) for n in range(7))
    api.service.flow_views["br-two"] = views
    found = pages(api, "/flows", bridge="br-two", limit=2, fields="priority")
    assert [[one["priority"] for one in page] for page in found] == [[9, 9], [8, 8], [7, 7], [6]]
    first = api.http.get("/flows?bridge=br-two&limit=2")
    address = f"http://test{first.links['next']['url']}"
    assert api.http.get(f"{address}&sort=bytes").status_code == 400
    for cursor in ("x", "WyJhIiwxLDEsInh4Il0", "W10"):
        assert api.http.get(f"/flows?cursor={cursor}").status_code == 400
    assert "next" not in api.http.get("/flows?bridge=br-two&limit=7").links


def test_flows_take_the_same_header(api: Served) -> None:
    api.service.flow_views["br-one"] = (FlowView(bridge="br-one", table="l2"),)
    answer = api.http.get("/flows?bridge=br-one", headers={"Accept": "application/x-ndjson"})
    assert answer.headers["content-type"] == "application/x-ndjson"
    assert [json.loads(line)["table"] for line in answer.text.splitlines()] == ["l2"]


def raw(api: Served, address: str, **headers: str) -> tuple[httpx.Response, bytes]:
    with api.http.stream("GET", address, headers={"Accept-Encoding": "gzip", **headers}) as answer:
        return answer, b"".join(answer.iter_raw())


def test_large_answers_are_compressed_and_small_ones_not(api: Served) -> None:
    answer, content = raw(api, "/topologies/one")
    assert answer.headers["content-encoding"] == "gzip"
    assert "Accept-Encoding" in answer.headers["vary"]
    assert json.loads(gzip.decompress(content))["view"]["name"] == "one"
    answer, content = raw(api, "/ports")
    assert {word.strip() for word in answer.headers["vary"].split(",")} == {"Accept", "Accept-Encoding"}
    assert json.loads(gzip.decompress(content)) == api.http.get("/ports").json()
    small, _ = raw(api, "/topologies/one/networks/lan")
    assert "content-encoding" not in small.headers
    plain, _ = raw(api, "/topologies/one", **{"Accept-Encoding": "identity"})
    assert "content-encoding" not in plain.headers


def test_a_long_list_is_streamed(api: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    view = PortView(bridge="b", name="", topology="one", entity="links/l", status=Status.IN_SYNC)
    many = tuple(view.model_copy(update={"name": f"p{n:04}"}) for n in range(2000))
    monkeypatch.setattr(api.service, "ports", lambda: many)
    assert [one["name"] for one in api.http.get("/ports").json()] == [one.name for one in many]
    for asked in ("identity", "gzip"):
        answer, content = raw(api, "/ports", **{"Accept-Encoding": asked, "Accept": "application/x-ndjson"})
        assert "content-length" not in answer.headers
        text = content if asked == "identity" else gzip.decompress(content)
        assert len(text.splitlines()) == 2000


def test_streams_of_events_are_never_compressed(api: Served) -> None:
    api.service.gate.clear()
    try:
        operation = api.http.put("/topologies/pair", json=document()).json()
        address = f"/operations/{operation['id']}/events?wait=0.1"
        answer, content = raw(api, address)
        assert answer.headers.get("content-encoding", "identity") == "identity"
        assert json.loads(content.splitlines()[0])["id"] == operation["id"]
    finally:
        api.service.gate.set()


def test_a_tenant_is_named_alone_or_with_its_topology(api: Served) -> None:
    fill(api.service)
    for path in ("/connections", "/networks"):
        alone, whole = (api.http.get(path, params={"tenant": name}).json() for name in ("red", "shared/red"))
        assert whole == [view for view in alone if view["topology"] == "shared"] != []
    assert api.http.get("/networks", params={"tenant": "blue-only/red"}).json() == []
