"""The map and the path of a packet show real faults at their places."""

import os
import re
import signal
from contextlib import suppress

from playwright.sync_api import Page, expect

from tests.support.browser import save_screenshot, show
from tests.support.lab.labs import Lab
from tests.support.web_ui_map import drawn, show_path, wait_until_drawn
from vswitchctl.runtime.time_scale import scaled

RECOVERY_TIMEOUT_MS = scaled(120) * 1000


def wait_for_recovery(page: Page) -> None:
    expect(page.locator("#map :is(.down, .degraded, .unknown, .failed)")).to_have_count(
        0, timeout=RECOVERY_TIMEOUT_MS
    )


def test_a_pulled_cable_ends_the_path(page: Page, site: Lab) -> None:
    show_path(page, "web-1", "db-3")
    expect(page.locator(".verdict:not(.bad)")).to_contain_text("delivers the packet from web-1:eth0")
    site.ok("fail", "uplink", "hv3")
    try:
        verdict = page.locator(".verdict.bad")
        expect(verdict).to_contain_text(re.compile("eno1.*hv3.*no carrier"))
        expect(verdict).to_contain_text("Check the cable of device eno1")
        assert drawn(page, ".blocked") == {"rack-br-hv3"}
        wait_until_drawn(page, ".down", {"rack-br-hv3"}, {"rack--rack-br-hv3"})
        save_screenshot(page, "cable-path")
    finally:
        site.ok("heal")
    wait_for_recovery(page)
    expect(page.locator(".verdict:not(.bad)")).to_contain_text("delivers the packet from web-1:eth0")


def test_a_stopped_switch_marks_its_host(page: Page, site: Lab) -> None:
    show(page, "map?select=host/hv2")
    expect(page.locator(".map-inspector")).to_be_visible()
    switch_pid = site.machine("hv2").processes()["ovs"]
    os.kill(switch_pid, signal.SIGSTOP)  # The daemon would restart a switch that has exited.
    try:
        expect(page.locator(".map-inspector")).to_contain_text("down ovs-vswitchd is stopped")
        assert drawn(page, ".down") >= {"hv2", "br-hv2"}
        save_screenshot(page, "stopped-switch")
    finally:
        with suppress(ProcessLookupError):
            os.kill(switch_pid, signal.SIGCONT)
    wait_for_recovery(page)
