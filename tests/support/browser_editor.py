"""Helpers for browser tests that use the editor and the dialogs that change a topology."""

from pathlib import Path

from playwright.sync_api import Locator, Page, expect

from tests.support.browser import assert_accessible, save_screenshot


def editor(page: Page) -> Locator:
    return page.get_by_role("textbox", name="Topology file")


def button(parent: Page | Locator, name: str) -> Locator:
    return parent.get_by_role("button", name=name, exact=True)


def replace_text(page: Page, text: str) -> None:
    """Select the whole text in the editor, and paste another text."""
    editor(page).press("Control+a")
    paste = """(element, text) => {
        const clipboardData = new DataTransfer();
        clipboardData.setData("text/plain", text);
        element.dispatchEvent(new ClipboardEvent("paste", {clipboardData, bubbles: true, cancelable: true}));
    }"""
    editor(page).evaluate(paste, text)


def downloaded_text(page: Page) -> str:
    """Download the editor's file. The page itself contains only the visible lines."""
    with page.expect_download() as download:
        button(page, "Download").click()
    return Path(download.value.path()).read_bytes().decode()


def preview(page: Page) -> Locator:
    """Open the review of a change, and return the dialog when it shows the plan."""
    button(page, "Preview the changes").click()
    expect(button(page, "Apply")).to_be_visible()
    return page.get_by_role("dialog")


def changed_lines(page: Page, kind: str) -> Locator:
    """Return the lines of the diff that are 'added' or 'removed'."""
    return page.locator(f".diff-{kind} .diff-text")


def apply_and_keep(page: Page) -> None:
    dialog = page.get_by_role("dialog")
    button(dialog, "Apply").click()
    expect(dialog).to_contain_text("was applied")
    button(dialog, "Keep the change").click()
    expect(dialog).to_have_count(0)
    expect(page.get_by_role("timer")).to_have_count(0)


def check_view(page: Page, name: str) -> None:
    save_screenshot(page, name)
    assert_accessible(page)
