"""ETags, conditions on writes, and keys that make a write be done once."""

import threading
from typing import Any

import httpx
import pytest

from tests.support.api.problems import RULE, problem
from tests.support.api.served_api import DEADLINE, Served, document, http_client
from vswitchctl.api.middleware import idempotency
from vswitchctl.http_server.limits import MAX_BODY_BYTES


def put(api: Served, description: str = "", **headers: str) -> httpx.Response:
    body = document()
    body["topology"]["description"] = description
    return api.http.put("/topologies/pair", json=body, params={"wait": DEADLINE}, headers=headers)


ACL = "/topologies/pair/acls/web"


def test_what_is_declared_has_the_generation_as_its_etag(api: Served) -> None:
    body = document()
    body["topology"] |= {
        "acls": {"web": [RULE]},
        "groups": {"g": {"members": ["web1:eth0"]}},
        "qos": {"gold": {"max_rate": "1mbit"}},
        "routers": {"r": {"tenant": "red", "networks": ["lan"]}},
    }
    body["topology"]["networks"]["lan"]["gateway"] = "10.1.0.254"
    assert api.http.put("/topologies/pair", json=body, params={"wait": DEADLINE}).status_code == 200
    for noun in ("acls/web", "groups/g", "networks/lan", "qos/gold", "routers/r", "history/1"):
        answer = api.http.get(f"/topologies/pair/{noun}")
        assert (answer.status_code, answer.headers["etag"]) == (200, '"1"'), noun
        for asked in ('"1"', '"7", "1"', 'W/"1"', "*"):
            again = api.http.get(f"/topologies/pair/{noun}", headers={"If-None-Match": asked})
            assert (again.status_code, again.content, again.headers["etag"]) == (304, b"", '"1"')
        for asked in ('"2"', "1", ""):
            again = api.http.get(f"/topologies/pair/{noun}", headers={"If-None-Match": asked})
            assert again.status_code == 200


def test_a_topology_whose_status_is_another_is_another(api: Served) -> None:
    """Its ETag has the generation in it, and 304 means that its status is the same, too."""
    put(api)
    first = api.http.get("/topologies/pair").headers["etag"]
    assert first.startswith('"1;')
    assert api.http.get("/topologies/pair", headers={"If-None-Match": first}).status_code == 304
    api.service.failing["nodes/web1"] = "EBUSY"
    api.http.delete("/topologies/pair", params={"wait": DEADLINE})
    api.service.failing.clear()
    put(api)
    answer = api.http.get("/topologies/pair", headers={"If-None-Match": first})
    assert answer.status_code == 200
    assert put(api, "x", **{"If-Match": answer.headers["etag"]}).status_code == 200, "either ETag will do"


@pytest.mark.parametrize("asked", ['"1"', '"9", "1"', '"1;0f"', "*"])
def test_a_write_of_the_present_generation_is_done(api: Served, asked: str) -> None:
    put(api)
    assert put(api, "more", **{"If-Match": asked}).json()["generation"] == 2


@pytest.mark.parametrize("asked", ['"1"', 'W/"1"', '"7", "1"', '"1;0f"'])
def test_a_write_that_must_not_meet_the_present_generation(api: Served, asked: str) -> None:
    put(api)
    found = problem(put(api, "more", **{"If-None-Match": asked}), 412)
    assert "If-None-Match header matches the current generation (1)" in found.detail
    assert put(api, "more", **{"If-None-Match": '"7"'}).json()["generation"] == 2


def test_head_has_the_headers_of_get(api: Served) -> None:
    put(api)
    for path in ("/topologies/pair", "/topologies", "/topologies/none"):
        whole = api.http.get(path)
        head = api.http.head(path)
        assert (head.status_code, head.content) == (whole.status_code, b"")
        for name in ("etag", "content-type", "content-length"):
            assert head.headers.get(name) == whole.headers.get(name), (path, name)
    assert api.http.head("/events", params={"format": "sse"}).status_code == 200, "a stream ends at once"


@pytest.mark.parametrize("asked", ['"2"', '"0"', 'W/"1"', "1", '"one"', '"2", "4"', f'"{"9" * 30}"'])
def test_a_write_of_another_generation_is_not(api: Served, asked: str) -> None:
    put(api)
    api.http.put(ACL, json=[RULE], params={"wait": DEADLINE})
    api.http.delete(ACL, params={"wait": DEADLINE})
    headers = {"If-Match": asked}
    writes = [
        put(api, "more", **headers),
        api.http.put(ACL, json=[RULE], headers=headers),
        api.http.delete("/topologies/pair", headers=headers),
        api.http.post("/topologies/pair:rollback", params={"generation": 1}, headers=headers),
    ]
    for answer in writes:
        found = problem(answer, 412)
        assert found.type == "urn:vswitchctl:problem:precondition-failed"
        assert "is at generation 3" in found.detail
        numbers = [word for word in asked.replace('"', " ").split() if word.isdigit() and len(word) < 9]
        assert any(number in found.detail for number in numbers) or not numbers
    assert api.http.get("/topologies").json()[0]["generation"] == 3


def test_a_topology_is_made_only_where_there_is_none(api: Served) -> None:
    found = problem(put(api, **{"If-Match": '"1"'}), 412)
    assert "does not exist, but the request expects generation 1" in found.detail
    assert "is not stored" in problem(put(api, **{"If-Match": "*"}), 412).detail
    assert put(api, **{"If-None-Match": "*"}).status_code == 200
    assert "is at generation 1" in problem(put(api, "x", **{"If-None-Match": "*"}), 412).detail


@pytest.mark.parametrize(
    ("path", "body"), [(ACL, [RULE]), ("/topologies/pair/groups/g", {"members": ["web1:eth0"]})]
)
def test_an_entry_is_made_only_where_there_is_none(api: Served, path: str, body: Any) -> None:
    put(api)
    headers = {"If-None-Match": "*"}

    def write(**more: str) -> httpx.Response:
        return api.http.put(path, json=body, params={"wait": DEADLINE}, headers={**headers, **more})

    assert "is at generation 1" in problem(write(**{"If-Match": '"7"'}), 412).detail
    assert write().json()["generation"] == 2, "that the topology is there does not matter"
    assert "already" in problem(write(), 412).detail
    assert "already" in problem(write(**{"If-Match": '"2"'}), 412).detail
    assert api.http.get("/topologies").json()[0]["generation"] == 2


# -- idempotency keys


def keyed(key: str = "k-1") -> dict[str, str]:
    return {"Idempotency-Key": key}


def test_a_write_sent_twice_is_done_once(api: Served) -> None:
    first = put(api, **keyed())
    second = put(api, **keyed())
    assert (first.status_code, second.status_code) == (200, 200)
    assert first.json()["id"] == second.json()["id"]
    assert "idempotent-replayed" not in first.headers and second.headers["idempotent-replayed"] == "true"
    assert put(api).json()["generation"] == 2, "without a key it is another write"


def test_the_answer_is_the_operation_as_it_stands_then(api: Served) -> None:
    api.service.gate.clear()
    begun = api.http.put("/topologies/pair", json=document(), headers=keyed())
    assert (begun.status_code, begun.json()["state"]) == (202, "running")
    again = api.http.put("/topologies/pair", json=document(), headers=keyed())
    assert (again.status_code, again.json()["id"]) == (202, begun.json()["id"])
    assert again.headers["location"] == begun.headers["location"]
    api.service.gate.set()
    done = api.http.put("/topologies/pair", json=document(), params={"wait": DEADLINE}, headers=keyed())
    assert (done.status_code, done.json()["state"]) == (200, "done")
    assert done.json()["id"] == begun.json()["id"]


def test_of_one_key_sent_at_once_by_many_one_write_is_done(api: Served) -> None:
    api.service.gate.clear()
    answers: list[httpx.Response] = []

    def send() -> None:
        with http_client(api.socket) as http:
            body = document()
            answers.append(
                http.put("/topologies/pair", json=body, params={"wait": DEADLINE}, headers=keyed())
            )

    threads = [threading.Thread(target=send) for _ in range(8)]
    for thread in threads:
        thread.start()
    assert api.service.watched.wait(DEADLINE)
    api.service.gate.set()
    for thread in threads:
        thread.join(DEADLINE)
    assert {answer.status_code for answer in answers} == {200}
    assert len({answer.json()["id"] for answer in answers}) == 1
    assert api.http.get("/topologies").json()[0]["generation"] == 1


def test_the_same_key_with_another_request_is_refused(api: Served) -> None:
    put(api, **keyed())
    others: list[dict[str, Any]] = [
        {"method": "PUT", "url": "/topologies/pair", "json": document(bridges=("br-z",))},
        {"method": "DELETE", "url": "/topologies/pair"},
        {"method": "PUT", "url": ACL, "json": [RULE]},
    ]
    for other in others:
        found = problem(api.http.request(**other, headers=keyed()), 422)
        assert found.type == "urn:vswitchctl:problem:idempotency-key"
        assert "'k-1' of the Idempotency-Key header was already used for a different request" in found.detail
    assert put(api, **{**keyed(), "If-Match": '"1"'}).status_code == 422
    assert len(api.http.get("/topologies/pair/history").json()) == 1
    assert put(api, "", **{**keyed(), "Authorization": "Bearer other"}).json()["generation"] == 2


def test_what_was_refused_may_be_tried_again(api: Served) -> None:
    assert api.http.delete("/topologies/pair", headers=keyed()).status_code == 404
    put(api)
    answer = api.http.delete("/topologies/pair", params={"wait": DEADLINE}, headers=keyed())
    assert answer.status_code == 200
    again = api.http.delete("/topologies/pair", params={"wait": DEADLINE}, headers=keyed())
    assert (again.status_code, again.json()["id"]) == (200, answer.json()["id"]), "it is not 404"


def test_an_operation_that_failed_is_not_begun_again(api: Served) -> None:
    api.service.failing["nodes/web1"] = "EBUSY"
    first = problem(put(api, **keyed()), 502)
    api.service.failing.clear()
    assert problem(put(api, **keyed()), 502) == first


def test_a_write_without_an_operation_is_done_once_too(api: Served) -> None:
    from vswitchctl.model.views.vms import VmView

    api.service.vm_views = (VmView(domain="db"),)
    body = {"mac": "52:54:00:aa:00:02"}
    for _ in range(2):
        assert api.http.post("/vms/db/nics", json=body, headers=keyed()).status_code == 204
    assert len(api.service.attached) == 1


def test_what_only_asks_is_asked_each_time(api: Served) -> None:
    first = api.http.post("/topologies:plan", json=document(), headers=keyed())
    put(api)
    second = api.http.post("/topologies:plan", json=document(), headers=keyed())
    assert (first.json()["generation"], second.json()["generation"]) == (0, 1)


def test_keys_are_bounded_in_number_length_and_age(api: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    put(api, **keyed("first"))
    for number in range(idempotency.MAX_CACHED_KEYS):
        api.http.put(ACL, json=[RULE], headers=keyed(f"k{number}"))
    generation = put(api, **keyed("first")).json()["generation"]
    assert generation == idempotency.MAX_CACHED_KEYS + 2, "the oldest key was forgotten"
    problem(put(api, **keyed("x" * 256)), 400)
    problem(put(api, **keyed("")), 400)
    later = idempotency.monotonic() + idempotency.KEY_LIFETIME + 60
    monkeypatch.setattr(idempotency, "monotonic", lambda: later)
    assert put(api, **keyed("first")).json()["generation"] == generation + 1


def test_a_key_does_not_lift_the_limit_of_a_body(api: Served) -> None:
    content = (b"x" * 2**20 for _ in range(MAX_BODY_BYTES // 2**20 + 1))
    assert problem(api.http.put("/topologies/pair", content=content, headers=keyed()), 413)
