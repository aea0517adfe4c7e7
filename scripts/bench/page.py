"""Measure the maps of the web UI with 1,000 VMs on 50 hosts, in headless Chromium.

draw_s_1000      The time from opening the link until the logical map has a dot for each VM.
physical_s_1000  The time to change to the physical map.
unfold_s_1000    The time to expand all hosts, so that each VM has its name.
memory_mb_1000   The resident memory of the browser's renderer process afterwards.
frames_per_s     The frame rate while the logical map is panned. The maximum is 60.
floor_s          The time that the same browser needs for a page with 5,000 texts and no script.

The topology is defined in site_topology.py. One host runs a real daemon. The other hosts exist only in the
database, and the VMs do not run. Each figure is the median of the rounds. The last line is one JSON object.
"""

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
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import yaml
from playwright.sync_api import Browser, sync_playwright

from scripts.bench.helpers.site_topology import WEB_PORTS, file_text
from scripts.bench.helpers.usage import resident_kb
from scripts.bench.helpers.worlds import Database, database, select, store_topology
from scripts.bench.scale import running, settings_of, until
from vswitchctl.daemon import launch
from vswitchctl.settings import Settings
from vswitchctl.topology.loading.plain_data import load_data

VMS_PER_HOST = 20
MIN_VMS = 120
"""A map with fewer VMs may start with expanded hosts."""

CHROMIUM = "/usr/bin/chromium"
TIMEOUT_MS = 60_000

VMS_DRAWN = """([map, shape, count]) =>
  document.querySelectorAll(`#map[aria-label^=${map}] ${shape}[data-kind=vm]`).length === count"""

FRAME = "() => new Promise(requestAnimationFrame)"

FRAMES = """async () => {
  const map = document.querySelector('#map');
  const end = performance.now() + 2000;
  let frames = 0;
  while (performance.now() < end) {
    const key = frames % 2 ? 'ArrowLeft' : 'ArrowRight';
    map.dispatchEvent(new KeyboardEvent('keydown', { key, shiftKey: true }));
    await new Promise(requestAnimationFrame);
    frames += 1;
  }
  return frames / 2;
}"""


@contextmanager
def page_link(settings: Settings) -> Iterator[str]:
    """Run `vswitchctl ui`, and yield the link that it prints."""
    command = [sys.executable, "-m", "vswitchctl.cli.main", "--socket", str(settings.api_socket), "ui"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            yield (server.stdout.readline() if server.stdout else "").strip()
        finally:
            server.send_signal(signal.SIGINT)


def renderers() -> list[int]:
    """Return the process IDs of the browser's renderers in this PID namespace."""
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

    def time_until_drawn(action: Callable[[], object], map_name: str, shape: str = "") -> float:
        began = time.monotonic()
        action()
        page.wait_for_function(VMS_DRAWN, arg=[map_name, shape, endpoints], timeout=TIMEOUT_MS)
        page.evaluate(FRAME)
        return time.monotonic() - began

    def open_map() -> None:
        page.goto(link)
        page.evaluate("location.hash = 'map'")

    figures = {
        f"draw_s_{endpoints}": time_until_drawn(open_map, "Logical"),
        "frames_per_s": page.evaluate(FRAMES),
        f"physical_s_{endpoints}": time_until_drawn(
            page.locator("a[href='#map/physical']").click, "Physical"
        ),
        f"unfold_s_{endpoints}": time_until_drawn(page.locator("#fold").click, "Physical", ".map-chip"),
    }
    figures[f"memory_mb_{endpoints}"] = max(map(resident_kb, renderers())) / 1024
    page.close()
    return figures | {"floor_s": floor(browser)}


def floor(browser: Browser) -> float:
    """Return the seconds that the browser needs for a new page with 5,000 texts."""
    page = browser.new_page(viewport={"width": 1600, "height": 1000})
    began = time.monotonic()
    page.set_content("".join(f"<p>{number}</p>" for number in range(5000)))
    page.evaluate(FRAME)
    took = time.monotonic() - began
    page.close()
    return took


def measured(settings: Settings, intent: Database, rounds: int, endpoints: int) -> list[dict[str, float]]:
    with running(settings), page_link(settings) as link, sync_playwright() as playwright:
        until(lambda: bool(intent.transact(select("Applied", []))[0]["rows"]), "the daemon applies the site")
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-sandbox"])
        found = [measure(browser, link, endpoints) for _ in range(rounds)]
        browser.close()
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--endpoints", type=int, default=1000, help=f"The number of VMs, at least {MIN_VMS}.")
    asked = parser.parse_args()
    if asked.endpoints < MIN_VMS:
        parser.error(f"--endpoints must be at least {MIN_VMS}")
    directory = Path(tempfile.mkdtemp(prefix="vb", dir="/tmp"))
    try:
        with database(directory) as intent:
            text = file_text(asked.endpoints // VMS_PER_HOST, asked.endpoints, (), WEB_PORTS)
            store_topology(intent, load_data(yaml.safe_load(text), {}).require(), {})
            settings = settings_of(directory, intent).model_copy(update={"host": "hv1"})
            try:
                found = measured(settings, intent, asked.rounds, asked.endpoints)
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
