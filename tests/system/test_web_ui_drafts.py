"""Typed text survives whatever happens to the page, and each failure of a change is shown."""

import os
import re
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.browser import FAILED_REQUEST, rows, served_ui, show
from tests.support.browser_editor import (
    button,
    downloaded_text,
    editor,
    preview,
    replace_text,
)
from tests.support.browser_forms import roll_back
from tests.support.daemon.stack import Stack
from tests.support.daemon.web_ui import page_of, run_script
from tests.support.waiting import until

SITE = """\
name: shop
networks:
  lan: {subnets: 10.1.0.0/24}
nodes:
  br0: {kind: bridge}
  a: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.1.0.1/24, acls: web}}}
acls:
  web:
    - {direction: in, action: allow, protocol: tcp, ports: 80}
"""
MY_RULE = "    - {direction: in, action: allow, protocol: tcp, ports: 22}\n"
ADD_RULE = "vswitchctl acl add web --from any --tcp 443 --action allow"


@pytest.fixture
def shop(stack: Stack, tmp_path: Path) -> Stack:
    (tmp_path / "shop.yaml").write_text(SITE)
    stack.apply(tmp_path / "shop.yaml")
    return stack


def open_editor(page: Page) -> None:
    show(page, "edit/shop")
    expect(editor(page)).to_contain_text("name: shop")


def test_a_draft_survives_a_restart_of_the_command(shop: Stack, browser: Browser) -> None:
    env = {**os.environ, "VSWITCHCTL_RUN_DIR": str(shop.run_dir)}
    context = browser.new_context()
    for is_first in (True, False):
        with served_ui("ui", env=env) as link, context.new_page() as page:
            page.goto(link)
            open_editor(page)
            if is_first:
                replace_text(page, SITE + MY_RULE)
                until(lambda: page.evaluate("localStorage.length"), "the draft is stored")
            assert downloaded_text(page) == SITE + MY_RULE
    context.close()


def test_undo_takes_back_only_the_own_typing(shop: Stack, browser: Browser) -> None:
    with page_of(browser, shop) as page:
        open_editor(page)
        run_script(shop, ADD_RULE)
        expect(editor(page)).to_contain_text("443")
        editor(page).press("Control+End")
        editor(page).press_sequentially("# Mine")
        for _ in range(3):
            editor(page).press("Control+z")
        assert downloaded_text(page) == run_script(shop, "vswitchctl export shop")


def test_two_rules_at_one_place_are_merged_and_a_contradiction_is_marked(
    shop: Stack, browser: Browser, tmp_path: Path
) -> None:
    with page_of(browser, shop) as page:
        open_editor(page)
        replace_text(page, SITE + MY_RULE)
        run_script(shop, ADD_RULE)
        button(page, "Merge both changes").click()
        merged = run_script(shop, "vswitchctl export shop") + MY_RULE
        assert downloaded_text(page) == merged

        replace_text(page, merged.replace("ports: 80", "ports: 81"))
        file = tmp_path / "shop.yaml"
        run_script(shop, f"vswitchctl export shop | sed s/80/82/ >{file}; vswitchctl apply {file} --yes")
        button(page, "Merge both changes").click()
        assert re.search(r"<<< yours\n.*81}\n=+\n.*82}\n>+ applied\n.*443.*\n.*22}", downloaded_text(page))
        expect(page.get_by_role("main")).to_contain_text("Your edits conflict with the applied change")
        button(page, "Discard the edits").click()  # The browser's question is declined.
        expect(editor(page)).to_contain_text("ports: 81")


def test_a_failure_is_shown_after_its_dialog_was_closed(shop: Stack, browser: Browser) -> None:
    with page_of(browser, shop, expected=[f"{FAILED_REQUEST}.*412"]) as page:
        held = []

        def hold(route):
            held.append(route)

        page.route("**/topologies/shop?*", hold)
        open_editor(page)
        replace_text(page, SITE + MY_RULE)
        with page.expect_request(lambda request: request.method == "PUT"):
            button(preview(page), "Apply").click()
        page.keyboard.press("Escape")
        run_script(shop, ADD_RULE)
        expect(button(page, "Merge both changes")).to_be_visible()
        held[0].continue_()
        expect(page.get_by_role("alert")).to_contain_text("The change of topology shop has failed")
        expect(editor(page)).to_contain_text("ports: 22")


def test_an_undo_notices_a_confirmation_and_can_follow_a_restore(shop: Stack, browser: Browser) -> None:
    with page_of(browser, shop) as page:
        page.clock.set_system_time("2001-01-01")
        page.reload()
        open_editor(page)
        replace_text(page, SITE + MY_RULE)
        dialog = preview(page)
        button(dialog, "Apply").click()
        expect(dialog.get_by_role("timer")).to_have_text(re.compile(r"^[45]:\d\d$"))
        button(dialog, "Undo…").click()
        undo = dialog.get_by_role("button", name="Roll back to generation")
        expect(undo).to_be_visible()
        run_script(shop, "vswitchctl confirm shop")
        undo.click()
        expect(dialog).to_contain_text("has confirmed the change")
        button(dialog, "Cancel").click()

        run_script(shop, "vswitchctl destroy shop --yes")
        show(page, "history")
        button(page, "Restore…").first.click()
        roll_back(page)
        button(page, "Undo the last change").click()
        undo.click()
        expect(dialog).to_contain_text("Topology shop was destroyed")


def test_an_opened_file_belongs_to_the_topology_that_it_names(shop: Stack, browser: Browser) -> None:
    text = "name: other\nnodes:\n  br1: {kind: bridge}  # The only bridge."
    with page_of(browser, shop) as page:
        open_editor(page)
        file = {"name": "other.yaml", "mimeType": "", "buffer": text.encode()}
        page.locator("input[type=file]").set_input_files(file)
        expect(page.get_by_label("Topology", exact=True).locator(":checked")).to_have_text(
            "New topology (edited)"
        )
        editor(page).press("Control+End")
        editor(page).press("Enter")
        run_script(shop, ADD_RULE)
        preview(page)
        button(page, "Cancel").click()
        expect(button(page, "Merge both changes")).to_have_count(0)
        assert downloaded_text(page) == f"{text}\n  "


def test_an_older_file_names_the_file_that_it_may_undo(shop: Stack, browser: Browser, tmp_path: Path) -> None:
    (tmp_path / "newer.yaml").write_text(SITE + MY_RULE)
    shop.apply(tmp_path / "newer.yaml")
    with page_of(browser, shop) as page:
        open_editor(page)
        page.locator("input[type=file]").set_input_files(tmp_path / "shop.yaml")
        expect(editor(page)).not_to_contain_text("ports: 22")
        expect(preview(page)).to_contain_text(
            re.compile(r"Generation \d+ by .* is newer than your file.*ACL web")
        )


def test_every_rollback_stays_on_display_and_a_change_that_timed_out_needs_a_timer(
    shop: Stack, browser: Browser, tmp_path: Path
) -> None:
    (tmp_path / "mine.yaml").write_text(SITE + MY_RULE)
    with page_of(browser, shop) as page:
        open_editor(page)
        run_script(shop, f"vswitchctl apply {tmp_path}/mine.yaml --yes --no-wait --confirm 1")
        timed_out = page.get_by_text("was not confirmed in time, so it was rolled back")
        expect(timed_out).to_be_visible()

        show(page, "history")
        button(page, "Undo the last change").click()
        dialog = page.get_by_role("dialog")
        expect(dialog).to_contain_text("comes back only with a timer")
        expect(dialog.get_by_role("option", name="Apply without a timer")).to_be_disabled()
        button(dialog, "Apply").click()
        expect(dialog.get_by_role("timer")).to_be_visible()
        button(dialog, "Decide later").click()
        assert "ports: 22" in run_script(shop, "vswitchctl export shop")

        run_script(shop, "vswitchctl rollback shop --yes")
        page.reload()
        by_hand = page.get_by_text("Topology shop was rolled back by")
        expect(by_hand).to_be_visible()
        expect(timed_out).to_be_visible()
        button(page, "Dismiss").first.click()
        page.reload()
        expect(timed_out).to_be_visible()
        expect(by_hand).to_have_count(0)

        button(rows(page, "History").filter(has_text="timed out").first, "Diff").click()
        button(page, "Open in the editor").click()
        assert downloaded_text(page) == SITE + MY_RULE
