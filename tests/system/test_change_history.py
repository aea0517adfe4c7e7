"""Each change tells its impact afterwards, and a plan tells the hits of the rules that it removes."""

import re
from datetime import UTC, datetime, timedelta
from pathlib import Path

from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import SILENCE, ask, server
from tests.support.scenarios.outsiders import outsider
from tests.support.waiting import until
from vswitchctl.api_client.login import login_name

stack = fresh_stack

SHOP = """\
name: shop
networks:
  web: {subnets: [10.1.0.0/24], gateway: 10.1.0.1}
  wan: {subnets: [198.51.100.0/24], gateway: 198.51.100.2}
routers:
  edge:
    networks: [web]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    floating: {198.51.100.11: web1}
acls:
  web:
    - {direction: in, action: allow, protocol: tcp, ports: [873], from: 10.1.0.12}
    - {direction: in, action: allow, protocol: tcp, ports: [80-81], from: 10.1.0.12}
nodes:
  br0: {kind: bridge}
  up: {kind: uplink, bridge: br0, interface: vt-wan0, network: wan}
  web1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.11/24, acls: web}}}
  backup: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}
"""
BACKUP_RULE = SHOP.splitlines(keepends=True)[13]
SSH = [{"direction": "in", "action": "allow", "protocol": "tcp", "ports": [22]}]


def openings(stack: Stack) -> list[dict]:
    return stack.json("events", "--entity", "outside")


def test_a_rest_write_that_opens_ssh_links_to_its_impact_and_causes_an_event(stack: Stack, tmp_path: Path):
    file = tmp_path / "shop.yaml"
    file.write_text(SHOP)
    with outsider("vt-router", "vt-wan0", "198.51.100.1/24"), stack.http() as http:
        stack.apply(file)
        with server("web1", 22):
            assert ask("vt-router", "198.51.100.11", 22, patience=SILENCE) == "silence"
            reply = http.put("/topologies/shop/acls/web", params={"wait": 60}, json=SSH).json()
            assert ask("vt-router", "198.51.100.11", 22) == "question"
        first, *others = stack.get(reply["impact"].removeprefix("/api/v1"))["declared"]["traffic"]
        assert (first["gained"], first["source"], first["traffic"]) == (True, "outside", "tcp 22")
        assert any(not change["gained"] and "873" in change["traffic"] for change in others)
        assert "gained tcp 22: outside" in stack.cli("history", "--impact", "2")

        assert http.put("/topologies/shop/acls/web", params={"wait": 60}, json=SSH).json()["impact"] == ""
        stack.cli("rollback", "shop", "--yes")
        stack.cli("rollback", "shop", "--yes")
        until(lambda: len(openings(stack)) > 1, "the second opening is reported")
        assert [event["fields"]["generation"] for event in openings(stack)] == [2, 4]
        assert "tcp 22 from " in openings(stack)[0]["message"]

        periods = stack.cli("history", "shop", "--from", "outside", "--to", "web1", "--tcp", "22")
        headings = re.findall(r"^(\w+) from .* \((.*)\)$", periods, re.MULTILINE)
        assert headings == [
            (verdict, f"generation {number}") for number, verdict in enumerate(["blocked", "allowed"] * 2, 1)
        ]

        destroyed = http.delete("/topologies/shop", params={"wait": 60}).json()
        assert stack.get(destroyed["impact"].removeprefix("/api/v1"))["kind"] == "destroy"


def test_a_plan_counts_the_hits_of_a_rule_and_a_trace_names_its_removal(stack: Stack, tmp_path: Path):
    file = tmp_path / "shop.yaml"
    file.write_text(SHOP)
    with outsider("vt-router", "vt-wan0", "198.51.100.1/24"):
        began = datetime.now(UTC)
        stack.apply(file)
        applied = datetime.now(UTC)
        with server("web1", 873):
            assert ask("backup", "10.1.0.11", 873) == "question"
            file.write_text(SHOP.replace(BACKUP_RULE, "").replace("80-81", "80"))

            def read_hits() -> list[dict]:
                return stack.json("plan", str(file), code=2)["rule_hits"]

            until(lambda: read_hits()[0]["packets"], "the switch has counted the backup")
            backup, web = read_hits()
            assert (backup["number"], web["number"], web["change"], web["packets"]) == (1, 2, "narrowed", 0)
            assert not backup["missing_hosts"]
            (since,) = map(datetime.fromisoformat, backup["since"].values())
            assert began <= since <= applied + timedelta(seconds=5)
            output = stack.cli("apply", str(file), "--yes")
            assert re.search(r"web #1 \(allow tcp 873 from .*\): [1-9]\d* packets?, counted since 2", output)
            assert ask("backup", "10.1.0.11", 873, patience=SILENCE) == "silence"

        # Neither a later generation nor an edit that only moves the lines may change the answer.
        file.write_text(file.read_text().replace("[80]", "[8080]"))
        stack.apply(file)
        file.write_text("# The shop.\n" + file.read_text())
        stack.apply(file)
        trace = stack.cli("trace", "backup", "web1", "--tcp", "873", code=2)
        *_, history, change, _, verdict = trace.splitlines()
        assert history.startswith(f"history        allowed until generation 2 by user {login_name()} at ")
        assert "ACL rule web #1" in change
        assert change.endswith(f"{file}:14)")
        assert verdict.startswith("blocked by")
        assert "no earlier generation allowed" in stack.cli("trace", "backup", "web1", "--tcp", "22", code=2)
        assert stack.json("trace", "backup", "web1", "--tcp", "8080")["history"] is None
        stack.cli("destroy", "shop", "--yes")
