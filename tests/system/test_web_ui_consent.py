"""The web UI applies a harmful change only after a tick, and only for the harm that it has shown."""

from pathlib import Path

from playwright.sync_api import expect

from tests.support.browser import FAILED_REQUEST, chromium, open_page, served_ui, show
from tests.support.browser_editor import apply_and_keep, button, check_view, editor, preview, replace_text
from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import outsider

SITE = """\
name: home
networks:
  lan: {subnets: 192.168.1.0/24, gateway: 192.168.1.2}
routers: {r1: {networks: lan}}
nodes:
  br0: {kind: bridge}
  wire: {kind: uplink, bridge: br0, interface: to-lan, network: lan}
"""


def test_a_harm_and_a_reversed_rollback_each_need_a_tick(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "home.yaml"
    file.write_text(SITE)
    with (
        outsider("router", "to-lan", "192.168.1.1/24"),
        served_ui("ui", env=stack.env) as link,
        chromium() as browser,
    ):
        stack.apply(file)
        with open_page(browser, link, expected=[FAILED_REQUEST]) as page:
            show(page, "edit/home")
            expect(editor(page)).to_contain_text("192.168.1.2")
            taken = SITE.replace("192.168.1.2", "192.168.1.7")
            replace_text(page, taken)
            dialog = preview(page)
            expect(dialog.get_by_role("checkbox")).to_have_count(0)
            run("ip", "-n", "router", "address", "add", "192.168.1.7/24", "dev", "eth0")
            button(dialog, "Apply").click()
            expect(dialog).to_contain_text("a harm that this review did not show")
            assert stack.get("/topologies/home:file")["text"] == SITE
            button(dialog, "Cancel").click()

            dialog = preview(page)
            expect(dialog).to_contain_text("the gateway would take the traffic of 192.168.1.7")
            expect(button(dialog, "Apply")).to_be_disabled()
            check_view(page, "consent")
            dialog.get_by_label("Accept this harm (lan-address-in-use)").check()
            apply_and_keep(page)
            assert stack.get("/topologies/home:file")["text"] == taken

            stack.cli("rollback", "home", "--yes")
            run("ip", "-n", "router", "address", "delete", "192.168.1.7/24", "dev", "eth0")
            file.write_text(taken)
            expect(editor(page)).to_contain_text("192.168.1.2")
            page.locator("input[type=file]").set_input_files(file)
            dialog = preview(page)
            expect(button(dialog, "Apply")).to_be_disabled()
            dialog.get_by_label("Undo these changes").check()
            apply_and_keep(page)
        stack.cli("destroy", "home", "--yes")
