"""Helpers for browser tests that change a topology with the forms of the web UI."""

from playwright.sync_api import Locator, Page, expect

from tests.support.browser_editor import apply_and_keep, button, preview


def field(page: Page, label: str) -> Locator:
    return page.get_by_role("dialog").get_by_label(label, exact=True)


def fill_form(page: Page, answers: dict[str, str | bool]) -> None:
    """Answer the fields with these labels, in this order. A choice is given by its text."""
    for label, answer in answers.items():
        control = field(page, label)
        if isinstance(answer, bool):
            control.set_checked(answer)
        elif control.evaluate("control => control.tagName") == "SELECT":
            control.select_option(label=answer)
        else:
            control.fill(answer)


def submit_form(page: Page, answers: dict[str, str | bool]) -> None:
    """Fill in the open form, apply the change, and keep it."""
    fill_form(page, answers)
    preview(page)
    apply_and_keep(page)


def change_with_form(page: Page, opener: str, answers: dict[str, str | bool]) -> None:
    button(page, opener).click()
    submit_form(page, answers)


def change_with_button(page: Page, name: str) -> None:
    """Carry out a change that needs no form, such as a deletion."""
    button(page, name).click()
    apply_and_keep(page)


def finish_deletion(page: Page) -> None:
    """Carry out the deletion that the open dialog proposes, and accept its offers to delete more."""
    offers = page.get_by_role("dialog").get_by_role("checkbox")
    expect(offers.or_(button(page, "Apply")).first).to_be_visible()
    if not button(page, "Apply").count():
        preview(page)
    apply_and_keep(page)


def roll_back(page: Page) -> None:
    """Carry out the rollback that the open dialog proposes."""
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("button", name="Roll back to generation").click()
    expect(dialog).to_contain_text("was applied")
    button(dialog, "Done").click()


def replaced(text: str, old: str, new: str) -> str:
    """Return the text that a file must have after an edit of one place."""
    assert text.count(old) == 1, f"{old!r} is not exactly once in:\n{text}"
    return text.replace(old, new)
