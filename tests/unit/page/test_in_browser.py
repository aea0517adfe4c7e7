"""The web page in a browser before the REST API alone: tokens, folded hosts, and what a new picture keeps."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

import pytest
import yaml
from playwright.sync_api import Browser, Page, expect, sync_playwright

from tests.support.api.memory_service import Stored
from tests.support.api.served_api import document
from tests.support.api.served_tls import ServedTls, served_tls
from tests.support.browser import CHROMIUM, drawn, drawn_names, save_screenshot
from tests.support.paths import ROOT
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.health import Health, HealthView
from vswitchctl.model.views.tokens import Role
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.time_scale import scaled

pytestmark = pytest.mark.default  # These tests need Chromium.

NAME = "three-hosts"
DOCUMENT: dict[str, Any] = yaml.safe_load((ROOT / f"topologies/{NAME}.yaml").read_text())

expect.set_options(timeout=scaled(20) * 1000)


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-sandbox"])
        yield browser
        browser.close()


@pytest.fixture
def api(browser: Browser) -> Iterator[ServedTls]:
    with served_tls() as served:
        apply(served)
        yield served
        for context in browser.contexts:
            context.close()


def apply(api: ServedTls, **nodes: Any) -> None:
    body = {**DOCUMENT, "nodes": DOCUMENT["nodes"] | nodes}
    api.service.all[NAME] = Stored(TopologyDocument(topology=Topology.model_validate(body)), 1)


def opened(browser: Browser, api: ServedTls, address: str = "", **token: Any) -> Page:
    page = browser.new_page(ignore_https_errors=True)
    page.goto(f"{api.url}/ui/#{address}")
    page.locator("#token").fill(api.secret(**token))
    page.locator("#token").press("Enter")
    expect(page.locator("#live")).to_contain_text("●")
    return page


def links(page: Page) -> set[tuple[str, str]]:
    """Ends of what is drawn as a link."""
    ends = "one => [one.source().id(), one.target().id()].sort()"
    found = page.evaluate(f"document.querySelector('#map')._cyreg.cy.edges().map({ends})")
    return {(a.removeprefix(f"{NAME}/"), b.removeprefix(f"{NAME}/")) for a, b in found}


def test_the_page_of_a_tenant_is_calm(browser: Browser, api: ServedTls) -> None:
    """It may ask neither for hosts nor for events."""
    page = opened(browser, api, f"node/{NAME}/red-1", tenant="red")
    expect(page.locator("#live")).to_have_text("● updated every 20 seconds")
    expect(page.locator("#health")).not_to_contain_text("hv")
    expect(page.locator("#panel")).to_contain_text("10.30.1.11")
    expect(page.locator("#panel [role=alert]")).to_have_count(0)


def test_links_lead_to_a_folded_host_and_back_to_its_bridge(browser: Browser, api: ServedTls) -> None:
    page = opened(browser, api)
    before = links(page)
    assert ("br-1", "fabric") in before
    page.locator("#fold").click()
    assert links(page) == {(f"host:hv{number}", "fabric") for number in (1, 2, 3)}
    page.locator("#fold").click()
    assert links(page) == before


def test_enter_opens_what_the_whole_text_finds_however_fast_it_is_typed(
    browser: Browser, api: ServedTls
) -> None:
    page = opened(browser, api)
    # In one go, as events of a busy browser: the panel has had no turn between the letters.
    page.locator("#search").evaluate("""search => {
        for (const text of ["b", "bl", "red-2"]) {
            search.value = text;
            search.dispatchEvent(new Event("input"));
        }
        search.dispatchEvent(new KeyboardEvent("keydown", { key: "Enter" }));
    }""")
    expect(page.locator("#panel h2")).to_contain_text("red-2 namespace")


def test_a_new_picture_keeps_the_highlight_and_renews_the_panel(browser: Browser, api: ServedTls) -> None:
    page = opened(browser, api, f"node/{NAME}/red-1")
    selected = "document.querySelector('#map')._cyreg.cy.$('.selected').map(one => one.id())"
    expect(page.locator("#panel")).to_contain_text("10.30.1.11")
    moved = {"eth0": {"network": "red-lan", "ip": "10.30.1.99/24"}}
    apply(api, **{"red-1": {"kind": "namespace", "tenant": "red", "interfaces": moved}})
    page.evaluate("window.dispatchEvent(new Event('online'))")
    expect(page.locator("#panel")).to_contain_text("10.30.1.99")
    assert page.evaluate(selected) == [f"{NAME}/red-1"]


def test_an_edit_outlives_a_look_at_another_panel(browser: Browser, api: ServedTls) -> None:
    page = opened(browser, api, f"edit/{NAME}", role=Role.OPERATOR)
    text = page.locator("textarea")
    expect(text).not_to_have_value("")
    stored = text.input_value()
    text.fill(stored + "# mine\n")
    page.get_by_role("tab", name="Find").click()
    expect(text).to_have_count(0)
    page.get_by_role("tab", name="Edit").click()
    expect(text).to_have_value(stored + "# mine\n")
    page.get_by_role("button", name="Discard the edits").click()
    expect(text).to_have_value(stored)
    for encoding in ("utf-8", "utf-16"):
        file = {"name": "site.yaml", "mimeType": "", "buffer": f"name: größe-{encoding}\n".encode(encoding)}
        page.locator("input[type=file]").set_input_files(file)
        expect(text).to_have_value(f"name: größe-{encoding}\n")


def test_drops_of_more_hosts_than_a_browser_has_connections(browser: Browser, api: ServedTls) -> None:
    hosts = [{"name": f"hv{number}", "status": "in-sync", "reason": ""} for number in range(1, 9)]
    drop = {
        "sentence": "blocked by acl web",
        "entered": "red-1:eth0",
        "packet": "icmp",
        "packets_per_second": 2.5,
    }
    page = opened(browser, api)
    page.route("**/api/v1/hosts", lambda route: route.fulfill(json=hosts))
    page.route("**/api/v1/trace/live?*", lambda route: route.fulfill(body=f"{json.dumps(drop)}\n\n"))
    page.get_by_role("tab", name="Drops").click()
    for host in hosts:
        expect(
            page.locator("#panel li", has_text=f"On host {host['name']}, received from red-1:eth0: icmp")
        ).to_be_visible()


def test_a_destroyed_topology_is_among_the_changes_and_comes_back(browser: Browser, api: ServedTls) -> None:
    with api.client(api.secret(role=Role.OPERATOR)) as http:
        http.put("/topologies/pair?wait=20", json=document()).raise_for_status()
        http.delete("/topologies/pair?wait=20").raise_for_status()
    page = opened(browser, api, "changes", role=Role.OPERATOR)
    entry = page.locator("#panel li", has_text="pair generation 2 destroyed")
    expect(entry).to_contain_text("hv1")
    entry.get_by_role("button", name="Preview restoring the topology").click()
    page.once("dialog", lambda dialog: dialog.accept())
    entry.get_by_role("button", name="Roll back to generation 1").click()
    expect(page.locator("#panel li", has_text="pair generation 3 (current)")).to_be_visible()


def test_events_of_all_hosts_go_on_over_a_lost_connection(browser: Browser, api: ServedTls) -> None:
    def event(host: str, number: int) -> dict[str, Any]:
        time = f"2026-01-31T12:00:{number:02}Z"
        return {"host": host, "number": number, "time": time, "kind": "port.gone", "topology": NAME,
                "entity": "nodes/red-1", "message": f"port {number} of {host} is gone"}  # fmt: skip

    known = [event("hv1", 1), event("hv2", 2)]
    page = browser.new_page(ignore_https_errors=True)
    page.route("**/api/v1/events:latest?*", lambda route: route.fulfill(json=known))
    page.goto(f"{api.url}/ui/#events")
    page.locator("#token").fill(api.secret())
    page.locator("#token").press("Enter")
    items = page.locator("#panel li")
    expect(items).to_have_count(2)
    expect(items.first).to_contain_text("port 2 of hv2 is gone")
    page.context.set_offline(True)
    known[:] = [event("hv2", 2), event("hv3", 3)]
    page.context.set_offline(False)
    expect(items).to_have_count(3)
    expect(items.first).to_contain_text("port 3 of hv3 is gone")


def test_a_click_lists_a_folded_host_and_a_double_click_unfolds_it(browser: Browser, api: ServedTls) -> None:
    page = opened(browser, api)
    page.locator("#fold").click()
    host = "document.querySelector('#map')._cyreg.cy.getElementById('host:hv2')"
    at = page.evaluate(f"{host}.renderedPosition()")
    box = page.locator("#map").bounding_box()
    assert box is not None
    place = box["x"] + at["x"], box["y"] + at["y"]
    page.mouse.click(*place)
    expect(page.locator("#panel h2")).to_contain_text("“hv2”")
    page.mouse.dblclick(*place)
    page.wait_for_function(f"() => {host}.hasClass('box')")
    assert page.evaluate(f"{host}.renderedPosition()") == pytest.approx(at)


def fault(kind: str, entity: str, reason: str, **fields: Any) -> HealthView:
    defaults = {"host": "hv1", "name": "part", "health": Health.DOWN, "remedy": "Repair it.", "cause": reason}
    return HealthView(topology=NAME, kind=kind, entity=entity, reason=reason, **defaults | fields)


def opened_healthy(browser: Browser, api: ServedTls) -> Page:
    """Open the web UI of a topology that needs no other host than the one that serves it."""
    topology = Topology.model_validate({"name": NAME, "nodes": {"br-1": {"kind": "bridge"}}})
    api.service.all[NAME] = Stored(TopologyDocument(topology=topology), 1)
    page = opened(browser, api)
    expect(page.locator("#health")).to_contain_text("All is well")
    return page


def test_a_tenant_sees_the_faults_of_its_own_parts_only(browser: Browser, api: ServedTls) -> None:
    page = opened(browser, api, "trouble", tenant="red")
    expect(page.locator("#health")).to_contain_text("No fault found in your")
    reason = "<img src=x> has not requested its lease"
    api.service.health_views = (
        fault("vm-interface", "interfaces/red-1:eth0", reason),
        fault("vm-interface", "interfaces/blue-1:eth0", "blue-1 has a wrong address"),
    )
    expect(page.locator("#health.bad")).to_have_text(reason)
    expect(page.locator("#panel li")).to_have_text([f"down: {reason}Repair it.Show the node"])
    assert drawn_names(page, ".down") == {"red-1"}
    page.get_by_role("button", name="Show the node").click()
    expect(page.locator("#panel dl")).to_contain_text(f"down: {reason}Repair it.")
    assert not page.locator("#panel img, #health img").count()
    api.service.health_views = ()
    expect(page.locator("#health")).to_have_class(re.compile(r"^health ?$"))
    assert not drawn_names(page, ".down")


def test_dead_tunnels_mark_the_link_of_the_host_that_is_cut_off(browser: Browser, api: ServedTls) -> None:
    tunnels = [
        fault("tunnel", f"hosts/{peer}", f"{host} lost {peer}", host=host, name=peer)
        for other in ("hv1", "hv2")
        for host, peer in ((other, "hv3"), ("hv3", other))
    ]
    page = opened(browser, api)
    page.route("**/health?*", lambda route: route.fulfill(json=[view.model_dump() for view in tunnels]))
    expect(page.locator("#health.bad")).to_contain_text("lost hv3")
    assert drawn_names(page, ".down") == {"br-3--fabric"}
    assert drawn_names(page, ".degraded") == {"br-3", "fabric"}
    page.locator("#fold").click()
    assert drawn(page, "edge.down") == [f"host:hv3--{NAME}/fabric"]


def test_a_missing_vlan_marks_the_cable_of_the_host_that_lacks_it(browser: Browser, api: ServedTls) -> None:
    site = {**yaml.safe_load((ROOT / "topologies/site.yaml").read_text()), "name": NAME}
    api.service.all[NAME] = Stored(TopologyDocument(topology=Topology.model_validate(site)), 1)
    vlans = [
        fault("vlan", f"nodes/rack-br-{host}", "VLAN 102 is missing", host=host, name=f"102 to {peer}")
        for other in ("hv1", "hv3")
        for host, peer in ((other, "hv2"), ("hv2", other))
    ]
    page = opened(browser, api, f"node/{NAME}/rack")
    page.route("**/health?*", lambda route: route.fulfill(json=[view.model_dump() for view in vlans]))
    expect(page.locator("#panel dl")).to_contain_text("degraded: VLAN 102 is missing")
    assert drawn_names(page, ".down") == {"rack--rack-br-hv2"}
    assert drawn_names(page, ".degraded") == {"rack", "rack-br-hv2"}


def test_the_header_does_not_look_fine_while_the_health_is_unknown(browser: Browser, api: ServedTls) -> None:
    page = opened_healthy(browser, api)
    page.route("**/health?*", lambda route: route.fulfill(status=503, json={"detail": "overloaded"}))
    expect(page.locator("#health.bad")).to_have_text("The health of the network is unknown: overloaded")
    page.route("**/health?*", lambda route: route.fulfill(status=404, json={"detail": "no such route"}))
    expect(page.locator("#health.unknown")).to_contain_text("too old to report health")


def test_the_status_is_requested_less_often_than_the_health(browser: Browser, api: ServedTls) -> None:
    page = opened_healthy(browser, api)
    urls: list[str] = []
    page.on("request", lambda request: urls.append(request.url))
    for _ in range(3):
        page.wait_for_event("request", lambda request: "/health?" in request.url)
    assert not [url for url in urls if url.endswith(("/status", "/doctor"))]
    with page.expect_request("**/status"):
        api.service.health_views = (fault("dhcp", "networks/red-lan", "dnsmasq is stopped"),)
    expect(page.locator("#health.bad")).to_contain_text("dnsmasq is stopped")
    assert drawn_names(page, ".degraded") == {"host:hv1"}


def test_a_note_is_shown_and_does_not_prevent_a_plan(browser: Browser, api: ServedTls) -> None:
    page = opened(browser, api, f"edit/{NAME}", role=Role.OPERATOR)
    expect(page.locator("textarea")).not_to_have_value("")
    unused_acl = {"unused": [{"direction": "in", "action": "allow"}]}
    page.locator("textarea").fill(
        yaml.safe_dump({"name": "small", "nodes": {"br0": {"kind": "bridge"}}, "acls": unused_acl})
    )
    page.get_by_role("button", name="Preview the changes").click()
    expect(page.get_by_role("button", name="Apply")).to_be_visible()
    note = page.locator("#panel button.item", has_text="note: ")
    expect(note).to_contain_text("unused")
    expect(note).not_to_have_class(re.compile("bad|warn"))
    save_screenshot(page, "note")
