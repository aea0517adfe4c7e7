"""An operator diagnoses and migrates real VMs in the web UI."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.browser import (
    RECOVERY_TIMEOUT_MS,
    assert_accessible,
    card,
    lab_ui,
    open_object,
    open_page,
    rows,
    save_screenshot,
    show,
)
from tests.support.migration.guests import GuestLab
from tests.support.waiting import until

WEB_MAC = "52:54:00:aa:00:02"


@pytest.fixture(scope="module")
def page(browser: Browser, hosts: GuestLab, at_home: None) -> Iterator[Page]:
    with lab_ui(hosts.name) as link, open_page(browser, link) as opened_page:
        yield opened_page


def test_find_why_a_vm_has_no_network(page: Page, hosts: GuestLab) -> None:
    until(lambda: hosts.pinged("web"), "the VM replies")
    hosts.virsh("hv2", "domif-setlink", "web", WEB_MAC, "down")
    try:
        assert not hosts.pinged("web")
        page.get_by_role("navigation", name="Main").get_by_role("link", name="VMs").click()
        row = rows(page, "VMs").filter(has_text="10.1.0.20")
        expect(row).to_contain_text("down", timeout=RECOVERY_TIMEOUT_MS)
        row.get_by_role("link").first.click()
        expect(card(page, "Health")).to_contain_text("whose link is set to down")
        expect(card(page, "Health")).to_contain_text(f"virsh domif-setlink web {WEB_MAC} up")
        assert_accessible(page)
        save_screenshot(page, "vm-without-network")
    finally:
        hosts.virsh("hv2", "domif-setlink", "web", WEB_MAC, "up")
    until(lambda: hosts.pinged("web"), "the remedy has worked")
    expect(card(page, "Health")).to_contain_text("Healthok", timeout=RECOVERY_TIMEOUT_MS)


def move_web(page: Page, hosts: GuestLab, action: str, source: str, destination: str) -> None:
    # `GuestLab.migrate_command` explains why an emulated VM needs this downtime.
    hosts.virsh(source, "migrate-setmaxdowntime", "web", "5000")
    page.get_by_role("button", name=action).click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Destination host").select_option(destination)
    assert_accessible(page)
    save_screenshot(page, f"{action}-form")
    dialog.get_by_role("button", name=action).click()
    close = dialog.get_by_role("button", name="Close", exact=True)
    expect(close).to_be_visible(timeout=RECOVERY_TIMEOUT_MS)
    expect(dialog).to_contain_text(re.compile(rf"doneweb → {destination}.*Downtime\d+ ms"))
    assert_accessible(page)
    save_screenshot(page, f"{action}-result")
    close.click()
    assert "web" in hosts.virsh(destination, "list", "--name", "--state-running").split()
    assert "web" not in hosts.virsh(source, "list", "--name").split()
    until(lambda: hosts.pinged("web"), "the VM replies on its new host")


def test_migrate_a_vm_and_evacuate_its_new_host(page: Page, hosts: GuestLab) -> None:
    open_object(page, "web")
    move_web(page, hosts, "Migrate", "hv2", "hv3")
    expect(rows(page, "Migrations").first).to_contain_text("hv2hv3finished")
    card(page, "Summary").get_by_role("link", name="hv3").click()
    move_web(page, hosts, "Evacuate", "hv3", "hv2")
    expect(card(page, "VMs and namespaces")).not_to_contain_text("10.1.0.20")


def test_dead_tunnels_degrade_the_overlay(page: Page, hosts: GuestLab) -> None:
    show(page, "node/moving/fabric")
    hosts.ok("fail", "link", "hv3")
    try:
        expect(card(page, "Health")).to_contain_text(re.compile("^Healthdegraded.*hv3"))
        page.locator("#health").click()
        expect(card(page, "Problems")).to_contain_text("hv3")
        page.go_back()
    finally:
        hosts.ok("heal")
    expect(card(page, "Health")).to_contain_text("Healthok", timeout=RECOVERY_TIMEOUT_MS)
