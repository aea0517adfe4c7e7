"""Helpers for tests that use the web UI in Chromium."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import Page

CHROMIUM = "/usr/bin/chromium"

GRAPH = "document.querySelector('#map')._cyreg.cy"
"""The JavaScript expression for the graph library's object."""


@contextmanager
def lab_ui(lab_name: str) -> Iterator[str]:
    """Run `vswitchctl lab ui`, and yield the link that it prints."""
    argv = [sys.executable, "-m", "vswitchctl.cli.main", "lab", "ui", lab_name]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout is not None
            yield server.stdout.readline().strip()
        finally:
            server.send_signal(signal.SIGINT)


def show(page: Page, address: str) -> None:
    """Open the view with this address."""
    page.evaluate("address => { location.hash = address }", address)


def drawn(page: Page, selector: str) -> list[str]:
    """Return the ids of the map's elements that match a selector of the graph library."""
    ids: list[str] = page.evaluate(f"selector => {GRAPH}.elements(selector).map(item => item.id())", selector)
    return ids


def drawn_names(page: Page, selector: str) -> set[str]:
    """Return the names of the matching nodes and links, without their topology."""
    return {element_id.rpartition("/")[2] for element_id in drawn(page, selector)}


def save_screenshot(page: Page, name: str) -> None:
    """Save a screenshot if the environment variable SCREENSHOTS names a folder."""
    if folder := os.environ.get("SCREENSHOTS"):
        page.wait_for_timeout(500)  # The map may still be moving.
        page.screenshot(path=Path(folder) / f"{name}.png")
