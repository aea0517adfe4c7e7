"""Helpers for tests that use the web UI in Chromium."""

import os
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from playwright.sync_api import Browser, ConsoleMessage, Locator, Page, expect, sync_playwright

from tests.support.paths import ROOT
from vswitchctl.runtime.time_scale import scaled

CHROMIUM = "/usr/bin/chromium"
AXE_SCRIPT = ROOT / "build/page/node_modules/axe-core/axe.min.js"
TIMEOUT_MS = scaled(30) * 1000
RECOVERY_TIMEOUT_MS = scaled(120) * 1000

FAILED_REQUEST = "Failed to load resource"
"""The message that Chromium itself logs for a request that fails or that has an error status."""

DROPPED_REQUEST = r"net::ERR_NETWORK_CHANGED \(.*/api/v1/"
"""Chromium logs this when a topology changes its computer's addresses. The web UI repeats the request."""

expect.set_options(timeout=TIMEOUT_MS)


@contextmanager
def chromium(network_of: int | None = None) -> Iterator[Browser]:
    """Start Chromium. With `network_of`, it runs in the network namespace of the process with that PID."""
    with sync_playwright() as playwright, tempfile.TemporaryDirectory() as directory:
        program = Path(CHROMIUM)
        if network_of is not None:
            program = Path(directory) / "chromium"
            program.write_text(f'#!/bin/sh\nexec nsenter --target {network_of} --net {CHROMIUM} "$@"\n')
            program.chmod(0o700)
        browser = playwright.chromium.launch(executable_path=program, args=["--no-sandbox"])
        try:
            yield browser
        finally:
            browser.close()


@contextmanager
def open_page(
    browser: Browser, link: str, token: str | None = None, expected: Sequence[str] = ()
) -> Iterator[Page]:
    """Open the web UI, and log in if `token` is set.

    Fail at the end if the console showed a warning or an error that matches no pattern in `expected`.
    """
    complaints: list[str] = []
    expected = (*expected, DROPPED_REQUEST)

    def record(message: ConsoleMessage) -> None:
        text = f"{message.text} ({message.location['url']})"
        if message.type in ("warning", "error") and not any(re.search(pattern, text) for pattern in expected):
            complaints.append(text)

    page = browser.new_page(viewport={"width": 1440, "height": 900}, ignore_https_errors=True)
    page.set_default_timeout(TIMEOUT_MS)
    page.on("console", record)
    page.on("pageerror", lambda error: complaints.append(error.stack or error.message))
    try:
        page.goto(link)
        if token is not None:
            page.locator("#token").fill(token)
            page.locator("#token").press("Enter")
        expect(page.locator("#live")).to_contain_text("●")
        yield page
    finally:
        page.context.close()
        assert not complaints, "\n".join(complaints)


def lab_ui(lab_name: str) -> AbstractContextManager[str]:
    return served_ui("lab", "ui", lab_name)


@contextmanager
def served_ui(*arguments: str, env: Mapping[str, str] | None = None) -> Iterator[str]:
    """Run a command of vswitchctl that serves the web UI, and yield the link that it prints."""
    argv = [sys.executable, "-m", "vswitchctl.cli.main", *arguments]
    with subprocess.Popen(argv, env=env, stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout is not None
            yield server.stdout.readline().strip()
        finally:
            server.send_signal(signal.SIGINT)


def show(page: Page, address: str) -> None:
    """Open the view with this address."""
    page.evaluate("address => { location.hash = address }", address)


def rows(page: Page | Locator, label: str) -> Locator:
    """Return the rendered rows of the table with this label."""
    return page.get_by_role("table", name=label, exact=True).locator("tbody tr[aria-rowindex]")


def card(page: Page, title: str) -> Locator:
    return page.get_by_role("region", name=title, exact=True)


def open_object(page: Page, name: str) -> None:
    """Search for an object, and open its detail view."""
    page.locator("#search").fill(name)
    page.locator("#search").press("Enter")
    expect(page.locator("h1")).to_have_text(name)


def expect_no_problem(page: Page) -> None:
    """Wait until the header reports no problem. A lab may have warnings, such as an unsynchronized clock."""
    expect(page.locator("#health:is(.ok, .warn)")).to_be_visible(timeout=RECOVERY_TIMEOUT_MS)


def assert_accessible(page: Page) -> None:
    """Fail if axe-core finds a serious or critical violation in the current view."""
    if not page.evaluate("'axe' in window"):
        assert AXE_SCRIPT.is_file(), "axe-core is not installed; run scripts/build-web-ui --tools"
        page.evaluate(AXE_SCRIPT.read_text())
    run_axe = "async () => (await axe.run({resultTypes: ['violations'], preload: false})).violations"
    violations = [
        f"{violation['id']}: {node['html']}: {node['failureSummary']}"
        for violation in page.evaluate(run_axe)
        if violation["impact"] in ("serious", "critical")
        for node in violation["nodes"]
    ]
    assert not violations, "\n".join([page.url, *violations])


def save_screenshot(page: Page, name: str) -> None:
    """Save a screenshot if the environment variable SCREENSHOTS names a folder."""
    if folder := os.environ.get("SCREENSHOTS"):
        page.wait_for_timeout(500)  # The map may still be moving.
        page.screenshot(path=Path(folder) / f"{name}.png")
