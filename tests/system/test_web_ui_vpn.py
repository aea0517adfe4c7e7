"""The web UI makes a client's keys in the browser, and its configuration works."""

from pathlib import Path

from playwright.sync_api import expect

from tests.support.browser import chromium, open_page, rows, served_ui, show
from tests.support.browser_editor import apply_and_keep, button, check_view, preview
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import reaches
from tests.support.scenarios.vpn import internet
from tests.support.waiting import until
from vswitchctl.pki.wireguard_keys import generate_pair

SITE = """\
name: home
networks:
  vms: {subnets: 10.1.0.0/24}
nodes:
  br0: {kind: bridge}
  vm1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: vms, ip: 10.1.0.9/24}}}
"""


def test_an_operator_adds_and_removes_a_client(stack: Stack, tmp_path: Path) -> None:
    (tmp_path / "home.yaml").write_text(SITE)
    stack.apply(tmp_path / "home.yaml")
    with (
        internet(tmp_path) as net,
        served_ui("ui", env=stack.env) as link,
        chromium() as browser,
        open_page(browser, link) as page,
    ):
        sent = []
        page.on("request", lambda request: sent.append(request.post_data or ""))
        show(page, "networks/vpn")
        button(page, "Add a VPN client").click()
        dialog = page.get_by_role("dialog")
        dialog.get_by_label("Name").fill("alice")
        button(dialog, "Add a VPN client").click()
        expect(dialog).to_contain_text("UDP port 51820")
        assert stack.cli("export") == SITE
        button(dialog, "Add the client").click()
        expect(dialog.get_by_role("img", name="QR code")).to_be_visible()
        check_view(page, "vpn")
        with page.expect_download() as download:
            button(dialog, "Download the configuration").click()
        config = download.value.path().read_text()
        assert config.partition("PrivateKey = ")[2][:44] not in "".join(sent)
        laptop = net.connect("laptop", config)
        until(lambda: reaches(laptop, "10.1.0.9", 1), "the laptop reaches the VM")

        button(dialog, "Close").click()
        button(page, "Remove").click()
        button(dialog, "Remove").click()
        expect(dialog).to_contain_text("alice no longer has access")
        assert not reaches(laptop, "10.1.0.9", 1)
        assert stack.cli("export") == SITE


def test_no_text_of_the_history_brings_a_removed_key_back(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "home.yaml"
    key = generate_pair().public
    file.write_text(SITE)
    stack.apply(file)
    stack.cli("vpn", "add", "alice", "--key", key)
    file.write_text(stack.cli("export").replace("10.1.0.9", "10.1.0.8"))
    stack.cli("apply", str(file), "--yes", "--overwrite", "--no-wait", "--confirm", "1")
    until(lambda: stack.get("/topologies/home/history")[-1]["by_timer"], "the timer rolls the change back")
    stack.cli("vpn", "remove", "alice")
    with served_ui("ui", env=stack.env) as link, chromium() as browser, open_page(browser, link) as page:
        dialog = page.get_by_role("dialog")

        def apply_without_the_key() -> None:
            expect(dialog).to_contain_text(f"does not get the key {key} back")
            apply_and_keep(page)
            assert [(client["name"], client["key"]) for client in stack.json("vpn", "list")] == [
                ("alice", "")
            ]
            assert key not in stack.cli("export")

        show(page, "history")
        timed_out = rows(page, "History").filter(has_text="home").filter(has_text="timed out")
        button(timed_out, "Diff").click()
        button(dialog, "Open in the editor").click()
        preview(page)
        apply_without_the_key()

        stack.cli("destroy", "home", "--yes")
        show(page, "history")
        button(timed_out, "Roll back…").click()
        expect(dialog).to_contain_text("comes back only with a timer")
        apply_without_the_key()
