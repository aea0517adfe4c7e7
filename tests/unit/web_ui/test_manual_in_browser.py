"""The manual works in a browser without any other host, and is kept away from the web UI's token."""

import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Error, Page, expect

from tests.support.api.served_tls import ServedTls
from tests.support.browser import TIMEOUT_MS, assert_accessible, save_screenshot

pytestmark = [pytest.mark.ci, pytest.mark.usefixtures("manual_site")]


@pytest.fixture(params=["daemon", "disk"])
def reader(
    request: pytest.FixtureRequest, browser: Browser, api: ServedTls, manual_site: Path
) -> Iterator[Page]:
    """Open the index. Fail at the end if a request left the site or failed, or if the console complained."""
    base = f"{api.url}/manual/" if request.param == "daemon" else f"{manual_site.as_uri()}/"
    requests: list[str] = []
    complaints: list[str] = []
    page = browser.new_page(viewport={"width": 1440, "height": 900}, ignore_https_errors=True)
    page.set_default_timeout(TIMEOUT_MS)
    page.on("request", lambda sent: requests.append(sent.url))
    page.on("console", lambda message: complaints.append(message.text))
    page.on("pageerror", lambda error: complaints.append(error.message))
    try:
        page.goto(f"{base}index.html")
        yield page
    finally:
        page.context.close()
    assert f"{base}manual.css" in requests
    assert [url for url in requests if not url.startswith(base)] == []
    assert complaints == []


@pytest.mark.full
def test_a_reader_finds_a_page_by_searching(reader: Page) -> None:
    box = reader.get_by_role("searchbox")
    results = reader.locator("#results a")
    box.fill("How do I give a VM a fixed address?")
    box.press("Enter")
    expect(results.first).to_have_attribute("href", re.compile(r"^how-to/give-a-fixed-address\.html"))
    expect(reader.locator("#results mark").first).to_be_visible()
    save_screenshot(reader, "manual-search")

    box.fill("xyzzy*:^")  # The library has a query language, in which this is an error.
    expect(reader.get_by_role("status")).to_have_text("No section matches.")

    box.fill("wiregu")
    results.and_(reader.locator("[href^='how-to/encrypt-tunnels.html']")).first.click()
    expect(reader.locator("h1")).to_contain_text("encrypt")
    reader.go_back()
    expect(box).to_have_value("wiregu")
    expect(reader.locator("#results mark").first).to_have_text(re.compile("wireguard", re.IGNORECASE))


@pytest.mark.parametrize(
    ("query", "page"), [("--since", "reference/commands"), ("floating IP", "how-to/set-up-nat")]
)
@pytest.mark.full
def test_the_search_finds_options_and_tasks(reader: Page, query: str, page: str) -> None:
    reader.get_by_role("searchbox").fill(query)
    reader.get_by_role("searchbox").press("Enter")
    expect(reader.locator(f"#results li:nth-child(-n+3) a[href^='{page}.html']").first).to_be_visible()


def test_a_reader_finds_a_section_by_the_sidebar_and_the_outline(reader: Page) -> None:
    sidebar = reader.get_by_role("navigation", name="Pages", exact=True)
    sidebar.get_by_text("Concepts", exact=True).click()
    sidebar.locator("[href='concepts/model.html']").click()
    expect(sidebar.locator("[aria-current=page]")).to_have_attribute("href", "model.html")
    reader.wait_for_load_state()
    assert reader.locator("main img").first.evaluate("picture => picture.naturalWidth") > 100
    save_screenshot(reader, "manual-page")
    reader.get_by_role("navigation", name="On this page").get_by_role("link").last.click()
    expect(reader.locator(":target")).to_be_in_viewport()


@pytest.mark.full
@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_the_manual_is_accessible(browser: Browser, manual_site: Path, scheme: str) -> None:
    with browser.new_context(color_scheme=scheme, viewport={"width": 1440, "height": 900}) as context:
        page = context.new_page()
        for address in ("how-to/set-up-nat.html", "search.html?q=port+forward"):
            page.goto(f"{manual_site.as_uri()}/{address}", timeout=TIMEOUT_MS)
            assert_accessible(page)


def test_a_page_of_the_manual_cannot_read_the_token(open_ui: Callable[..., Page], api: ServedTls) -> None:
    read_storage = "Object.values(sessionStorage).join()"
    page = open_ui()
    token = page.evaluate(read_storage)
    assert token

    page.goto(f"{api.url}/manual/search.html")
    with pytest.raises(Error, match="sandboxed"):
        page.evaluate(read_storage)

    page.goto(f"{api.url}/ui/")
    assert page.evaluate(read_storage) == token
    expect(page.locator("#live")).to_contain_text("●")
