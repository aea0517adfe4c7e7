"""The map, the path and the traffic of the web UI on three real hosts that are joined by tunnels."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.api.rest import rest
from tests.support.browser import lab_ui, open_page, rows, save_screenshot, show
from tests.support.lab.labs import Lab
from tests.support.lab.traces import bridges, trace
from tests.support.waiting import until
from tests.support.web_ui_map import drawn, show_path, wait_until_drawn
from vswitchctl.lab.lab import API_SOCKET

NAME = "three-hosts"
RULE = {"direction": "in", "action": "deny", "protocol": "icmp"}


@pytest.fixture(scope="module")
def blocked(lab: Lab) -> Iterator[None]:
    """Block pings to red-2 with a rule at line 99 of a file."""
    with rest(lab.machine("hv1").path(API_SOCKET)) as http:
        before = http.get(f"/topologies/{NAME}").json()
        document = before["document"]
        document["acls"] = {"quiet": [RULE, {"direction": "in", "action": "allow"}]}
        document["nodes"]["red-2"]["interfaces"]["eth0"]["acls"] = ["quiet"]
        sources = {"acls/quiet": "site.yaml:98", "acls/quiet/1": "site.yaml:99"}
        body = {"topology": document, "sources": sources}
        http.put(f"/topologies/{NAME}?wait=60", json=body).raise_for_status()
        generation = before["view"]["generation"]
        yield
        http.post(f"/topologies/{NAME}:rollback?generation={generation}&wait=60").raise_for_status()


@pytest.fixture(scope="module")
def page(browser: Browser, lab: Lab, blocked: None) -> Iterator[Page]:
    with lab_ui(lab.name) as link, open_page(browser, link) as opened_page:
        yield opened_page


def wait_for_direct_tunnel(lab: Lab) -> None:
    def is_direct() -> bool:
        view = trace(lab, "hv1", "red-1", "red-3")
        return view["delivered"] and {*bridges(view["forth"]), *bridges(view["back"])} == {"br-1", "br-3"}

    until(is_direct, "the tunnel between hv1 and hv3 is used")


@pytest.mark.ci
def test_hosts_are_drawn_with_their_nodes(page: Page) -> None:
    show(page, "map/physical")
    wait_until_drawn(page, "[data-kind=host]", {"hv1", "hv2", "hv3"}, set())
    assert drawn(page, "[data-host=hv1]") == {"br-1", "red-1", "blue-1"}
    assert len(drawn(page, "", "link")) == 8


@pytest.mark.ci
def test_the_path_is_marked_up_to_the_rule_that_drops(page: Page, lab: Lab) -> None:
    wait_for_direct_tunnel(lab)
    show(page, f"path?from={NAME}/red-1&to={NAME}/red-3")
    expect(page.locator(".verdict")).to_contain_text(
        "the network delivers the packet from red-1:eth0 to the port of red-3:eth0"
    )
    assert drawn(page, ".path") == {"red-1", "br-1", "fabric", "br-3", "red-3"}
    show_path(page, "red-1", "red-2")
    expect(page.locator(".verdict.bad")).to_contain_text("quiet rule 1 (site.yaml:99)")
    assert drawn(page, ".blocked") == {"br-2"}
    expect(page.locator(".stage.stops a")).to_have_attribute("href", re.compile(rf"#edit/{NAME}\?line=99\b"))


def test_drops_are_shown_with_their_rule(page: Page, lab: Lab) -> None:
    show(page, "traffic")
    with lab.process("hv1", "ip", "netns", "exec", "red-1", "ping", "-i0.2", "-c600", "10.30.1.12") as ping:
        # The endpoint blue-1 has the same address as red-1.
        row = rows(page, "Traffic").filter(has_text=re.compile("red-1 10.30.1.11.*red-2 10.30.1.12.*icmp"))
        expect(row).to_contain_text(re.compile("blocked.*quiet rule 1.*site.yaml:99"))
        ping.terminate()


def test_dead_tunnels_mark_the_link_of_the_host_that_is_cut_off(page: Page, lab: Lab) -> None:
    show(page, f"map?select=node/{NAME}/fabric")
    expect(page.locator(".map-inspector")).to_be_visible()
    lab.ok("fail", "link", "hv3")
    try:
        expect(page.locator(".map-inspector")).to_contain_text(re.compile("degraded .*hv3"))
        wait_until_drawn(page, ".down", set(), {"br-3--fabric"})
        save_screenshot(page, "dead-tunnels")
    finally:
        lab.ok("heal")
    expect(page.locator("#map :is(.down, .degraded)")).to_have_count(0)
    wait_for_direct_tunnel(lab)
