"""A draft outlives a reload and a token, and only its author can read it."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser import open_page
from tests.support.browser_editor import button, editor
from tests.support.waiting import until
from vswitchctl.model.views.tokens import NewToken, Role
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.full  # These tests need Chromium.

NOTE = "# Ask about ticket 4711"


def read_storage(page: Page) -> str:
    return page.evaluate("JSON.stringify([localStorage, sessionStorage])")


def test_a_draft_returns_only_to_its_author_and_ends_with_a_logout(browser, api) -> None:
    def create(name: str) -> str:
        return api.tokens.create(NewToken(name=name, role=Role.OPERATOR)).secret

    def revoke() -> None:
        (token,) = api.tokens.tokens()
        api.tokens.revoke(token.id)

    def replace_token(name: str) -> None:
        revoke()
        page.get_by_label("Token").fill(create(name))
        page.get_by_label("Token").press("Enter")
        expect(page.get_by_title(f"token {name}")).to_be_visible()
        expect(editor(page)).to_contain_text("name: small")

    with api.client(create("setup")) as http:
        text, headers = "name: small\nnodes: {br0: {kind: bridge}}\n", {"content-type": "application/yaml"}
        http.put("/topologies/small?wait=20&file=s.yaml", content=text, headers=headers).raise_for_status()
    revoke()
    link = f"{api.url}/ui/#edit/small"
    with open_page(browser, link, create("first"), ["status of 401", "net::ERR_.*/api/"]) as page:
        editor(page).press("Control+Home")
        page.keyboard.insert_text(f"{NOTE}\n")
        until(lambda: "vswitchctl.draft" in read_storage(page), "the draft is stored")
        assert "4711" not in read_storage(page)
        page.reload()
        expect(editor(page)).to_contain_text(NOTE)
        replace_token("first")
        expect(editor(page)).to_contain_text(NOTE)
        replace_token("second")
        expect(editor(page)).not_to_contain_text(NOTE)
        replace_token("first")
        expect(editor(page)).to_contain_text(NOTE)

        page.once("dialog", lambda question: question.accept())
        with page.expect_event("load"):
            button(page, "Log out").click()
        assert "vswitchctl.draft" not in read_storage(page)


def test_a_draft_returns_after_its_token_has_expired(browser, api) -> None:
    lasting = api.tokens.create(NewToken(name="setup", role=Role.OPERATOR)).secret
    with api.client(lasting) as http:
        text, headers = "name: small\nnodes: {br0: {kind: bridge}}\n", {"content-type": "application/yaml"}
        http.put("/topologies/small?wait=20&file=s.yaml", content=text, headers=headers).raise_for_status()
    brief = api.tokens.create(NewToken(name="carol", role=Role.OPERATOR, lifetime=round(scaled(8))))
    link = f"{api.url}/ui/#edit/small"
    with open_page(browser, link, brief.secret, ["status of 401", "net::ERR_.*/api/"]) as page:
        type_line(page, NOTE)
        expect(page.get_by_role("alert")).to_contain_text("expired", timeout=1000 * scaled(40))
        expect(page.get_by_role("main")).to_contain_text("Your edits return")
        (expired,) = (token for token in api.tokens.tokens() if token.name == "carol")
        api.tokens.revoke(expired.id)
        page.get_by_label("Token").fill(api.tokens.create(NewToken(name="carol", role=Role.OPERATOR)).secret)
        page.get_by_label("Token").press("Enter")
        expect(editor(page)).to_contain_text(NOTE)


@pytest.fixture
def tabs(browser, api) -> Iterator[list[Page]]:
    """Open the editor in two tabs of one browser, under one name."""
    secret = api.tokens.create(NewToken(name="carol", role=Role.OPERATOR)).secret
    with api.client(secret) as http:
        text, headers = "name: small\nnodes: {br0: {kind: bridge}}\n", {"content-type": "application/yaml"}
        http.put("/topologies/small?wait=20&file=s.yaml", content=text, headers=headers).raise_for_status()
    with browser.new_context(ignore_https_errors=True) as context:
        pages = [context.new_page(), context.new_page()]
        for page in pages:
            page.goto(f"{api.url}/ui/#edit/small")
            page.get_by_label("Token").fill(secret)
            page.get_by_label("Token").press("Enter")
            expect(editor(page)).to_contain_text("name: small")
        yield pages


def type_line(page: Page, line: str) -> None:
    stored = read_storage(page)
    editor(page).press("Control+Home")
    page.keyboard.insert_text(f"{line}\n")
    until(lambda: read_storage(page) != stored, "the draft is stored")


def test_two_tabs_keep_the_text_of_both(tabs) -> None:
    first, second = tabs
    type_line(first, NOTE)
    expect(editor(second)).to_contain_text(NOTE)
    type_line(second, "# From the second tab")
    expect(editor(first)).to_contain_text("# From the second tab")
    first.reload()
    expect(editor(first)).to_contain_text(f"# From the second tab{NOTE}")

    first.once("dialog", lambda question: question.accept())
    button(first, "Discard the edits").click()
    expect(editor(second)).not_to_contain_text(NOTE)


def test_a_logout_reaches_the_other_tabs(tabs) -> None:
    first, second = tabs
    type_line(second, NOTE)
    first.on("dialog", lambda question: question.accept())
    button(first, "Log out").click()
    expect(second.get_by_label("Token")).to_be_visible()
    assert "vswitchctl.draft" not in read_storage(second)
