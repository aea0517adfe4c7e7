"""Each live row of a forwarded connection leads to the path that its packets took."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tests.support.browser import rows, show
from tests.support.browser_forms import change_with_button, change_with_form
from tests.support.daemon.stack import Stack
from tests.support.daemon.web_ui import page_of
from tests.support.scenarios.rented_server import FAR4, FAR6, HOST4, HOST6, PROVIDER, ask, provider, serving
from tests.support.waiting import until

SITE = """\
name: shop
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
routers:
  edge:
    networks: [web]
    through_host: true
    forwards: [{port: 8080, to: "web1:80"}, {port: 2222, to: "web1:22"}]
nodes:
  br0: {kind: bridge}
  web1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.11/24, acls: web}}}
acls:
  web:
    - {direction: in, action: allow, protocol: tcp, ports: 80}
    - {direction: in, action: deny, protocol: tcp, ports: 22, from: 198.51.100.80/32}
"""


@pytest.fixture
def shop(stack: Stack, tmp_path: Path) -> Iterator[Stack]:
    (tmp_path / "shop.yaml").write_text(SITE)
    with provider():
        stack.apply(tmp_path / "shop.yaml")
        with serving("web1"):
            yield stack
        stack.cli("destroy", "shop", "--yes")


def test_the_rows_of_a_forward_lead_to_their_paths_and_outlive_the_visit(
    shop: Stack, browser: Browser
) -> None:
    with page_of(browser, shop) as page:
        show(page, "traffic")
        verdicts = {"translated": "port of web1", "allowed": "port of web1", "blocked": "acl web rule 2"}
        listed = {
            verdict: rows(page, "Traffic").filter(has=page.get_by_text(verdict, exact=True))
            for verdict in verdicts
        }
        listed["translated"] = listed["translated"].filter(has_text="tcp 8080")

        def are_listed() -> bool:
            assert ask(PROVIDER, HOST4, 8080, source=FAR4) == f"web1 saw {FAR4}"
            assert not ask(PROVIDER, HOST4, 2222, source=FAR4, seconds=1)
            return all(row.count() for row in listed.values())

        until(are_listed, "the web UI lists both connections")
        page.route("**/api/v1/traffic", lambda route: route.fulfill(json=[]))
        for verdict, sentence in verdicts.items():
            listed[verdict].first.locator("td").first.click()
            expect(page.locator(".verdict")).to_contain_text(sentence)
            page.go_back()


@pytest.mark.both_datapaths  # The test above cannot, because Chromium crashes User Mode Linux.
def test_each_row_names_a_trace_that_has_its_verdict(shop: Stack) -> None:
    found = {}

    def are_listed() -> bool:
        assert ask(PROVIDER, HOST4, 8080, source=FAR4) == f"web1 saw {FAR4}"
        assert not ask(PROVIDER, HOST4, 2222, source=FAR4, seconds=1)
        for row in shop.get("/traffic")[0]["traffic"]:
            # The router also translates the connection that the ACL then blocks.
            is_halfway = not row["interface"] and row["port"] == 2222
            if row["source_address"] == FAR4 and row["protocol"] == "tcp" and not is_halfway:
                found[row["verdict"], bool(row["interface"])] = row
        return len(found) == 3

    until(are_listed, "the daemon lists the translation and both verdicts")
    for row in found.values():
        ends = {"source": row["trace_source"], "to": row["trace_to"], "port": row["trace_port"]}
        if row["trace_source"] != FAR4:
            ends["packet"] = f"ip_src={FAR4}"
        with shop.http() as http:
            trace = http.post("/trace", json=ends | {"protocol": "tcp"}).json()
        assert trace.get("delivered") == (row["verdict"] == "allowed"), (row, trace)
        assert trace["delivered"] or "acl web rule 2" in trace["sentence"]


def test_an_ipv6_forward_is_added_and_deleted_beside_that_of_ipv4(
    shop: Stack, browser: Browser, tmp_path: Path
) -> None:
    site = SITE.replace(
        "10.1.0.0/24, gateway: 10.1.0.1", '[10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"]'
    )
    (tmp_path / "shop.yaml").write_text(site.replace("10.1.0.11/24", '[10.1.0.11/24, "fd00:1::11/64"]'))
    shop.apply(tmp_path / "shop.yaml")
    with page_of(browser, shop) as page:
        show(page, "routers/nat")
        answers = {"Outside port": "8080", "Target": "web1", "Target port": "80", "Host's address": HOST6}
        change_with_form(page, "Add port forward", answers)
        until(lambda: ask(PROVIDER, HOST6, 8080, seconds=1, source=FAR6), "the forward is open")
        change_with_button(page, f"Delete the forward of tcp port 8080 of {HOST6}")
    until(lambda: not ask(PROVIDER, HOST6, 8080, seconds=1, source=FAR6), "the forward is closed")
    assert ask(PROVIDER, HOST4, 8080, source=FAR4)
