"""The Traffic view merges the reports of many hosts, and says which reports are missing."""

import re
from collections.abc import Callable
from typing import Any

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser import assert_accessible, rows, save_screenshot, show
from tests.support.web_ui_map import show_path
from vswitchctl.model.views.traffic import HostTraffic, ObservedTraffic

pytestmark = pytest.mark.full


def report(host: str, port: int = 80, **fields: Any) -> dict[str, Any]:
    traffic = ObservedTraffic(
        topology="three-hosts",
        source="red-1:eth0",
        to="red-2:eth0",
        protocol="tcp",
        port=port,
        acl="web",
        rule=1,
        **{"verdict": "blocked", "direction": "in"} | fields,
    )
    return HostTraffic(host=host, traffic=(traffic,)).model_dump()


def test_all_hosts_are_listed_or_named_as_missing(open_ui: Callable[..., Page]) -> None:
    reports = [report(f"hv{number}", number) for number in range(2, 50)]
    reports[0]["gaps"] = ["the table is too large"]
    headers = {"Unreachable-Hosts": '"hv50";reason="it is silent"'}
    page = open_ui("map")
    page.route("**/api/v1/traffic", lambda route: route.fulfill(json=reports, headers=headers))
    show(page, "traffic")
    expect(page.get_by_text("48 rows")).to_be_visible()
    expect(page.locator(".traffic-gaps li")).to_contain_text(
        ["hv50: no report: it is silent", "hv2: the table is too large", "hv1: no report, because no daemon"]
    )
    assert_accessible(page)
    save_screenshot(page, "traffic-of-50-hosts")


def test_only_the_destination_can_take_back_its_verdict(open_ui: Callable[..., Page]) -> None:
    reports = [report("hv1", verdict="allowed", direction="out"), report("hv2")]
    page = open_ui("map")
    page.route("**/api/v1/traffic", lambda route: route.fulfill(json=reports))
    show(page, "traffic")
    expect(rows(page, "Traffic")).to_have_text([re.compile("blocked.*hv2.*now")])
    reports.pop()
    expect(rows(page, "Traffic")).to_have_text([re.compile(r"blocked.*hv2.*\d\d:\d\d$")])
    expect(rows(page, "Traffic")).to_contain_text("(generation 0)")
    reports.append(report("hv2", verdict="allowed", generation=1, line="web.yaml:7"))
    expect(rows(page, "Traffic").get_by_role("link")).to_have_text("web.yaml:7")
    expect(rows(page, "Traffic")).to_have_text([re.compile("allowed.*hv2.*now")])


def test_a_path_that_cannot_be_traced_says_why(open_ui: Callable[..., Page]) -> None:
    page = open_ui("path", expected=["status of 400.*/(trace|map:ends)"])
    for source, protocol, message in (
        ("10.30.1.11", "icmp", "enter one of these names: three-hosts/blue-1, three-hosts/red-1"),
        ("203.0.113.9", "icmp", "no uplink leads to it"),
        ("red-1", "tcp", "Enter the destination port"),
        ("red-1", "arp", 'cannot trace the protocol "arp"'),
    ):
        show_path(page, source, "192.0.2.1", protocol=protocol)
        expect(page.locator(".verdict.bad")).to_contain_text(message)
