"""Who may call what: a table of every call of the API. One without a line here fails.

A new endpoint is one line: what to ask, the least role that may, and what a tenant's viewer hears (403 unless
the endpoint says `@access(tenants=True)`). Nobody, and who has an expired or revoked token, hears 401.
Another host, by its certificate, is a viewer.
"""

import dataclasses
from collections.abc import Iterator
from dataclasses import dataclass

import httpx
import pytest
from fastapi import FastAPI

from tests.support.api.roles import TABLE, A, Ask, O, V
from tests.support.api.served_api import new_app
from tests.support.api.served_tls import ServedTls, served_tls
from tests.support.api.shared_host import SHARED, VMS, fill
from vswitchctl.api.dependencies import PREFIX
from vswitchctl.api.middleware.access_control import calls_of
from vswitchctl.http_server.limits import ApiLimits
from vswitchctl.model.views.tokens import Role

ROOT = ("/openapi.json", "/metrics", "/stats/")
"""What is not below the API's prefix."""


@dataclass(frozen=True)
class Callers:
    api: ServedTls
    secrets: dict[str, str | None]

    def clients(self) -> Iterator[tuple[str, httpx.Client]]:
        for caller, secret in self.secrets.items():
            yield caller, self.api.client(secret)
        yield "host", self.api.host()


@pytest.fixture(scope="module")
def callers() -> Iterator[Callers]:
    with served_tls(ApiLimits(burst=10_000)) as api:
        fill(api.service, SHARED | {"nodes": SHARED["nodes"] | VMS})
        secrets: dict[str, str | None] = {"nobody": None}
        secrets |= {role.value: api.secret(role) for role in Role}
        secrets["tenant"] = api.secret(tenant="red")
        secrets["expired"] = api.secret(A, lifetime=60)
        secrets["revoked"] = api.secret(A)
        api.tokens.revoke(str(secrets["revoked"]).split("_")[1])
        expired = api.store.tokens()[str(secrets["expired"]).split("_")[1]]
        api.store.remove_token(expired.id)
        api.store.add_token(dataclasses.replace(expired, expires=1))
        yield Callers(api, secrets)


def every_call(app: FastAPI) -> dict[str, tuple[Role, bool]]:
    return {
        f"{call.method} {call.path.removeprefix(PREFIX)}": (call.role, call.access.tenants)
        for call in calls_of(app)
    }


def expected(ask: Ask, caller: str) -> int:
    if caller in ("nobody", "expired", "revoked"):
        return 401
    if caller == "tenant":
        return ask.tenant
    if caller == "host":
        caller = V.value
    return ask.answer if Role(caller).includes(ask.least) else 403


def test_every_call_has_a_line_and_every_line_a_call() -> None:
    assert set(every_call(new_app())) == set(TABLE), "add a line to TABLE for each new endpoint"


def test_what_the_calls_declare_is_what_the_table_says() -> None:
    said = {call: (ask.least, ask.tenant != 403) for call, ask in TABLE.items()}
    assert every_call(new_app()) == said


def test_an_endpoint_without_a_line_would_be_noticed_and_is_closed_to_tenants() -> None:
    app = new_app()
    app.get(f"{PREFIX}/new")(lambda: "")
    app.patch(f"{PREFIX}/new")(lambda: "")
    more = {call: needs for call, needs in every_call(app).items() if call not in TABLE}
    assert more == {"GET /new": (V, False), "PATCH /new": (O, False)}


@pytest.mark.ci  # It is too slow for the quick tier.
@pytest.mark.parametrize("call", [*TABLE, "HEAD /openapi.json"])
def test_each_caller_hears_what_the_table_says(callers: Callers, call: str) -> None:
    ask = TABLE[call.replace("HEAD ", "GET ")]
    method = call.split(maxsplit=1)[0]
    heard = {}
    for caller, client in callers.clients():
        with client as http:
            url = http.base_url.copy_with(path=ask.path) if ask.path.startswith(ROOT) else ask.path
            answer = http.request(method, url, json=ask.body)
            heard[caller] = answer.status_code
            if answer.status_code == 403 and caller != "tenant":
                assert f"needs the role {ask.least.value}" in answer.json()["detail"]
    assert heard == {caller: expected(ask, caller) for caller in (*callers.secrets, "host")}


@pytest.mark.parametrize(
    "call", [call for call, ask in TABLE.items() if ask.tenant == 200 and "openapi" not in call]
)
def test_a_tenant_never_hears_of_another(callers: Callers, call: str) -> None:
    ask = TABLE[call]
    with callers.api.client(callers.secrets["tenant"]) as http:
        url = http.base_url.copy_with(path=ask.path) if ask.path.startswith(ROOT) else ask.path
        text = http.request(call.split(maxsplit=1)[0], url, json=ask.body).text
    assert "red" in text
    assert "blue" not in text


def test_a_host_hears_for_a_tenant_what_the_tenant_does(callers: Callers) -> None:
    with callers.api.host(tenant="red") as host, callers.api.client(callers.secrets["tenant"]) as red:
        for path in ("/ports", "/links", "/topologies/shared"):
            assert host.get(path).json() == red.get(path).json()
        assert host.get("/hosts").status_code == 403


def test_openapi_says_the_role_the_scheme_and_the_refusals() -> None:
    schema = new_app().openapi()
    assert schema["components"]["securitySchemes"]["bearer"]["scheme"] == "bearer"
    for call, ask in TABLE.items():
        method, path = call.split()
        operation = schema["paths"].get(PREFIX + path, {}).get(method.lower())
        if operation is not None:
            assert operation["security"] == [{"bearer": [ask.least.value]}]
            assert operation["x-tenants"] is (ask.tenant != 403)
            assert {"401", "403", "429"} <= operation["responses"].keys()


def test_who_is_nobody_learns_not_even_which_paths_there_are(callers: Callers) -> None:
    with callers.api.client() as http:
        assert {http.get(path).status_code for path in ("/hosts", "/nothing", "/tokens")} == {401}


def test_root_at_the_unix_socket_is_an_admin(callers: Callers) -> None:
    with callers.api.root() as http:
        assert http.get("/tokens").status_code == 200
