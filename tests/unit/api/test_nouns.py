"""Networks, QoS, groups, routers; validation; history and the way back: by HTTP."""

from typing import Any

import pytest

from tests.support.api.problems import RULE, problem
from tests.support.api.served_api import DEADLINE, Served, document
from vswitchctl.model.views.topology import TopologyDocument


def rich(**changes: Any) -> dict[str, Any]:
    body = document()
    body["topology"] |= {
        "acls": {"web": [{**RULE, "from": {"group": "clients"}}]},
        "groups": {"clients": {"members": ["web1:eth0"]}, "nets": {"addresses": ["10.9.0.0/24"]}},
        "qos": {"gold": {"max_rate": "100mbit"}, "none": {"dscp": "ef"}},
        "routers": {
            "r": {"tenant": "red", "networks": ["lan"], "routes": [{"to": "10.9.0.0/24", "via": "10.1.0.2"}]}
        },
        **changes,
    }
    body["topology"]["networks"]["lan"]["gateway"] = "10.1.0.254"
    body["topology"]["nodes"]["web2"]["interfaces"]["eth0"] |= {"qos": "gold", "acls": "web"}
    body["sources"] |= {
        "networks/lan": "pair.yaml:3",
        "qos/gold": "pair.yaml:20",
        "groups/nets": "pair.yaml:25",
    }
    return body


def put(api: Served, body: dict[str, Any]) -> None:
    answer = api.http.put("/topologies/pair", json=body, params={"wait": DEADLINE})
    assert answer.status_code == 200, answer.text


def test_nouns_say_what_is_declared_and_where(api: Served) -> None:
    put(api, rich())
    (lan,) = api.http.get("/networks").json()
    assert lan == {
        "topology": "pair",
        "name": "lan",
        "entity": "networks/lan",
        "source": "pair.yaml:3",
        "description": "",
        "tenant": "red",
        "tag": 1,
        "uplink_vlans": [],
        "subnets": ["10.1.0.0/24"],
        "gateway": ["10.1.0.254"],
        "mtu": 1500,
        "endpoints": 2,
        "routers": ["r"],
        "dhcp": "",
        "implied": False,
        "status": "in-sync",
        "reason": "",
    }
    gold, none = api.http.get("/qos").json()
    assert (gold["source"], gold["interfaces"], none["interfaces"]) == ("pair.yaml:20", ["web2:eth0"], [])
    assert gold["profile"]["max_rate"] == {"in": "100mbit", "out": "100mbit"}
    clients, nets = api.http.get("/groups").json()
    assert (clients["tenant"], clients["members"], clients["acls"]) == ("red", ["web1:eth0"], ["web"])
    assert (nets["tenant"], nets["addresses"], nets["source"]) == ("", ["10.9.0.0/24"], "pair.yaml:25")
    assert [one["name"] for one in api.http.get("/groups?tenant=red").json()] == ["clients"]
    (router,) = api.http.get("/routers?topology=pair&tenant=red").json()
    assert (router["networks"], router["gateways"]) == (["lan"], ["10.1.0.254"])
    assert router["routes"][0]["via"] == "10.1.0.2"


def test_one_of_them_is_as_a_file_has_it(api: Served) -> None:
    body = rich()
    put(api, body)
    read = {noun: api.http.get(f"/topologies/pair/{noun}").json() for noun in ("networks/lan", "routers/r")}
    assert read["routers/r"] == body["topology"]["routers"]["r"]
    assert read["networks/lan"] == {"tenant": "red", "subnets": ["10.1.0.0/24"], "gateway": ["10.1.0.254"]}
    assert api.http.get("/topologies/pair/qos/gold").json() == {
        "max_rate": {"in": "100mbit", "out": "100mbit"}
    }
    for noun, name in (
        ("networks", "network"),
        ("qos", "QoS profile"),
        ("routers", "router"),
        ("acls", "ACL"),
    ):
        found = problem(api.http.get(f"/topologies/pair/{noun}/nothing"), 404)
        assert found.detail == f"topology 'pair' has no {name} named 'nothing'"
    assert problem(api.http.get("/topologies/pair/networks/lam"), 404).remedy == "did you mean 'lan'?"
    problem(api.http.get("/topologies/none/networks/lan"), 404)


# -- validation


def test_a_valid_document_has_costs_and_no_errors(api: Served) -> None:
    answer = api.http.post("/topologies:validate", json=rich())
    assert answer.status_code == 200
    found = answer.json()
    assert (found["valid"], found["acls"]) == (True, [{"acl": "web", "rules": [1], "flows": 1}])
    assert [(one["severity"], one["path"]) for one in found["findings"]] == [
        ("warning", "routers.r.routes[0].via")
    ]
    assert api.http.get("/topologies").json() == []


def test_everything_wrong_is_found_at_its_place(api: Served) -> None:
    body = rich()
    body["topology"]["nodes"]["web1"]["tenant"] = "green"
    body["topology"]["nodes"]["web1"]["interfaces"]["eth0"]["network"] = "wan"
    body["topology"]["nodes"]["web2"]["colour"] = "red"
    body["topology"]["links"][1]["cost"] = 0
    body["sources"] |= {
        "interfaces/web1:eth0": "pair.yaml:9",
        "nodes/web2": "pair.yaml:11",
        "links/br-a--web2:eth0": "pair.yaml:14",
    }
    found = api.http.post("/topologies:validate", json=body).json()
    assert found["valid"] is False
    places = {
        one["path"]: (one["file"], one["line"]) for one in found["findings"] if one["severity"] == "error"
    }
    assert places["nodes.web1.tenant"] == ("pair.yaml", 7)
    assert places["nodes.web1.interfaces.eth0.network"] == ("pair.yaml", 9)
    assert places["nodes.web2.colour"] == ("pair.yaml", 11)
    assert places["links[1].cost"] == ("pair.yaml", 14)


@pytest.mark.parametrize(
    "data",
    [
        {},
        {"name": 7},
        {"name": "n", "nodes": []},
        {"name": "n", "links": {"a": 1}},
        {"name": "n", "links": [{"ends": 3}, 4, {"ends": [1, 2]}]},
        {"name": "n", "nodes": {"a": 3, "b": {"kind": "namespace", "interfaces": [1]}}},
    ],
)
def test_data_of_any_shape_is_findings(api: Served, data: dict[str, Any]) -> None:
    found = api.http.post("/topologies:validate", json={"topology": data})
    assert found.status_code == 200
    assert found.json()["valid"] is False and found.json()["findings"]


def test_a_document_nested_without_end_is_a_finding(api: Served) -> None:
    data: Any = 1
    for _ in range(100):
        data = {"a": data}
    found = api.http.post("/topologies:validate", json={"topology": {"name": "n", "nodes": data}})
    assert (
        found.json()["findings"][0]["message"]
        == "cannot read the document: the data is nested more than 32 levels deep"
    )


def test_an_acl_beyond_the_budget_is_not_valid(api: Served) -> None:
    many = [f"10.{n >> 8}.{n & 255}.0/24" for n in range(10001)]
    body = rich(groups={"clients": {"addresses": many}})
    body["sources"]["acls/web"] = "pair.yaml:30"
    found = api.http.post("/topologies:validate", json=body).json()
    (finding,) = (one for one in found["findings"] if one["severity"] == "error")
    assert (finding["path"], finding["line"], found["acls"][0]["flows"]) == ("acls.web", 30, 10001)


# -- history


def test_the_history_has_every_generation(api: Served) -> None:
    put(api, document())
    put(api, rich())
    api.http.put("/topologies/pair/acls/web", json=[RULE], params={"wait": DEADLINE})
    api.http.delete("/topologies/pair", params={"wait": DEADLINE})
    views = api.http.get("/topologies/pair/history").json()
    assert [(one["generation"], one["kind"]) for one in views] == [
        (1, "apply"),
        (2, "apply"),
        (3, "policy"),
        (4, "destroy"),
    ]
    assert not any(one["current"] for one in views)
    page = api.http.get("/topologies/pair/history?limit=3")
    assert [one["generation"] for one in page.json()] == [1, 2, 3]
    past = TopologyDocument.model_validate_json(api.http.get("/topologies/pair/history/2").content)
    assert past == TopologyDocument.model_validate({**rich(), "exact": True})
    for number, status in ((4, 404), (9, 404), (0, 422), ("x", 422)):
        problem(api.http.get(f"/topologies/pair/history/{number}"), status)
    problem(api.http.get("/topologies/none/history"), 404)


def test_the_latest_changes_are_of_all_topologies_and_of_destroyed_ones(api: Served) -> None:
    put(api, document())
    put(api, rich())
    other = {**document(), "topology": {**document()["topology"], "name": "other"}}
    api.http.put("/topologies/other", json=other, params={"wait": DEADLINE}).raise_for_status()
    api.http.delete("/topologies/pair", params={"wait": DEADLINE})
    views = api.http.get("/topologies:history").json()
    found = {(one["topology"], one["generation"]): (one["kind"], one["current"]) for one in views}
    assert found == {
        ("other", 1): ("apply", True),
        ("pair", 1): ("apply", False),
        ("pair", 2): ("apply", False),
        ("pair", 3): ("destroy", False),
    }
    (latest,) = api.http.get("/topologies:history?latest=1").json()
    assert (latest["topology"], latest["kind"]) == ("pair", "destroy")


def test_what_the_history_answers_can_be_put(api: Served) -> None:
    put(api, rich())
    put(api, document())
    put(api, api.http.get("/topologies/pair/history/1").json())
    assert api.service.document("pair") == TopologyDocument.model_validate(rich()).topology


def test_a_roll_back_is_a_new_generation(api: Served) -> None:
    put(api, rich())
    put(api, document())
    answer = api.http.post("/topologies/pair:rollback", params={"generation": 1, "wait": DEADLINE})
    assert (answer.status_code, answer.json()["kind"], answer.json()["generation"]) == (200, "rollback", 3)
    assert api.service.document("pair") == TopologyDocument.model_validate(rich()).topology
    assert api.http.get("/topologies/pair/history").json()[-1]["kind"] == "rollback"
    api.http.delete("/topologies/pair", params={"wait": DEADLINE})
    back = {"generation": 2, "wait": DEADLINE}
    found = api.http.post("/topologies/pair:rollback", params=back, headers={"If-None-Match": "*"})
    assert (found.status_code, found.json()["generation"]) == (200, 5)
    for number, status in ((4, 404), (7, 404), (0, 422)):
        problem(api.http.post("/topologies/pair:rollback", params={"generation": number}), status)
    problem(api.http.post("/topologies/pair:rollback"), 422)
    problem(api.http.post("/topologies/none:rollback", params={"generation": 1}), 404)
