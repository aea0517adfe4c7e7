"""The views and actions of the web UI give the right answers for a real site, also while parts of it fail."""

import os
import re
import signal
import subprocess
from contextlib import suppress

from playwright.sync_api import Browser, Page, expect

from tests.support.browser import (
    FAILED_REQUEST,
    assert_accessible,
    card,
    expect_no_problem,
    open_object,
    open_page,
    rows,
    show,
)
from tests.support.lab.labs import Lab
from tests.support.web_ui_map import item

VIEWS = {
    "overview": "3 of 3 working",
    "map": "db-3",
    "hosts": "userspace",
    "host/hv3": "Uplinks: eno1",
    "vms": "10.3.0.12, 10.2.0.12",
    "node/site/db-3": "tcp 5432",
    "networks": "103",
    "network/site/db": "app-2:eth1",
    "routers": "edge",
    "router/site/edge": "10.2.0.0/24",
    "acls": "tcp 5432",
    "acl/site/postgres": "db-3:eth0",
    "traffic": "Traffic",
    "events": "Message",
    "edit/site": "10.1.0.0/24",
    "history": "site",
    "find/10.2.0.13": "10.2.0.0/24",
}
"""The address of each view, and a text that the view shows after it has loaded."""


def ping_the_database(site: Lab, count: int) -> None:
    site.run("hv1", "ip", "netns", "exec", "web-1", "ping", f"-c{count}", "-i0.2", "-w30", "10.2.0.13")


def test_all_views_are_accessible_in_both_themes_and_fit_on_a_phone(page: Page) -> None:
    expect_no_problem(page)
    for address, text in VIEWS.items():
        show(page, address)
        expect(page.locator("main")).to_contain_text(text)
        expect(page.locator(".loading")).to_have_count(0)
        for theme, width in (("dark", 390), ("light", 1440)):
            page.emulate_media(color_scheme=theme, reduced_motion="reduce")
            page.set_viewport_size({"width": width, "height": 900})
            expect(page.locator("html")).to_have_attribute("data-theme", theme)
            assert_accessible(page)
            overflow = "elements => elements.map(element => element.scrollWidth - element.clientWidth)"
            assert page.locator("html, main").evaluate_all(overflow) == [0, 0], address


def test_a_capture_downloads_the_packets_of_another_host(page: Page, site: Lab) -> None:
    open_object(page, "db-3")
    dialog = page.get_by_role("dialog")
    page.get_by_role("button", name="Capture").click()
    dialog.get_by_label("Filter").fill("icmp")
    dialog.get_by_label("Duration").fill("200")
    dialog.get_by_role("button", name="Capture").click()
    expect(dialog).to_contain_text("Hosthv3")
    dialog.get_by_role("button", name="Continue in the background").click()
    show(page, "acls")
    ping_the_database(site, 3)
    expect(rows(page, "Rules").filter(has_text="icmp").locator("td").nth(5)).to_have_text(
        re.compile("^[1-9]")
    )
    page.get_by_role("button", name="Details").click()
    expect(dialog).to_contain_text(re.compile(r"Packets([6-9]|\d\d)"))
    with page.expect_download() as download:
        dialog.get_by_role("button", name="Stop").click()
    assert download.value.suggested_filename == "site-db-3-eth0.pcap"
    pcap = download.value.path().read_bytes()
    packets = subprocess.run(["tcpdump", "-nr", "-"], input=pcap, capture_output=True, check=True).stdout
    assert packets.count(b"10.1.0.11 > 10.2.0.13: ICMP echo request") >= 3
    assert packets.count(b"10.2.0.13 > 10.1.0.11: ICMP echo reply") >= 3


def verify(page: Page, result: str | re.Pattern[str]) -> None:
    page.get_by_role("button", name="Verify").click()
    expect(page.get_by_role("dialog")).to_contain_text(result)
    page.get_by_role("button", name="Close", exact=True).click()


def test_a_pulled_cable_is_one_problem_that_the_affected_objects_show(page: Page, site: Lab) -> None:
    reason = re.compile("eno1.*hv3.*no carrier")
    expect_no_problem(page)
    verify(page, "The flows match the topology")
    open_object(page, "db-3")
    site.ok("fail", "uplink", "hv3")
    try:
        expect(page.locator("#health.bad")).to_contain_text(reason)
        expect(card(page, "Health")).to_contain_text(re.compile("at risk.*no carrier"))
        verify(page, re.compile("The verification failed.*no carrier"))
        page.locator("#health").click()
        expect(card(page, "Problems").locator("li")).to_have_text(
            [re.compile("Check the cable of device eno1")]
        )
        card(page, "Problems").get_by_role("link", name="Show rack-br-hv3").click()
        expect(card(page, "Summary")).to_contain_text("in sync")
        expect(card(page, "Health")).to_contain_text(re.compile("^Healthdown.*no carrier"))
        open_object(page, "rack")
        expect(card(page, "Health")).to_contain_text(re.compile("^Healthdegraded.*no carrier"))
    finally:
        site.ok("heal")
    expect_no_problem(page)
    open_object(page, "rack-br-hv3")
    expect(card(page, "Health")).to_contain_text("Healthok")


def test_a_stopped_switch_marks_its_host(page: Page, site: Lab) -> None:
    switch_pid = site.machine("hv2").processes()["ovs"]
    open_object(page, "hv2")
    expect(card(page, "Health")).to_contain_text("Healthok")
    os.kill(switch_pid, signal.SIGSTOP)  # The daemon would restart a switch that has exited.
    try:
        expect(page.locator("#health.bad")).to_contain_text("ovs-vswitchd is stopped on host hv2")
        expect(card(page, "Health")).to_contain_text(re.compile("^Healthdown.*ovs-vswitchd is stopped"))
    finally:
        with suppress(ProcessLookupError):
            os.kill(switch_pid, signal.SIGCONT)
    expect_no_problem(page)


def test_lab_ui_changes_to_a_host_that_runs(browser: Browser, site_link: str, site: Lab) -> None:
    with open_page(browser, site_link, expected=[f"{FAILED_REQUEST}.*503"]) as page:
        try:
            site.ok("fail", "host", "hv1")
            expect(card(page, "Problems")).to_contain_text(re.compile("down.*hv1"))
            expect(page.locator("#health.bad")).to_contain_text("hv1")
            expect(page.locator("#live")).to_have_text("● live")
            show(page, "hosts")
            expect(rows(page, "Hosts").first).to_contain_text("hv1downstale")
            show(page, "map/physical")
            expect(item(page, "host/hv1")).to_have_class(re.compile(r"\bdown\b"))

            site.ok("fail", "host", "hv2")
            site.ok("fail", "daemon", "hv3")
            message = f"no host of lab {site.name} has a running daemon"
            expect(page.locator("#health.bad")).to_contain_text(
                f"The health of the network is unknown: {message}"
            )
            expect(page.locator("#live")).to_contain_text(message)
            refused = site.call("ui")
            assert refused.returncode != 0 and message in refused.stderr
        finally:
            site.ok("heal")  # The sockets of the restarted hosts have new paths.
        expect_no_problem(page)
        expect(page.locator("#live")).to_have_text("● live")
    ping_the_database(site, 1)
