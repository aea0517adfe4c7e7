"""The web UI shows the result of each assertion, and its editor cannot break one."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.browser import FAILED_REQUEST, expect_no_problem, open_page, show
from tests.support.browser_editor import button, editor, replace_text
from tests.support.lab.labs import Lab
from tests.support.lab.web_ui_site import SITE

HOLDING = 'expect:\n  never: {from: {interface: "web-1:eth0"}, to: {interface: "db-3:eth0"}, protocol: udp}\n'


@pytest.fixture
def page(browser: Browser, site_link: str) -> Iterator[Page]:
    with open_page(browser, site_link, expected=[f"{FAILED_REQUEST}.*422.*:plan"]) as opened_page:
        yield opened_page


def test_the_results_of_assertions_are_shown(page: Page, site: Lab) -> None:
    file = site.file.with_name("asserted.yaml")
    file.write_text(SITE + HOLDING)
    site.run("hv1", "vswitchctl", "apply", str(file), "--yes")
    try:
        expect_no_problem(page)
        page.get_by_role("button", name="Verify").click()
        holds = "never from interface web-1:eth0 to interface db-3:eth0, udp"
        expect(page.get_by_role("dialog").locator("li", has_text=holds)).to_contain_text("holds.")
        page.get_by_role("button", name="Close", exact=True).click()
        show(page, "edit/site")
        expect(editor(page)).to_contain_text("name: site")
        replace_text(page, SITE + HOLDING.replace("udp", "any").replace("web-1:eth0", "app-2:eth1"))
        button(page, "Preview the changes").click()
        expect(page.locator("body")).to_contain_text("is broken: app-2:eth1 reaches db-3:eth0")
    finally:
        site.run("hv1", "vswitchctl", "apply", str(site.file), "--yes", "--overwrite")
