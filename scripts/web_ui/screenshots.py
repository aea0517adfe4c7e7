"""Start a lab, and save screenshots of every view of the web UI in both themes and at a phone's width.

    scripts/isolated python -m scripts.web_ui.screenshots DIRECTORY [FILE]

Without a topology file, the script uses shop.yaml, and also replaces the screenshots of the manual.
"""

from __future__ import annotations

import argparse
import shutil
from collections.abc import Callable
from contextlib import ExitStack, chdir
from functools import partial
from pathlib import Path
from typing import Any, Final

from playwright.sync_api import Page, expect

from tests.support.browser import chromium, expect_no_problem, lab_ui, open_page, show
from tests.support.lab.labs import Lab
from tests.support.paths import ROOT

PLAIN_VIEWS = ("map", "hosts", "vms", "networks", "routers", "acls", "traffic", "events", "history")
VARIANTS: Final = (("dark", "dark", 1440), ("phone", "light", 390), ("light", "light", 1440))
HEIGHT = 860
SETTLE_TIMEOUT_MS = 500
PING_TIMEOUT = 600

MANUAL_PICTURES = {
    "page.png": "map",
    **{f"images/ui-{name}.png": name for name in ("overview", "node", "map", "physical", "path", "editor")},
}


def find_views(read: Callable[[str], Any]) -> dict[str, str]:
    """Return the address of every view by its name. `read` returns the API's reply for a path."""
    interfaces = read("/interfaces")
    target = interfaces[0]
    source = [interface for interface in interfaces if interface["tenant"] == target["tenant"]][-1]
    topology = target["topology"]
    views = {name: name for name in PLAIN_VIEWS} | {
        "physical": "map/physical",
        "nat": "routers/nat",
        "matrix": "traffic/matrix",
        "path": f"path?from={topology}/{source['name']}&to={topology}/{target['name']}",
        "editor": f"edit/{topology}",
        "search": f"find/{target['network']}",
        "host": f"host/{target['host']}",
        "node": f"node/{topology}/{target['node']}",
        "network": f"network/{topology}/{target['network']}",
        "overview": "overview",
    }
    for kind, path in (("router", "/routers"), ("acl", "/acls:summary")):
        if objects := read(path):
            views[kind] = f"{kind}/{objects[0]['topology']}/{objects[0]['name']}"
    return views


def save_views(page: Page, views: dict[str, str], directory: Path) -> None:
    for name, address in views.items():
        show(page, address)
        for variant, theme, width in VARIANTS:
            page.emulate_media(color_scheme=theme)
            page.set_viewport_size({"width": width, "height": HEIGHT})
            expect(page.locator(".loading")).to_have_count(0)
            page.wait_for_timeout(SETTLE_TIMEOUT_MS)
            page.screenshot(path=directory / f"{name}-{variant}.png")


def start_pings(lab: Lab, cleanup: ExitStack) -> None:
    """Let each namespace ping another namespace of its tenant, so that the views have traffic to show."""
    nodes = [
        node for node in lab.api("hv1", "/map")["nodes"] if node["kind"] == "namespace" and node["addresses"]
    ]
    for number, node in enumerate(nodes, 1):
        peers = [peer for peer in nodes if peer["tenant"] == node["tenant"]]
        address = peers[(peers.index(node) + 1) % len(peers)]["addresses"][0]
        ping = ("ping", "-q", "-i0.2", f"-w{PING_TIMEOUT}", f"-s{1400 // number}", address)
        process = cleanup.enter_context(lab.process(node["host"], "ip", "netns", "exec", node["name"], *ping))
        cleanup.callback(process.terminate)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path, help="The directory for the screenshots.")
    parser.add_argument("file", type=Path, nargs="?", help="A topology file with a host named hv1.")
    arguments = parser.parse_args()
    file = arguments.file or Path(__file__).with_name("shop.yaml")
    lab = Lab(Path(file.name))
    with chdir(file.parent):  # The views then cite the file without its directory.
        lab.up()
    with ExitStack() as cleanup:
        cleanup.callback(lab.down)
        start_pings(lab, cleanup)
        with lab_ui(lab.name) as link, chromium() as browser, open_page(browser, link) as page:
            expect_no_problem(page)
            save_views(page, find_views(partial(lab.api, "hv1")), arguments.directory)
    if arguments.file is None:
        for picture, name in MANUAL_PICTURES.items():
            shutil.copyfile(arguments.directory / f"{name}-light.png", ROOT / "docs" / picture)


if __name__ == "__main__":
    main()
