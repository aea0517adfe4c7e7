"""Every problem document by name: the request that brings it, its status, and what its text names.

The table is held to the code: a problem that the API can make and that has no line here fails the test.
"""

import ast
import functools
import os
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from http import HTTPStatus
from pathlib import Path
from typing import Any, NoReturn

import httpx
import pytest

from tests.support.api.served_api import DEADLINE, document
from tests.support.api.served_tls import ServedTls, served_tls
from vswitchctl.api import problems
from vswitchctl.errors import ApplyError, InternalError, Unreachable, VswitchctlError
from vswitchctl.http_server.limits import MAX_BODY_BYTES, ApiLimits
from vswitchctl.http_server.protocol import PeerCheckedProtocol
from vswitchctl.model.views.common import Problem
from vswitchctl.model.views.tokens import Role
from vswitchctl.model.views.warnings import WarningView

API = Path(problems.__file__).parent
LIMITS = ApiLimits(rate=0.001, burst=3, body=0.1)
"""A third call without a token is one too many, and a body has a tenth of a second."""


class World:
    """The API over a unix socket (`http`) and by TLS, with the topology 'pair' applied."""

    def __init__(self, api: ServedTls, http: httpx.Client, monkeypatch: pytest.MonkeyPatch) -> None:
        self.api = api
        self.http = http
        self.monkeypatch = monkeypatch

    def put(self, topology: dict[str, Any] | None = None, **headers: str) -> httpx.Response:
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        body = topology or document()
        return self.http.put("/topologies/pair", params={"wait": DEADLINE}, json=body, headers=named)

    def by_tcp(self, secret: str | None, path: str = "/hosts") -> httpx.Response:
        with self.api.client(secret) as http:
            return http.get(path)

    def failing(self, error: Exception) -> httpx.Response:
        """What GET /hosts answers where the service raises this."""

        def fail() -> NoReturn:
            raise error

        self.monkeypatch.setattr(self.api.service, "hosts", fail)
        return self.http.get("/hosts")

    def raw(self, text: str) -> httpx.Response:
        """What bytes over the unix socket are answered with, until the connection is closed."""
        with socket.socket(socket.AF_UNIX) as peer:
            peer.settimeout(DEADLINE)
            peer.connect(str(self.api.socket))
            if text:  # whoever is refused at once may be gone by now
                peer.sendall(text.encode())
            head, _, body = b"".join(iter(functools.partial(peer.recv, 65536), b"")).partition(b"\r\n\r\n")
        lines = head.decode().split("\r\n")
        headers = dict(line.split(": ", 1) for line in lines[1:])
        return httpx.Response(int(lines[0].split()[1]), headers=headers, content=body)


def _strange_topology(world: World) -> httpx.Response:
    body = document()
    body["topology"]["nodes"]["web1"]["interfaces"]["eth0"]["network"] = "lam"
    return world.put(body)


def _strange_shape(world: World) -> httpx.Response:
    body = document()
    body["topology"]["nodes"]["web1"]["colour"] = "red"
    return world.put(body)


def _failed_apply(world: World) -> httpx.Response:
    world.api.service.failing["nodes/web3"] = "EBUSY"
    body = document()
    body["topology"]["nodes"]["web3"] = {"kind": "namespace", "tenant": "red"}
    return world.put(body)


def _unaccepted_harm(world: World) -> httpx.Response:
    harm = WarningView(code="lan-cut-off", message="the PC loses NAT", consent="lan-cut-off:1f")
    world.monkeypatch.setattr(
        world.api.service, "apply", lambda *_, guard, **__: guard.consent.require([harm])
    )
    return world.put()


def _taken_token(world: World) -> httpx.Response:
    wanted = {"name": "ci", "role": "viewer"}
    assert world.http.post("/tokens", json=wanted).status_code == 201
    return world.http.post("/tokens", json=wanted)


def _other_request(world: World) -> httpx.Response:
    assert world.put(Idempotency_Key="once").status_code == 200
    return world.http.delete("/topologies/pair", headers={"Idempotency-Key": "once"})


def _forgotten_operation(world: World) -> httpx.Response:
    assert world.put(Idempotency_Key="once").status_code == 200
    world.api.service._operations.clear()
    return world.put(Idempotency_Key="once")


def _too_many(world: World) -> httpx.Response:
    return [world.by_tcp("vsc_000000000000_wrong") for _ in range(LIMITS.burst + 1)][-1]


def _foreign_user(world: World) -> httpx.Response:
    world.monkeypatch.setattr(PeerCheckedProtocol, "allowed", frozenset({os.geteuid() + 1}))
    return world.raw("")  # it is refused before it has asked


def _slow_body(world: World) -> httpx.Response:
    return world.raw("PUT /api/v1/topologies/pair HTTP/1.1\r\nhost: a\r\ncontent-length: 9\r\n\r\n{")


Bring = Callable[[World], httpx.Response]

CASES: dict[str, tuple[Bring, tuple[str, ...]]] = {
    # type, without its prefix, and status -> what brings it, and words of its detail, findings or remedy
    "invalid-topology 422": (
        _strange_topology,
        ("1 error", "nodes.web1.interfaces.eth0.network", "'lam'", "did you mean 'lan'?"),
    ),
    "invalid-request 422": (
        _strange_shape,
        ("web1.namespace.colour", "has no field 'colour'", "the valid fields are"),
    ),
    "not-found 404": (
        lambda world: world.http.get("/topologies/pair/networks/lam"),
        ("topology 'pair'", "network named 'lam'", "did you mean 'lan'?"),
    ),
    "precondition-failed 412": (
        lambda world: world.put(If_Match='"one"'),
        ("topology 'pair'", "is at generation 1", '"one"', "fetch the current version of the topology"),
    ),
    "conflict 409": (_taken_token, ("token 'ci'", "revoke")),
    "consent-required 409": (
        _unaccepted_harm,
        ("the PC loses NAT", "lan-cut-off:1f", "add --accept lan-cut-off"),
    ),
    "forbidden 403": (
        lambda world: world.by_tcp(world.api.secret(Role.VIEWER), "/tokens"),
        ("GET /api/v1/tokens", "needs the role admin", "vswitchctl token create --role admin"),
    ),
    "user-error 400": (
        lambda world: world.http.get("/flows", params={"fields": "colour"}),
        ("do not have a field named 'colour'", "table"),
    ),
    "not-ready 503": (
        lambda world: world.failing(Unreachable("hv1: ovsdb-server does not answer", "start it")),
        ("hv1: ovsdb-server", "start it"),
    ),
    "internal-error 500": (
        lambda world: world.failing(InternalError("table 12 of br-a takes no such flow", "report it")),
        ("br-a", "report it"),
    ),
    "operation-failed 502": (
        _failed_apply,
        ("apply operation on topology 'pair'", "nodes/web3: EBUSY", "GET /api/v1/topologies/pair"),
    ),
    "unauthenticated 401": (
        lambda world: world.by_tcp(None),
        ("the request has no API token", "vswitchctl token create", "--token-file"),
    ),
    "too-many-requests 429": (_too_many, ("requests per second", "try again in")),
    "idempotency-key 400": (
        lambda world: world.put(Idempotency_Key="k" * 256),
        ("1 to 255 characters", "key"),
    ),
    "idempotency-key 422": (_other_request, ("'once'", "a different request", "a new idempotency key")),
    "idempotency-key 409": (_forgotten_operation, ("op-2", "Idempotency-Key", "forgets")),
    # RFC 9457 section 4.2.1: what HTTP itself says has no type of its own
    "about:blank 404": (lambda world: world.http.get("/hots"), ("/api/v1/hots", "/openapi.json")),
    "about:blank 405": (lambda world: world.http.post("/hosts"), ("POST", "/api/v1/hosts", "GET")),
    "about:blank 413": (
        lambda world: world.http.put("/topologies/pair", content=b" " * (MAX_BODY_BYTES + 1)),
        (f"longer than {MAX_BODY_BYTES} bytes", "send each topology separately"),
    ),
    "about:blank 408": (_slow_body, ("did not arrive in time", "send the whole body before the timeout")),
    "about:blank 403": (_foreign_user, (f"user ID {os.geteuid()}", "sudo")),
}

OF_STARLETTE = {"about:blank 404", "about:blank 405"}
"""What the router raises; no code of ours does."""


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    with ExitStack() as stack:
        api = stack.enter_context(served_tls(LIMITS))
        found = World(api, stack.enter_context(api.root()), monkeypatch)
        assert found.put().status_code == 200
        yield found


@pytest.mark.parametrize("case", CASES)
def test_each_problem_by_name(world: World, case: str) -> None:
    bring, words = CASES[case]
    kind, _, status = case.partition(" ")
    answer = bring(world)
    found = Problem.model_validate_json(answer.content)
    assert (found.type.removeprefix(problems.URN), answer.status_code) == (kind, int(status)), found
    assert answer.headers["content-type"] == "application/problem+json"
    assert found.status == answer.status_code and found.title
    said = f"{found.detail} {found.remedy} {list(found.findings)}"
    assert found.detail and (found.remedy or found.findings), found
    for word in words:
        assert word in said, f"{word}: {said}"
    assert (answer.status_code in (429, 503)) <= ("retry-after" in answer.headers)


def test_the_table_has_every_problem_that_the_code_makes() -> None:
    assert set(CASES) == {*in_code(), *OF_STARLETTE}


def test_every_class_of_error_is_one_of_them() -> None:
    def below(cls: type[VswitchctlError]) -> Iterator[type[VswitchctlError]]:
        yield cls
        for sub in cls.__subclasses__():
            yield from below(sub)

    for cls in below(VswitchctlError):
        error = cls(("finding",)) if cls.__name__ == ("InvalidTopology") else cls("what", "do")  # type: ignore[arg-type]
        found = problems.problem_of(error)
        assert f"{found.type.removeprefix(problems.URN)} {found.status}" in CASES
    assert problems.problem_of(ApplyError("what", "do")).status == 503


def in_code() -> Iterator[str]:
    """Type and status of every problem that a file of the API names."""
    yield from (f"{kind} {status.value}" for _, status, kind in problems._KINDS)
    for file in sorted([*API.rglob("*.py"), *API.with_name("http_server").rglob("*.py")]):
        for call in (node for node in ast.walk(ast.parse(file.read_text())) if isinstance(node, ast.Call)):
            name = getattr(call.func, "attr", getattr(call.func, "id", ""))
            given = [*call.args, *(keyword.value for keyword in call.keywords)]
            statuses = [HTTPStatus[one.attr] for one in given if _is_status(one)]
            kinds = [one.right.value for one in given if _is_kind(one)]  # type: ignore[attr-defined]
            if name == "_refusal" and file.stem == "idempotency":
                kinds = ["idempotency-key"]
            elif name in ("HTTPException", "_refuse"):
                kinds = ["about:blank"]
            yield from (f"{kind} {status.value}" for kind in kinds for status in statuses)


def _is_status(node: ast.expr) -> bool:
    return (
        isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id == "HTTPStatus"
    )


def _is_kind(node: ast.expr) -> bool:
    plus = isinstance(node, ast.BinOp) and isinstance(node.left, ast.Name) and node.left.id == "URN"
    return plus and isinstance(node.right, ast.Constant)  # type: ignore[attr-defined]
