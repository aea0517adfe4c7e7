"""The web UI shows the flows and the load of real bridges, also of those that a controller runs."""

import re
import subprocess
from pathlib import Path

import yaml
from playwright.sync_api import Browser, expect

from tests.support.browser import rows, save_screenshot, show
from tests.support.daemon.stack import Stack
from tests.support.daemon.web_ui import page_of
from tests.support.fabrics import fabric, leaf_spine_links
from tests.support.traffic.pings import until_pinged
from tests.support.web_ui_map import item, show_path

BUSY = re.compile(r"\d [kM]bit/s")


def test_traffic_shows_on_its_links_and_in_the_flows_of_its_port(
    stack: Stack, browser: Browser, tmp_path: Path
) -> None:
    document = fabric(leaf_spine_links(2, 1), ["leaf1", "leaf2"])
    document["links"][0]["emulate"] = {"rate": "1mbit"}
    controller = f"unix:{tmp_path}/app.sock"
    document["nodes"]["leaf1"] |= {"controller": controller, "network": "lan"}
    (tmp_path / "fabric.yaml").write_text(yaml.safe_dump(document, sort_keys=False))
    stack.apply(tmp_path / "fabric.yaml")
    for match, actions in (("in_port=1", "output:2"), ("in_port=2", "output:1"), ("in_port=9", "drop")):
        stack.ofctl("add-flow", "leaf1", f"{match},actions={actions}")
    until_pinged("h-leaf1", "10.0.0.2", "the fabric carries packets")
    options = ("-q", "-i", "0.02", "-s", "1000", "-w", "200")
    command = ["ip", "netns", "exec", "h-leaf1", "ping", *options, "10.0.0.2"]
    with page_of(browser, stack) as page, subprocess.Popen(command, stdout=subprocess.DEVNULL) as ping:
        try:
            show(page, "map")
            expect(page.locator('[data-label$="/leaf1--spine1"] text')).to_have_text([BUSY, "1mbit"])
            expect(page.locator("[data-load]")).to_have_count(4)
            save_screenshot(page, "map-of-a-fabric")

            item(page, "node/fabric/leaf1").click()
            page.locator(".map-inspector").get_by_role("link", name="Flows").click()
            expect(rows(page, "Flows")).to_have_count(3)
            expect(rows(page, "Flows").filter(has_text=BUSY)).to_have_count(2)

            show(page, "node/fabric/leaf1")
            page.get_by_role("link", name="Flows of leaf1--spine1").click()
            expect(rows(page, "Flows")).to_have_text([re.compile("spine1")] * 2)

            show(page, "node/fabric/h-leaf2")
            page.locator(".view-header").get_by_role("link", name="Flows").click()
            page.get_by_label("Order").select_option("Busiest now")
            expect(rows(page, "Flows").first).to_contain_text(BUSY)
            expect(rows(page, "Flows").first).to_contain_text("leaf2")

            show(page, "flows?sort=packets")
            switch = page.get_by_label("Show flows that only lead to the next table")
            passing_on = rows(page, "Flows").filter(has_text="anything → then")
            expect(switch).not_to_be_checked()
            expect(passing_on).to_have_count(0)
            save_screenshot(page, "busiest-flows")
            switch.check()
            expect(passing_on.first).to_be_visible()
        finally:
            ping.terminate()


def test_a_path_shows_its_equals(stack: Stack, browser: Browser, tmp_path: Path) -> None:
    file = tmp_path / "fabric.yaml"
    file.write_text(yaml.safe_dump(fabric(leaf_spine_links(3, 3), ["leaf1", "leaf2"])))
    stack.apply(file)
    with page_of(browser, stack) as page:
        show_path(page, "h-leaf1", "h-leaf2")
        expect(page.locator(".map-link.equal")).to_have_count(4)
        expect(page.locator(".map-link.path:not(.equal)")).to_have_count(2)
        save_screenshot(page, "equal-paths")
