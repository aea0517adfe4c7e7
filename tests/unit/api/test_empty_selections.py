"""The API warns about an empty selection, but not about what it has returned itself."""

from tests.support.api.served_api import Served

RULE = {"direction": "in", "action": "allow", "protocol": "tcp", "from": {}}


def test_a_write_and_a_plan_warn_about_empty_ports(api: Served) -> None:
    body = {"topology": {"name": "t", "acls": {"db": [RULE | {"ports": []}]}}}
    replies = (
        api.http.post("/topologies:plan", json=body),
        api.http.put("/topologies/t", json=body, params={"wait": 10}),
        api.http.put("/topologies/t/acls/db", json=[RULE | {"ports": []}], params={"wait": 10}),
    )
    for reply in replies:
        (finding,) = reply.json()["findings"]
        assert finding.startswith("request: warning: acls.db[0].ports: the value is empty")
    returned = api.http.get("/topologies/t").json()["document"]
    assert returned["acls"]["db"][0]["ports"] == []
    assert api.http.put("/topologies/t", json={"topology": returned}).json()["findings"] == []
