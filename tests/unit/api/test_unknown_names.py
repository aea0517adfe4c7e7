"""Every route refuses the parameters and fields that it does not know, unless another host sends them."""

import json
import re
from collections.abc import Iterator
from typing import Any

import httpx
import pytest

from tests.support.api.roles import NODE, SWITCH, TABLE, TRACE
from tests.support.api.served_api import document, new_app
from tests.support.api.served_tls import ServedTls, served_tls
from tests.support.api.shared_host import fill
from vswitchctl.api.dependencies import PREFIX
from vswitchctl.api.middleware.access_control import calls_of
from vswitchctl.api.roles import Call
from vswitchctl.api.route_inputs import PLAN_ROUTES
from vswitchctl.model.views.capture import CaptureRequest

CALLS = {f"{call.method} {call.path}": call for call in calls_of(new_app())}


@pytest.fixture(scope="module")
def api() -> Iterator[ServedTls]:
    with served_tls() as served:
        fill(served.service)
        yield served


@pytest.fixture(scope="module")
def root(api: ServedTls) -> Iterator[httpx.Client]:
    with api.root() as http:
        yield http


def refusal(answer: httpx.Response) -> dict[str, Any]:
    assert answer.status_code == 422, f"{answer.request.method} {answer.url}: {answer.text}"
    return answer.json()


def valid_request(root: httpx.Client, call: Call) -> tuple[httpx.URL, Any]:
    """Return a URL and a body that the route accepts."""
    ask = TABLE[f"{call.method} {call.path.removeprefix(PREFIX)}"]
    prefix = PREFIX if call.path.startswith(PREFIX) else ""
    return root.base_url.join(prefix + ask.path), ask.body


def test_every_route_refuses_an_unknown_parameter(root: httpx.Client) -> None:
    for call in CALLS.values():
        url, body = valid_request(root, call)
        answer = root.request(call.method, url.copy_add_param("nonsense", "1"), json=body)
        assert answer.status_code == 422, call
        assert [finding["path"] for finding in answer.json()["findings"]] == ["query.nonsense"]


def test_every_route_refuses_two_values_of_a_single_parameter(root: httpx.Client) -> None:
    for call in CALLS.values():
        url, body = valid_request(root, call)
        for name in call.inputs.parameters - call.inputs.repeatable:
            repeated = url.copy_set_param(name, "1").copy_add_param(name, "2")
            answer = root.request(call.method, repeated, json=body)
            assert answer.status_code == 422, (call, name)
            assert f"'{name}' takes one value" in answer.json()["detail"]
    assert root.get("/flows?limit=1&limit=1&has=tcp_dst&has=nw_dst").status_code == 200


@pytest.mark.parametrize("encoding", ["escaped", "utf-8", "utf-16"])
def test_a_lone_surrogate_in_a_body_is_refused(root: httpx.Client, encoding: str) -> None:
    for path, field in (("/topologies:read", "text"), ("/trace", "source")):
        text = json.dumps({field: "a\ud800"}, ensure_ascii=encoding == "escaped")
        content = text.encode(encoding.replace("escaped", "ascii"), "surrogatepass")
        answer = root.post(path, content=content, headers={"content-type": "application/json"})
        assert "U+D800" in refusal(answer)["detail"]
        assert [finding["path"] for finding in answer.json()["findings"]] == [f"body.{field}"]
    whole_pair = json.dumps({"text": "name: t\ndescription: \U0001f600"})
    answer = root.post("/topologies:read", content=whole_pair, headers={"content-type": "application/json"})
    assert answer.json()["findings"] == []


def test_every_route_refuses_an_unknown_field(root: httpx.Client) -> None:
    for call in CALLS.values():
        url, body = valid_request(root, call)
        body = [body[0] | {"nonsense": 1}] if isinstance(body, list) else (body or {}) | {"nonsense": 1}
        answer = root.request(call.method, url, json=body)
        if call.path.startswith("/stats") and call.method != "GET":
            # These routes refuse every write with 405, and a bad filter with 400 as Ryu does.
            is_filter = url.path == "/stats/flow/1" and call.method == "POST"
            assert answer.status_code == (400 if is_filter else 405), call
            assert not is_filter or "'nonsense'" in answer.json()["detail"]
            continue
        assert answer.status_code == 422, call
        assert answer.json()["detail"].endswith("has no field 'nonsense'"), call


@pytest.mark.ci  # Building the OpenAPI document is too slow for the quick tier.
def test_the_openapi_document_has_the_same_parameters_and_allows_no_other_fields(root: httpx.Client) -> None:
    described = root.get(root.base_url.join("/openapi.json")).json()
    for path, operations in described["paths"].items():
        for method, operation in operations.items():
            inputs = CALLS[f"{method.upper()} {path}"].inputs
            names = {one["name"] for one in operation.get("parameters", ()) if one["in"] == "query"}
            assert inputs.parameters == names | {"host"}, path
            assert (inputs.body is not None) == ("requestBody" in operation), path
            for name in re.findall(r"#/components/schemas/([\w-]+)", str(operation.get("requestBody"))):
                assert described["components"]["schemas"][name]["additionalProperties"] is False, name


@pytest.mark.parametrize(
    ("route", "body", "place", "remedy"),
    [
        ("GET /flows?brige=x", None, "query.brige", "did you mean 'bridge'?"),
        ("GET /flows?table_id", None, "query.table_id", "did you mean 'table'?"),
        ("GET /caller?x=1", None, "query.x", "the valid parameters are host"),
        ("DELETE /connections?port=80&adress=10.9.9.9", None, "query.adress", "did you mean 'address'?"),
        ("DELETE /connections?port=80", {"address": "10.9.9.9"}, "body.address", "as a query parameter"),
        ("POST /trace", TRACE | {"protocl": "tcp"}, "body.protocl", "did you mean 'protocol'?"),
        ("POST /trace", {"sorce": "red1"}, "body.sorce", "did you mean 'source'?"),
        ("POST /trace?host=hv2", TRACE | {"protocl": "tcp"}, "body.protocl", "did you mean 'protocol'?"),
        ("GET /flows?host=hv2&brige=x", None, "query.brige", "did you mean 'bridge'?"),
        (
            "POST /topologies/shared:edit",
            {"edits": [{"op": "remove", "path": ["acls"], "indx": 1}]},
            "body.edits.0.indx",
            "did you mean 'index'?",
        ),
        (
            "PUT /topologies/shared/acls/new",
            [{"direction": "in", "action": "allow", "port": 22}],
            "body.0.port",
            "did you mean 'ports'?",
        ),
        (
            "PUT /topologies/new",
            {"topology": {"name": "new", "nodes": {"a": {"kind": "vm", "domain": "a", "tenat": "red"}}}},
            "body.topology.nodes.a.vm.tenat",
            "did you mean 'tenant'?",
        ),
    ],
)
def test_a_refusal_names_the_place_and_the_nearest_name(
    root: httpx.Client, route: str, body: Any, place: str, remedy: str
) -> None:
    problem = refusal(root.request(*route.split(), json=body))
    assert remedy in problem["remedy"]
    assert place in [finding["path"] for finding in problem["findings"]]


@pytest.mark.parametrize(
    ("route", "body", "plan"),
    [
        ("DELETE /topologies/shared?dry_run=true&wait=1", None, "/topologies/{name}:plan-destroy"),
        ("DELETE /topologies/shared", {"dryRun": True}, "/topologies/{name}:plan-destroy"),
        ("PUT /topologies/pair", document() | {"dry_run": True}, "/topologies:plan"),
        ("PUT /topologies/shared/nodes/new", NODE | {"dry_run": True}, "/nodes/{name}:plan"),
        ("DELETE /topologies/shared/acls/red-acl?dry-run", None, "/topologies:plan"),
    ],
)
def test_a_dry_run_changes_nothing_and_points_to_the_plan(
    api: ServedTls, root: httpx.Client, route: str, body: Any, plan: str
) -> None:
    before = dict(api.service.all)
    assert refusal(root.request(*route.split(), json=body))["remedy"].endswith(plan)
    assert api.service.all == before


def test_the_plan_routes_exist() -> None:
    for write, plan in PLAN_ROUTES.items():
        assert {write, f"POST {PREFIX}{plan}"} <= CALLS.keys()


@pytest.mark.parametrize("content", [b"dry_run=true", b"[1]", b'{"\\ud800": 1}', b"[" * 100_000], ids=len)
def test_a_route_without_a_body_refuses_any_content(root: httpx.Client, content: bytes) -> None:
    assert refusal(root.request("DELETE", "/topologies/shared", content=content))["findings"]


@pytest.mark.parametrize("content", [b"{}", b"null", b"\n"])
def test_an_empty_body_is_accepted(root: httpx.Client, content: bytes) -> None:
    assert root.post("/topologies/shared:plan-destroy", content=content).status_code == 200


def test_the_names_are_checked_after_the_token_and_the_role(api: ServedTls) -> None:
    with api.client() as nobody, api.client(api.secret()) as viewer:
        assert nobody.get("/flows?brige=x").status_code == 401
        assert viewer.delete("/topologies/shared?dry_run=true").status_code == 403
        assert viewer.get("/flows?brige=x").status_code == 422


def test_another_host_may_send_the_names_of_another_release(api: ServedTls) -> None:
    commands = [command | {"later": 1} for command in SWITCH["commands"]]
    with api.host() as host:
        assert host.get("/ports?later=1").status_code == 200
        assert host.post("/topologies:plan", json=document() | {"later": 1}).status_code == 200
        assert host.post("/trace/switch", json={"commands": commands, "later": 1}).status_code == 200
    assert CaptureRequest.model_validate({"count": 1, "later": 1}).count == 1


@pytest.mark.parametrize(
    ("source", "route"),
    [
        ("/topologies/shared/history/1", "POST /topologies:validate"),
        ("/topologies/shared/history/1", "POST /topologies:plan"),
        ("/topologies/shared/history/1", "PUT /topologies/shared"),
        ("/topologies/shared/nodes/red1", "PUT /topologies/shared/nodes/red1"),
        ("/topologies/shared/acls/red-acl", "PUT /topologies/shared/acls/red-acl"),
        ("/topologies/shared/groups/red-clients", "PUT /topologies/shared/groups/red-clients"),
    ],
)
def test_a_client_may_send_back_what_it_has_read(root: httpx.Client, source: str, route: str) -> None:
    answer = root.request(*route.split(), json=root.get(source).json())
    assert answer.is_success, answer.text
