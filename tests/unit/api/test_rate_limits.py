"""How often one token, or one peer without, may call."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import httpx
import pytest

from tests.support.api.served_api import document
from tests.support.api.served_tls import served_tls
from vswitchctl.api.middleware.turns import WAITING_TURN, Turns
from vswitchctl.errors import Conflict, NotFound
from vswitchctl.http_server.limits import MAX_VIEWER_BODY_BYTES, ApiLimits, Buckets, Slots, limits_of, site_of
from vswitchctl.model.views.api_requests import ORIGIN_HEADER
from vswitchctl.model.views.tokens import NewToken, Role
from vswitchctl.settings import Settings

FEW = ApiLimits(rate=0.001, burst=3)


def refused(answer: httpx.Response) -> None:
    assert answer.status_code == 429
    assert answer.headers["content-type"] == "application/problem+json"
    assert int(answer.headers["retry-after"]) > 0
    assert answer.headers["ratelimit-policy"] == '"calls";q=3;w=3000'
    assert answer.headers["ratelimit"] == f'"calls";r=0;t={answer.headers["retry-after"]}'
    assert answer.json()["remedy"] == f"try again in {answer.headers['retry-after']} s"


def test_a_token_that_calls_too_often_is_429_and_no_other() -> None:
    with served_tls(FEW) as api:
        with api.client(api.secret()) as http:
            assert [http.get("/hosts").status_code for _ in range(3)] == [200] * 3
            refused(http.get("/hosts"))
        with api.client(api.secret()) as http:
            assert http.get("/hosts").status_code == 200
        with api.root() as root:
            assert {root.get("/hosts").status_code for _ in range(10)} == {200}


def test_who_tries_tokens_is_429_and_who_has_one_is_not() -> None:
    with served_tls(FEW) as api:
        with api.client("vsc_000000000000_wrong") as http:
            assert [http.get("/hosts").status_code for _ in range(3)] == [401] * 3
            refused(http.get("/hosts"))
        with api.client(api.secret()) as http:
            assert http.get("/hosts").status_code == 200, "the same address"


def test_a_token_has_so_many_calls_under_way_at_once() -> None:
    with served_tls(ApiLimits(concurrent=1)) as api, api.client(api.secret(Role.OPERATOR)) as http:
        api.service.gate.clear()
        operation = http.put("/topologies/pair", json=document()).json()
        with http.stream("GET", f"/operations/{operation['id']}/events") as answer:
            lines = answer.iter_lines()
            next(lines)
            assert http.get("/hosts").status_code == 429
            api.service.gate.set()
            assert list(lines)
        assert http.get("/hosts").status_code == 200


@pytest.mark.parametrize("secret, status", [("vsc_none_none", 401), (None, 403)])
def test_a_refusal_reaches_who_still_sends(secret: str | None, status: int) -> None:
    with served_tls() as api, api.client(secret or api.secret()) as http:
        answer = http.put("/topologies/pair", content=b"x" * 8 * 2**20)
        assert answer.status_code == status
        again = http.put("/topologies/pair", content=b"x", headers={"Expect": "100-continue"})
        assert (again.status_code, again.headers.get("connection")) == (status, "close")


def test_a_bucket_fills_again() -> None:
    now = [0.0]
    bucket = Buckets(2.0, 2, lambda: now[0])
    assert [bucket.take("a") for _ in range(3)] == [0.0, 0.0, 0.5]
    assert bucket.take("b") == 0.0
    now[0] = 0.5
    assert [bucket.take("a") for _ in range(2)] == [0.0, 0.5]
    now[0] = 100.0
    assert [bucket.take("a") for _ in range(3)] == [0.0, 0.0, 0.5], "no more than its burst"


def test_buckets_of_any_number_of_peers_take_so_much_memory() -> None:
    bucket = Buckets(1.0, 1)
    for number in range(10_000):
        bucket.take(str(number))
    assert len(bucket._known) == 4096


def test_slots_are_forgotten_with_their_last_holder() -> None:
    slots = Slots(1)
    with slots.held("a"):
        assert not slots.free("a")
        assert slots.free("b")
    assert slots.free("a")
    assert set(slots._held) <= {"b"} or not slots._held


def test_a_viewers_body_is_short_and_an_operators_long() -> None:
    headers = {"Content-Type": "application/json"}
    body = b" " * (MAX_VIEWER_BODY_BYTES + 1) + b"{}"
    with served_tls() as api:
        for role, status in ((Role.VIEWER, 413), (Role.OPERATOR, 422)):
            with api.client(api.secret(role)) as http:
                assert http.post("/topologies:plan", content=body, headers=headers).status_code == status


@pytest.mark.parametrize(
    "address, site",
    [
        ("192.0.2.1", "192.0.2.1"),
        ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::"),
        ("fe80::1%eth0", "fe80::"),
        ("::ffff:192.0.2.1", "192.0.2.1"),
    ],
)
def test_a_site_is_one_peer(address: str, site: str) -> None:
    assert site_of(address) == site


def test_every_limit_is_a_setting(monkeypatch: pytest.MonkeyPatch) -> None:
    assert limits_of(Settings()) == ApiLimits()
    for number, name in enumerate(("HEAD_SECONDS", "BODY_SECONDS", "WRITE_SECONDS", "CONNECTIONS"), 1):
        monkeypatch.setenv(f"VSWITCHCTL_API_{name}", str(number))
    for number, name in enumerate(("CONNECTIONS_PER_PEER", "RATE", "BURST", "CONCURRENT"), 5):
        monkeypatch.setenv(f"VSWITCHCTL_API_{name}", str(number))
    assert limits_of(Settings()) == ApiLimits(1, 2, 3, 4, 5, 6, 7, 8)


def test_a_forwarded_request_counts_against_the_token_that_caused_it() -> None:
    with served_tls(ApiLimits(rate=0.01, burst=2)) as api, api.host() as http:
        token = api.tokens.create(NewToken(role=Role.VIEWER)).id
        statuses = [
            http.get("/hosts", headers={ORIGIN_HEADER: f"viewer {token}"}).status_code for _ in range(3)
        ]
        assert statuses == [200, 200, 429]
        assert http.get("/hosts").status_code == 200, "the daemon's own requests still have room"
        invented = [
            http.get("/hosts", headers={ORIGIN_HEADER: f"viewer {name}"}).status_code for name in "ab"
        ]
        assert invented == [200, 429], "an unknown token counts against the host"


def test_a_viewer_asks_one_question_about_the_history_at_a_time() -> None:
    running = threading.Semaphore(1)

    def answer(*_: object) -> None:
        if not running.acquire(blocking=False):
            raise Conflict("another question is running")
        time.sleep(0.1)
        running.release()
        raise NotFound("there is no such topology")

    paths = ["/topologies/t/history/1/impact", "/topologies/t/history:traffic?from=a&to=b"] * 2
    with served_tls() as api, api.client(api.secret(Role.VIEWER)) as http, ThreadPoolExecutor(4) as threads:
        api.service.history_service = SimpleNamespace(impact=answer, traffic=answer)
        assert [reply.status_code for reply in threads.map(http.get, paths)] == [404] * 4


def test_requests_of_one_caller_take_turns_but_a_waiting_one_does_not_block() -> None:
    async def scenario() -> list[str]:
        turns = Turns()
        order = []

        async def request(name: str, key: str, *, waits: bool = False) -> None:
            async with turns.taken(key, waits=waits):
                order.append(f"{name} starts")
                await asyncio.sleep(2 * WAITING_TURN if waits else 0.01)
                order.append(f"{name} ends")

        await asyncio.gather(
            request("a", "red"), request("w", "red", waits=True), request("b", "red"), request("c", "blue")
        )
        return order

    order = asyncio.run(scenario())
    assert order[:2] == ["a starts", "c starts"]
    assert order.index("a ends") < order.index("w starts") < order.index("b starts") < order.index("w ends")
