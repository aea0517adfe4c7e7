"""Start a lab, and save screenshots of every view and form of the web UI in both themes and on a phone.

    scripts/isolated python -m scripts.web_ui.screenshots DIRECTORY [FILE]

Without a topology file, the script uses shop.yaml with some VMs. Only then does it open the forms and replace
the screenshots of the manual.
"""

import argparse
import shutil
from collections.abc import Callable
from contextlib import ExitStack, chdir
from functools import partial
from pathlib import Path
from typing import Any, Final

from playwright.sync_api import Page, expect

from tests.support.browser import chromium, expect_no_problem, lab_ui, open_page, show
from tests.support.browser_editor import button, preview
from tests.support.browser_forms import fill_form
from tests.support.lab.labs import Lab
from tests.support.paths import ROOT, short_directory
from tests.support.vms.domain import Nic, domain
from tests.support.waiting import until

PLAIN_VIEWS = ("map", "hosts", "vms", "networks", "routers", "acls", "traffic", "events", "history")
VARIANTS: Final = (("dark", "dark", 1440), ("phone", "light", 390), ("light", "light", 1440))
HEIGHT = 860
SETTLE_TIMEOUT_MS = 500
PING_TIMEOUT = 1800

SHOP_VMS = {"web-1": "hv1", "web-2": "hv2", "web-3": "hv3", "db-1": "hv2", "db-2": "hv3"}
"""The host of each VM. The name of a VM begins with its network."""

BLOCKED_PATH = "path?from=shop/web-1&to=shop/db-1&protocol=tcp&port=6379"

SHOP_FORMS: Final[dict[str, tuple[str, str, dict[str, str | bool]]]] = {
    "rule": ("acls", "Change rule 1 of ACL postgres", {}),
    "new-rule": (
        "acls",
        "Add rule",
        {"ACL": "postgres", "Direction": "outbound", "Protocol": "udp", "Ports": "123"},
    ),
    "network": ("networks", "Add network", {"Name": "cache", "Subnets": "10.4.0.0/24", "Router": "edge"}),
    "port-group": ("networks/port-groups", "Change port group web/default", {}),
    "forward": ("routers/nat", "Change the forward of tcp port 443", {}),
    "floating-ip": ("routers/nat", "Add floating IP", {"Outside address": "198.51.100.11"}),
    "assertion": ("acls/assertions", "Change assertion always 1", {}),
    "address": ("node/shop/web-1", "Give a fixed address", {}),
    "allow": (BLOCKED_PATH, "Allow this traffic", {}),
}
"""The view of each form, the button that opens it, and the answers."""

MANUAL_PICTURES = {
    "page.png": "map",
    "images/ui-overview.png": "overview",
    "images/ui-allow.png": "form-allow",
}


def find_views(read: Callable[[str], Any]) -> dict[str, str]:
    """Return the address of every view by its name. `read` returns the API's reply for a path."""
    interfaces = read("/interfaces")
    target = interfaces[0]
    source = [interface for interface in interfaces if interface["tenant"] == target["tenant"]][-1]
    topology = target["topology"]
    views = {name: name for name in PLAIN_VIEWS} | {
        "flows": "flows?sort=rate",
        "physical": "map/physical",
        "subnets": "networks/subnets",
        "port-groups": "networks/port-groups",
        "nat": "routers/nat",
        "assertions": "acls/assertions",
        "matrix": "traffic/matrix",
        "path": f"path?from={topology}/{source['name']}&to={topology}/{target['name']}",
        "editor": f"edit/{topology}",
        "search": f"find/{target['network']}",
        "host": f"host/{target['host']}",
        "network": f"network/{topology}/{target['network']}",
        "node": f"node/{topology}/{source['node']}",
        "overview": "overview",
    }
    for kind, path in (("router", "/routers"), ("acl", "/acls:summary")):
        objects = read(path)
        if objects:
            views[kind] = f"{kind}/{objects[0]['topology']}/{objects[0]['name']}"
    return views


def save_variants(page: Page, name: str, directory: Path) -> None:
    for variant, theme, width in VARIANTS:
        page.emulate_media(color_scheme=theme)
        page.set_viewport_size({"width": width, "height": HEIGHT})
        expect(page.locator(".loading")).to_have_count(0)
        page.wait_for_timeout(SETTLE_TIMEOUT_MS)
        page.screenshot(path=directory / f"{name}-{variant}.png")


def save_views(page: Page, views: dict[str, str], directory: Path) -> None:
    for name, address in views.items():
        show(page, address)
        save_variants(page, name, directory)


def save_forms(page: Page, directory: Path) -> None:
    """Save each form, and then the review of the last one. Nothing is applied."""
    for name, (address, opener, answers) in SHOP_FORMS.items():
        page.keyboard.press("Escape")
        show(page, address)
        button(page, opener).first.click()
        expect(page.locator(".change-form .field").first).to_be_visible()
        fill_form(page, answers)
        save_variants(page, f"form-{name}", directory)
    preview(page)
    save_variants(page, "review", directory)


def start_shop_vms(lab: Lab, cleanup: ExitStack) -> None:
    directory = cleanup.enter_context(short_directory())
    for number, (name, host) in enumerate(SHOP_VMS.items(), 1):
        network = name.partition("-")[0]
        list_networks = partial(lab.run, host, "virsh", "net-list", "--name")
        until(lambda: network in list_networks().split(), f"libvirt has the network {network}")  # noqa: B023
        file = directory / f"{name}.xml"
        nic = Nic(f"52:54:00:aa:00:{number:02x}", "dhcp", "network", network)
        file.write_text(domain(name, [nic], f"/run/{name}.console"))
        lab.run(host, "virsh", "define", str(file))
        lab.run(host, "virsh", "start", name)

    def are_healthy() -> bool:
        checks = [check for check in lab.api("hv1", "/health") if check["kind"] == "vm-interface"]
        return [check["health"] for check in checks] == ["ok"] * len(SHOP_VMS)

    until(are_healthy, "all VMs have their addresses", PING_TIMEOUT)


def declare_clocks_synchronised(lab: Lab) -> None:
    """Spare the pictures a warning about NTP, which the hosts of a lab do not need as they share a clock."""
    for host in lab.api("hv1", "/hosts"):
        lab.run(host["name"], "install", "-D", "/dev/null", "/run/systemd/timesync/synchronized")


def start_pings(lab: Lab, cleanup: ExitStack) -> None:
    """Let a namespace of each tenant ping the other endpoints, so that the views have traffic to show."""
    nodes = [node for node in lab.api("hv1", "/map")["nodes"] if node["addresses"]]
    senders = {node["tenant"]: node for node in nodes if node["kind"] == "namespace"}
    for number, node in enumerate(nodes, 1):
        sender = senders.get(node["tenant"], node)
        if sender is not node:
            ping = ("ping", "-q", "-i0.5", f"-w{PING_TIMEOUT}", f"-s{1400 // number}", node["addresses"][0])
            process = lab.process(sender["host"], "ip", "netns", "exec", sender["name"], *ping)
            cleanup.callback(cleanup.enter_context(process).terminate)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path, help="The directory for the screenshots.")
    parser.add_argument("file", type=Path, nargs="?", help="A topology file with a host named hv1.")
    arguments = parser.parse_args()
    is_shop = arguments.file is None
    file = arguments.file or Path(__file__).with_name("shop.yaml")
    lab = Lab(Path(file.name))
    with chdir(file.parent):  # The views then cite the file without its directory.
        lab.up(*(["--libvirt"] if is_shop else []))
    with ExitStack() as cleanup:
        cleanup.callback(lab.down)
        declare_clocks_synchronised(lab)
        if is_shop:
            start_shop_vms(lab, cleanup)
        start_pings(lab, cleanup)
        with lab_ui(lab.name) as link, chromium() as browser, open_page(browser, link) as page:
            expect_no_problem(page)
            save_views(page, find_views(partial(lab.api, "hv1")), arguments.directory)
            if is_shop:
                save_forms(page, arguments.directory)
    for picture, name in MANUAL_PICTURES.items() if is_shop else ():
        shutil.copyfile(arguments.directory / f"{name}-light.png", ROOT / "docs" / picture)


if __name__ == "__main__":
    main()
