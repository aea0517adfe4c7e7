"""The web UI shows real traffic with its verdict and rule, and the path of a packet, on a physical LAN."""

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import yaml
from playwright.sync_api import Page, expect

from tests.support.api.rest import rest
from tests.support.browser import assert_accessible, rows, save_screenshot, show
from tests.support.lab.labs import Lab
from tests.support.lab.web_ui_site import SITE
from tests.support.waiting import until
from tests.support.web_ui_map import drawn, show_path
from vswitchctl.lab.lab import API_SOCKET

CONNECT = """
import socket, time
for _ in range(300):
    for port in (5432, 5433):
        with socket.socket() as client:
            client.settimeout(0.1)
            client.connect_ex(("10.2.0.13", port))
    time.sleep(0.2)
"""


def line_with(text: str) -> str:
    number = next(number for number, line in enumerate(SITE.splitlines(), 1) if text in line)
    return f"site.yaml:{number}"


@contextmanager
def connecting(site: Lab) -> Iterator[subprocess.Popen[str]]:
    """Connect from web-1 to an allowed port and to a blocked port of db-3, again and again."""
    with site.process("hv1", "ip", "netns", "exec", "web-1", sys.executable, "-c", CONNECT) as client:
        try:
            yield client
        finally:
            client.terminate()


def test_rows_show_the_rule_without_log_and_lead_to_the_path(page: Page, site: Lab) -> None:
    show(page, "traffic")
    traffic = rows(page, "Traffic").filter(has_text=re.compile("web-1 10.1.0.11.*db-3 10.2.0.13"))
    allowed, blocked = traffic.filter(has_text="tcp 5432"), traffic.filter(has_text="tcp 5433")
    with connecting(site):
        expect(allowed).to_contain_text(re.compile("allowed.*postgres rule 1.*hv3"))
        expect(blocked).to_contain_text(re.compile("blocked.*no inbound rule.*hv3"))
    expect(allowed.get_by_role("link")).to_have_text(line_with("ports: 5432"))
    expect(blocked.get_by_role("link")).to_have_text(line_with("postgres:"))
    expect(page.get_by_text("The list is incomplete")).to_have_count(0)
    assert_accessible(page)
    save_screenshot(page, "traffic")
    page.get_by_label("Verdict", exact=True).select_option("denied")
    expect(allowed).to_have_count(0)

    blocked.get_by_text("tcp 5433").click()
    expect(page.locator(".verdict.bad")).to_contain_text("no inbound rule allows the packet")
    expect(page.locator(".stage strong")).to_have_text(
        ["Source", "Outbound ACL", "Router", "VLAN", "Inbound ACL"]
    )
    assert drawn(page, ".blocked") == {"br-hv3"}
    assert "db-3" not in drawn(page, ".path")
    for kind, table in (
        ("router", "br-hv1 route"),
        ("vlan", "br-hv1 output"),
        ("inbound-acl", "br-hv3 acl_to"),
    ):
        stage = page.locator(f".stage[data-kind={kind}]")
        expect(stage.get_by_text(table, exact=True)).to_be_hidden()
        stage.locator("summary").click()
        expect(stage.get_by_text(table, exact=True)).to_be_visible()
    assert_accessible(page)
    save_screenshot(page, "blocked-path")


def test_a_path_over_the_lan_is_continuous(page: Page) -> None:
    show(page, "path")
    for name in ("web-1", "db-3"):
        page.get_by_role("button", name=f"namespace {name},").click()
    expect(page.locator(".verdict")).to_contain_text(
        "the network delivers the packet from web-1:eth0 to the port of db-3:eth0"
    )
    assert drawn(page, "", "link") >= {f"rack--rack-br-hv{number}" for number in (1, 2, 3)}
    assert drawn(page, ".path", "link") == {
        "br-hv1--web-1:eth0",
        "br-hv1--rack-br-hv1",
        "rack--rack-br-hv1",
        "rack--rack-br-hv3",
        "br-hv3--rack-br-hv3",
        "br-hv3--db-3:eth0",
    }
    save_screenshot(page, "lan-path")


def test_a_path_uses_the_closest_interface_unless_the_user_names_another(page: Page) -> None:
    for source, destination, sentence in (
        ("web-1", "app-2", "the network delivers the packet from web-1:eth0 to the port of app-2:eth1"),
        ("app-2", "db-3", "the network delivers the packet from app-2:eth1 to the port of db-3:eth0"),
    ):
        show_path(page, source, destination)
        expect(page.locator(".verdict:not(.bad)")).to_contain_text(sentence)
        assert drawn(page, "[data-id$=app-2].path", "link") == {"app-2:eth1--br-hv2"}
    source_field = page.get_by_label("From", exact=True)
    source_field.fill("site/app-2:eth0")
    source_field.press("Enter")
    expect(page.locator(".verdict.bad")).to_contain_text(
        "leads through app-2:eth1 instead of app-2:eth0; dropped by port security"
    )
    expect(source_field).to_have_value("site/app-2:eth0")
    assert drawn(page, ".path", "link") == {"app-2:eth1--br-hv2"}


def test_a_path_starts_and_ends_at_ip_addresses(page: Page) -> None:
    show_path(page, "10.2.0.12", "10.2.0.13", protocol="tcp", port=5432)
    expect(page.locator(".verdict:not(.bad)")).to_contain_text(
        "the network delivers the packet from app-2:eth1 to the port of db-3:eth0"
    )
    show_path(page, "10.2.0.200", "10.2.0.13", protocol="tcp", port=22)
    expect(page.locator(".stage").first).to_contain_text(re.compile("uplink rack-br-hv3.*from 10.2.0.200"))
    expect(page.locator(".stage.stops")).to_contain_text("no inbound rule of ACL postgres")
    show_path(page, "web-1", "10.1.0.200")
    expect(page.locator(".verdict")).to_contain_text("from web-1:eth0 to uplink rack-br-hv1")


def test_a_cell_of_the_matrix_leads_to_its_path(page: Page) -> None:
    show(page, "traffic/matrix")
    expect(page.get_by_role("button", name="db-3 to web-1: all traffic")).to_be_visible()
    expect(page.get_by_role("button", name="web-1 to app-2:eth0: no traffic")).to_be_visible()
    assert_accessible(page)
    save_screenshot(page, "matrix")
    page.get_by_role("button", name="web-1 to db-3: icmp, tcp 5432", exact=True).click()
    other_ports = rows(page, "Verdicts").filter(has_text="tcp other")
    expect(other_ports).to_contain_text("blocked")
    save_screenshot(page, "matrix-cell")
    other_ports.get_by_role("link", name="Trace").click()
    expect(page.locator(".verdict.bad")).to_contain_text("blocked by the ACLs of db-3:eth0")


def test_a_path_from_the_outside_finds_the_host_that_translates(page: Page, site: Lab) -> None:
    document = yaml.safe_load(SITE)
    document["networks"]["wan"] = {"tenant": "world", "subnets": ["192.0.2.0/24"], "gateway": "192.0.2.2"}
    document["nodes"]["rack"]["trunk"]["wan"] = 104
    document["routers"]["edge"]["routes"] = [{"to": "default", "via": "192.0.2.1"}]
    forwards = [{"port": 2200, "to": "db-3:22"}]
    document["routers"]["edge"] |= {"outside": "wan", "nat": "192.0.2.10", "forwards": forwards}

    def is_translated() -> bool:
        with page.expect_request("**/trace"):
            page.get_by_role("button", name="Trace", exact=True).click()
        expect(page.locator(".path-verdict")).to_have_attribute("aria-busy", "false")
        return page.locator(".stage[data-kind=nat]").count() > 0

    with rest(site.machine("hv1").path(API_SOCKET)) as http:
        generation = http.get("/topologies/site").json()["view"]["generation"]
        try:
            http.put("/topologies/site?wait=60", json={"topology": document}).raise_for_status()
            show_path(page, "203.0.113.9", "192.0.2.10", protocol="tcp", port=2200)
            until(is_translated, "a host has become the active gateway host")
            expect(page.locator(".stage[data-kind=nat]")).to_contain_text("10.2.0.13:22")
            expect(page.locator(".verdict")).to_have_text(re.compile("^blocked by the ACLs of db-3"))
            save_screenshot(page, "nat-path")
        finally:
            show(page, "map")
            http.post(f"/topologies/site:rollback?generation={generation}&wait=60").raise_for_status()
