"""The web page with 1,000 endpoints on 50 hosts, in headless Chromium.

draw_s_1000      from the link typed until all hosts are drawn, with a dot for each endpoint.
unfold_s_1000    from there until each endpoint is a node with its name.
memory_mb_1000   resident memory of the browser's process for the page, afterwards.
frames_per_s     while the picture is moved; 60 is the most.
floor_s          a page with 5,000 texts and no program, in the same browser.

The daemon is the real one; hosts other than its own are rows of the database alone. Each figure is the median
of the rounds. The last line is one JSON object.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import Browser, sync_playwright
from scale import running, settings_of, until
from usage import resident_kb
from worlds import HOSTS, database, store

from vswitchctl.daemon import launch
from vswitchctl.settings import Settings

ON_EACH = 20
CHROMIUM = "/usr/bin/chromium"
TIMEOUT_MS = 60_000

HOSTS_DRAWN = """count => {
  const hosts = document.querySelector('#map')?._cyreg?.cy.nodes('.folded') ?? [];
  return hosts.reduce((sum, host) => sum + host.data('machines'), 0) === count;
}"""
NODES_DRAWN = "count => document.querySelector('#map')._cyreg.cy.nodes('.namespace').length === count"

FRAME = "() => new Promise(requestAnimationFrame)"

FRAMES = """async () => {
  const cy = document.querySelector('#map')._cyreg.cy;
  const end = performance.now() + 2000;
  let frames = 0;
  while (performance.now() < end) {
    cy.panBy({ x: frames % 2 ? 9 : -9, y: 3 });
    await new Promise(requestAnimationFrame);
    frames += 1;
  }
  return frames / 2;
}"""


@contextmanager
def page_link(settings: Settings) -> Iterator[str]:
    """What `vswitchctl ui` prints."""
    command = [sys.executable, "-m", "vswitchctl.cli.main", "--socket", str(settings.api_socket), "ui"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            yield (server.stdout.readline() if server.stdout else "").strip()
        finally:
            server.send_signal(signal.SIGINT)


def renderers() -> list[int]:
    """Process ids of pages, in this process namespace."""
    found = []
    for entry in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            command = entry.read_bytes()
        except OSError:
            continue
        if b"--type=renderer" in command:
            found.append(int(entry.parent.name))
    return found


def measure(browser: Browser, link: str, endpoints: int) -> dict[str, float]:
    page = browser.new_page(viewport={"width": 1600, "height": 1000})
    began = time.monotonic()
    page.goto(link)
    page.wait_for_function(HOSTS_DRAWN, arg=endpoints, timeout=TIMEOUT_MS)
    page.evaluate(FRAME)
    figures = {f"draw_s_{endpoints}": time.monotonic() - began, "frames_per_s": page.evaluate(FRAMES)}
    began = time.monotonic()
    page.locator("#fold").click()
    page.wait_for_function(NODES_DRAWN, arg=endpoints, timeout=TIMEOUT_MS)
    page.evaluate(FRAME)
    figures[f"unfold_s_{endpoints}"] = time.monotonic() - began
    figures[f"memory_mb_{endpoints}"] = max(map(resident_kb, renderers())) / 1024
    page.close()
    return figures | {"floor_s": floor(browser)}


def floor(browser: Browser) -> float:
    """Seconds that the browser takes for a new page with 5,000 texts."""
    page = browser.new_page(viewport={"width": 1600, "height": 1000})
    began = time.monotonic()
    page.set_content("".join(f"<p>{number}</p>" for number in range(5000)))
    page.evaluate(FRAME)
    took = time.monotonic() - began
    page.close()
    return took


def measured(settings: Settings, rounds: int, endpoints: int) -> list[dict[str, float]]:
    with running(settings), page_link(settings) as link, sync_playwright() as playwright:
        until(settings.api_socket.exists, "the daemon answers")
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-sandbox"])
        found = [measure(browser, link, endpoints) for _ in range(rounds)]
        browser.close()
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--endpoints", type=int, default=1000, help=f"a multiple of {ON_EACH * HOSTS}")
    asked = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="vb", dir="/tmp"))
    try:
        with database(directory) as intent:
            for number in range(asked.endpoints // ON_EACH // HOSTS):
                store(intent, number, ON_EACH)
            settings = settings_of(directory, intent)
            try:
                found = measured(settings, asked.rounds, asked.endpoints)
            finally:
                launch.down(settings, True, lambda _: None)
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    figures = {name: round(statistics.median(one[name] for one in found), 2) for name in found[0]}
    ratio = round(figures[f"draw_s_{asked.endpoints}"] / figures["floor_s"], 3)
    figures["cpus"] = os.cpu_count() or 1
    print(json.dumps({"bench": "page", "figures": figures, "ratios": {"draw_vs_floor": ratio}}))


if __name__ == "__main__":
    main()
