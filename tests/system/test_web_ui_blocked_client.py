"""One client is blocked towards two destinations in a row, which one flow of the datapath stands for."""

import json
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tests.support.browser import rows, show
from tests.support.browser_editor import button
from tests.support.browser_forms import field, submit_form
from tests.support.daemon.stack import Stack
from tests.support.daemon.web_ui import page_of, run_script
from tests.support.scenarios.rented_server import ask, serving
from tests.support.waiting import until
from tests.support.web_ui_map import show_path

SITE = """\
name: shop
networks:
  lan: {subnets: 10.1.0.0/24}
nodes:
  br0: {kind: bridge}
  kiosk: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.1.0.1/24, acls: pings}}}
  till: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.1.0.2/24, acls: pings}}}
  app1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.1.0.11/24}}}
  db1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.1.0.12/24}}}
acls:
  pings:
    - {direction: out, action: allow, protocol: icmp}
"""
APP = ("10.1.0.11", 22)
DATABASE = ("10.1.0.12", 5432)


@pytest.fixture
def shop(stack: Stack, tmp_path: Path) -> Stack:
    (tmp_path / "shop.yaml").write_text(SITE)
    stack.apply(tmp_path / "shop.yaml")
    return stack


def try_database() -> None:
    assert not ask("kiosk", *DATABASE, seconds=0.5)


@pytest.mark.both_datapaths
def test_no_answer_claims_the_first_destination_for_the_later_packets(shop: Stack) -> None:
    assert not ask("kiosk", *APP, seconds=0.5)

    def list_rows():
        try_database()
        traffic = shop.get("/traffic")[0]["traffic"]
        return [row for row in traffic if row["protocol"] == "tcp" and row["count"] > 2]

    (row,) = until(list_rows, "the daemon lists the blocked packets")
    assert row["source"] == "kiosk:eth0" and "source" not in row["varying"]
    assert not row["to"] or "to" in row["varying"]
    assert row["port"] is None or "port" in row["varying"]

    with (
        shop.http() as http,
        http.stream("GET", "/trace/live?source=kiosk&to=db1&count=1&timeout=60") as live,
    ):
        for _ in range(4):
            try_database()
        drop = json.loads(next(line for line in live.iter_lines() if line.strip()))
    assert drop["shared"].startswith("tcp,") and APP[0] not in drop["shared"]


@pytest.mark.both_datapaths
def test_the_audit_record_has_both_destinations(stack: Stack, tmp_path: Path) -> None:
    (tmp_path / "shop.yaml").write_text(SITE.replace("1/24, acls: pings", "1/24, acls: pings, audit: true"))
    stack.apply(tmp_path / "shop.yaml")
    for destination in (APP, DATABASE):
        ask("kiosk", *destination, seconds=0.5)
    text = until(
        lambda: "5432" in (text := stack.cli("acl", "suggest", "kiosk")) and text, "both are suggested"
    )
    rules = [line for line in text.splitlines() if "action: allow" in line]
    assert any("app1" in rule and "22" in rule and "db1" not in rule for rule in rules), text
    assert any("db1" in rule and "5432" in rule and "app1" not in rule for rule in rules), text


def test_the_form_asks_for_the_destination_and_can_open_one_connection(shop: Stack, browser: Browser) -> None:
    with page_of(browser, shop) as page, serving("db1", port=DATABASE[1]):
        show(page, "traffic")
        row = rows(page, "Traffic").filter(has_text="tcp")
        assert not ask("kiosk", *APP, seconds=0.5)
        until(lambda: try_database() or row.count(), "the web UI lists the blocked packets")
        expect(row).to_contain_text("tcp 22 or others")
        expect(row.locator(".traffic-end.to")).to_contain_text("or others")
        button(row, "Allow this traffic").click()
        expect(field(page, "Ports")).to_have_value("")
        expect(field(page, "Destination VM or interface")).to_have_value("")
        answers = {"Allow it only at kiosk": True, "Ports": "5432", "Destination VM or interface": "db1"}
        submit_form(page, answers)
        assert ask("kiosk", *DATABASE) == "db1 saw 10.1.0.1"
        assert not ask("till", *DATABASE, seconds=1)
        assert "acls: [kiosk-own, pings]" in run_script(shop, "vswitchctl export shop")
        expect(button(row.filter(has_text="22"), "Allow this traffic")).to_have_count(0)

        show_path(page, "app1", "db1", protocol="tcp", port=81)
        page.get_by_label("Port", exact=True).fill("5432")
        button(page, "Send a real packet").click()
        probe = page.get_by_role("region", name="Real packet")
        expect(probe).to_contain_text("Sent tcp 5432 from app1 to db1 at")
        expect(probe.locator(".verdict:not(.bad)")).to_be_visible()
        button(page, "Trace").click()
        expect(probe.locator(".verdict")).to_have_count(0)
