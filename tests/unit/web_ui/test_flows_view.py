"""The view "Flows" in a browser, served by the REST API without a switch."""

from collections.abc import Callable
from dataclasses import replace

import pytest
from playwright.sync_api import Page, expect

from tests.support.api.served_tls import ServedTls
from tests.support.browser import FAILED_REQUEST, assert_accessible, rows, show
from tests.support.waiting import until
from vswitchctl.model.views.flow_query import FlowQuery
from vswitchctl.model.views.flows import FlowView

pytestmark = pytest.mark.full

OpenUi = Callable[..., Page]
MARKUP = "<img src=x onerror=alert(1)>"


def flow(number: int, **fields: object) -> FlowView:
    defaults = {
        "bridge": "br-1",
        "table": "ingress",
        "match": f"in_port={number}",
        "words": f"flow {number}.",
    }
    return FlowView.model_validate(defaults | fields).at(number.to_bytes(4))


def test_every_filter_reaches_the_daemon_and_stays_in_the_address(api: ServedTls, open_ui: OpenUi) -> None:
    api.service.flow_views = {"br-1": (flow(1, words=MARKUP, actions=MARKUP),)}
    page = open_ui("flows", expected=[FAILED_REQUEST])
    rows(page, "Flows").click()
    expect(page.get_by_role("dialog")).to_contain_text(f"Actions{MARKUP}")
    expect(page.locator("main img")).to_have_count(0)
    page.keyboard.press("Escape")
    page.get_by_text("More filters").click()
    assert_accessible(page)
    form = page.get_by_role("form", name="Filters")
    answers = {
        "Bridges": "br-1",
        "Ports": "red-1:eth0",
        "Tables": "0 acl_to",
        "Hit by packet": "tcp,tcp_dst=80",
        "Could match": "ip_dst=10.0.0.1  ip_src=10.0.0.2",
        "Has fields": "tcp_dst",
        "Cookie": "0x2a/0xff",
        "Host": ".",
        "Topology": "three-hosts",
        "Tenant": "red",
        "Network": "red-lan",
        "Object": "routers/a&b",
        "ACL": "web",
        "Rule number": "2",
    }
    for label, text in answers.items():
        form.get_by_label(label, exact=True).fill(text)
    form.get_by_label("Set of flows").select_option("Compiled")
    form.get_by_label("Order").select_option("Most bytes")
    query = FlowQuery(
        bridge="br-1",
        port="red-1:eth0",
        table="0,acl_to",
        packet="tcp,tcp_dst=80",
        has=("tcp_dst",),
        match=("ip_dst=10.0.0.1", "ip_src=10.0.0.2"),
        cookie="0x2a/0xff",
        topology="three-hosts",
        tenant="red",
        network="red-lan",
        entity="routers/a&b",
        acl="web",
        rule=2,
        source="desired",
        sort="bytes",
        limit=200,
    )
    until(lambda: query in api.service.queries, "the daemon gets all filters")
    assert "host=." in page.url
    page.reload()
    expect(form.get_by_label("Tables")).to_have_value("0 acl_to")
    expect(form.get_by_label("ACL")).to_be_visible()
    page.go_back()
    expect(form.get_by_label("Order")).to_have_value("")
    until(lambda: api.service.queries[-1] == replace(query, sort="table", limit=201), "the order is undone")

    show(page, "flows?bridge=br-11")
    expect(page.get_by_role("alert")).to_contain_text("bridge 'br-11' does not exist")
    show(page, "flows?brigde=br-1")
    expect(page.get_by_role("alert")).to_contain_text("brigde")
    page.get_by_role("link", name="Clear").click()
    expect(rows(page, "Flows")).to_contain_text(MARKUP)


def test_many_flows_come_in_pages_with_live_counters(api: ServedTls, open_ui: OpenUi) -> None:
    flows = [flow(number, age=10.0) for number in range(450)]
    api.service.flow_views = {"br-1": tuple(flows)}
    page = open_ui("flows")
    urls: list[str] = []
    page.on("request", lambda request: urls.append(request.url))
    first_row = rows(page, "Flows").first
    expect(first_row).to_contain_text("flow 0.")
    page.get_by_role("link", name="Next page").click()
    expect(first_row).to_contain_text("flow 200.")
    page.get_by_label("Bridges").fill("half typed")
    flows[200] = flow(200, age=14.0, packets=1234, bytes=500_000)
    api.service.flow_views = {"br-1": tuple(flows)}
    expect(first_row).to_contain_text("1,234500 kB1.0 Mbit/s")
    expect(page.get_by_label("Bridges")).to_have_value("half typed")
    page.get_by_role("link", name="Next page").click()
    expect(page.locator(".table-count")).to_have_text("50 rows")
    expect(page.get_by_role("link", name="Next page")).to_have_count(0)
    page.get_by_role("link", name="First page").click()
    expect(first_row).to_contain_text("flow 0.")
    assert api.service.queries[0].limit == 201
    assert {"limit=200" in url for url in urls if "/api/v1/flows" in url} == {True}


def test_a_tenant_sees_only_its_own_flows(api: ServedTls, open_ui: OpenUi) -> None:
    owners = ("red-1", "blue-1")
    flows = [flow(number, entity=f"three-hosts/nodes/{name}") for number, name in enumerate(owners)]
    api.service.flow_views = {"br-1": tuple(flows)}
    page = open_ui("flows", tenant="red")
    words = rows(page, "Flows").locator(".wrapping")
    expect(words).to_have_text(["flow 0."])
    show(page, "node/three-hosts/red-1")
    page.get_by_role("main").get_by_role("link", name="Flows", exact=True).click()
    expect(page.get_by_label("Ports")).to_have_value("three-hosts/red-1")
    expect(words).to_have_text(["flow 0."])
