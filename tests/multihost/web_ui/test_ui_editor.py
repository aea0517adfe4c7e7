"""An operator changes a running site in the web UI."""

import re
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
import yaml
from playwright.sync_api import Page, expect

from tests.support.browser import rows, show
from tests.support.browser_editor import (
    apply_and_keep,
    button,
    changed_lines,
    check_view,
    downloaded_text,
    editor,
    preview,
    replace_text,
)
from tests.support.lab.labs import Lab
from tests.support.lab.web_ui_site import SITE
from tests.support.waiting import until

DENY = "    - {direction: in, action: deny, protocol: tcp, ports: 6379}   # Redis is not in use yet.\n"
COMMENTED = "# The shop's site.\n" + SITE.replace("  postgres:\n", f"  postgres:\n{DENY}")

# These programs end when their standard input is closed.
SERVER = "import socket, sys; server = socket.create_server(('', 6379), backlog=999); sys.stdin.read()"
CLIENT = """
import select, socket, sys
while not select.select([sys.stdin], [], [], 0.3)[0]:
    with socket.socket() as client:
        client.settimeout(0.3)
        client.connect_ex(('10.2.0.13', 6379))
"""


def apply_file(site: Lab, text: str) -> None:
    """Apply a text on a host other than the host that serves the web UI."""
    site.file.write_bytes(text.encode())
    site.run("hv2", "vswitchctl", "apply", str(site.file), "--yes", "--overwrite")


def stored_text(site: Lab) -> str:
    return str(site.api("hv3", "/topologies/site:file")["text"])


def connects(site: Lab) -> bool:
    program = "import socket; socket.create_connection(('10.2.0.13', 6379), 1)"
    return site.succeeds("hv1", "ip", "netns", "exec", "web-1", sys.executable, "-c", program)


@contextmanager
def running(site: Lab, host: str, namespace: str, program: str) -> Iterator[None]:
    with site.process(host, "ip", "netns", "exec", namespace, sys.executable, "-c", program):
        yield


@pytest.fixture
def commented(site: Lab) -> Iterator[None]:
    apply_file(site, COMMENTED)
    yield
    site.on("hv2", "vswitchctl", "confirm", "site")  # A failed test may leave a timer running.
    apply_file(site, SITE)


@pytest.mark.usefixtures("commented")
def test_find_the_rule_that_drops_a_connection_and_change_it(page: Page, site: Lab) -> None:
    with running(site, "hv3", "db-3", SERVER):
        assert not connects(site)
        with running(site, "hv1", "web-1", CLIENT):
            show(page, "traffic")
            row = rows(page, "Traffic").filter(has_text="tcp 6379").filter(has_text="blocked").first
            link = row.get_by_role("link", name=re.compile(r"site\.yaml:\d+")).get_attribute("href")
            button(row, "Change rule 1 of ACL postgres").click()
        page.get_by_role("dialog").get_by_label("Action").select_option("allow")
        check_view(page, "rule-form")
        expect(preview(page).locator(".plan-traffic")).to_contain_text("gained tcp 6379")
        allow = DENY.replace("deny", "allow")
        expect(changed_lines(page, "removed")).to_have_text([DENY])
        expect(changed_lines(page, "added")).to_have_text([allow])
        check_view(page, "rule-review")
        assert not connects(site)
        apply_and_keep(page)
        until(lambda: connects(site), "web-1 connects to db-3")
        assert stored_text(site) == COMMENTED.replace(DENY, allow)
        show(page, str(link))
        expect(page.locator(".cm-activeLine")).to_have_text(allow)
        check_view(page, "editor")

        show(page, "history")
        button(rows(page, "History").first, "Diff").click()
        expect(changed_lines(page, "added")).to_have_text([allow])
        page.keyboard.press("Escape")
        check_view(page, "history")
        button(rows(page, "History").nth(1), "Roll back…").click()
        expect(page.locator(".plan-traffic")).to_contain_text(re.compile("lost tcp 6379.*db-3:eth0"))
        check_view(page, "rollback")
        page.get_by_role("button", name="Roll back to generation").click()
        expect(page.get_by_role("dialog")).to_contain_text("was applied")
        until(lambda: not connects(site), "the rule drops the connection again")
        assert stored_text(site) == COMMENTED


@pytest.mark.usefixtures("commented")
def test_a_concurrent_change_is_detected_and_merged(page: Page, site: Lab) -> None:
    def for_windows(text: str) -> str:
        return "\ufeff" + text.replace("\n", "\r\n")

    apply_file(site, for_windows(COMMENTED))
    show(page, "edit/site")
    assert downloaded_text(page) == for_windows(COMMENTED)
    mine = COMMENTED.replace("5432", "5433")
    replace_text(page, mine)
    dialog = preview(page)
    apply_file(site, for_windows(COMMENTED + "# Only a comment is new.\n"))
    button(dialog, "Apply").click()
    expect(dialog).to_contain_text("was changed after you started")
    assert "5433" not in stored_text(site)
    button(dialog, "Cancel").click()
    expect(button(page, "Preview the changes")).to_be_disabled()
    check_view(page, "editor-conflict")
    button(page, "Merge both changes").click()
    button(preview(page), "Apply").click()
    expect(dialog.get_by_role("timer")).to_have_text(re.compile(r"[345]:\d\d"))
    check_view(page, "confirmation")
    button(dialog, "Decide later").click()
    assert stored_text(site) == for_windows(mine + "# Only a comment is new.\n")

    # Applying the same file again shortens the timer, which then expires.
    expect(page.get_by_role("timer")).to_be_visible()
    site.file.write_text(mine)
    output = site.output(
        "hv2", "vswitchctl", "apply", str(site.file), "--yes", "--overwrite", "--no-wait", "--confirm", "1"
    )
    assert "rolled back" in output
    expect(page.get_by_role("timer")).to_have_count(0)
    expect(page.get_by_text("was not confirmed in time")).to_be_visible()
    expect(editor(page)).to_contain_text("5432")
    assert downloaded_text(page) == for_windows(COMMENTED + "# Only a comment is new.\n")


@pytest.mark.usefixtures("commented")
def test_a_comment_reaches_all_hosts_touches_no_flow_and_obeys_the_timer(page: Page, site: Lab) -> None:
    hosts = ("hv1", "hv2", "hv3")

    def read_texts() -> set[str]:
        return {site.api(host, "/topologies/site:file")["text"] for host in hosts}

    def read_ages() -> dict[tuple[object, ...], float]:
        flows = site.api("hv1", "/flows?limit=10000")
        own = [flow for flow in flows if not flow["idle_timeout"] and not flow["hard_timeout"]]
        return {(flow["bridge"], flow["table"], flow["priority"], flow["match"]): flow["age"] for flow in own}

    ages = read_ages()
    began = time.monotonic()
    noted = "# The firewall team owns this file.\n" + COMMENTED
    show(page, "edit/site")
    replace_text(page, noted)
    button(preview(page), "Apply").click()
    button(page, "Decide later").click()
    until(lambda: read_texts() == {noted}, "all hosts have the comment")
    elapsed = time.monotonic() - began
    later = read_ages()
    assert len(ages) > 100 and later.keys() == ages.keys() and min(later.values()) > elapsed - 1
    refusal = site.output("hv3", "vswitchctl", "apply", str(site.file), "--yes", "--confirm", "1")
    assert "only the text changed" in refusal and "--overwrite" in refusal

    # Another host shortens the timer, by applying the same text.
    site.file.write_text(noted)
    site.output("hv2", "vswitchctl", "apply", str(site.file), "--yes", "--no-wait", "--confirm", "1")
    until(lambda: read_texts() == {COMMENTED}, "the timer has removed the comment on all hosts")
    page.reload()
    expect(page.get_by_text("was not confirmed in time")).to_be_visible()
    button(page, "Dismiss").click()
    show(page, "history")
    button(rows(page, "History").nth(1), "Diff").click()
    expect(changed_lines(page, "added")).to_have_text(["# The firewall team owns this file."])


@pytest.mark.usefixtures("commented")
def test_a_rollback_on_another_host_is_reported_until_it_is_dismissed(page: Page, site: Lab) -> None:
    show(page, "edit/site")
    replace_text(page, COMMENTED.replace("6379", "6380"))
    button(preview(page), "Apply").click()
    button(page, "Decide later").click()
    site.run("hv3", "vswitchctl", "rollback", "site", "--yes")
    notice = page.get_by_text("Topology site was rolled back by")
    expect(notice).to_be_visible()
    expect(page.get_by_role("timer")).to_have_count(0)
    apply_file(site, COMMENTED + "# A later change.\n")
    page.reload()
    expect(notice).to_be_visible()
    button(page, "Dismiss").click()
    expect(notice).to_have_count(0)


@pytest.mark.usefixtures("commented")
def test_the_countdown_says_what_the_rollback_interrupts(page: Page, site: Lab) -> None:
    document = yaml.safe_load(COMMENTED)
    interface = {"network": "db", "ip": "10.2.0.99/24"}
    document["nodes"]["trial"] = {"kind": "namespace", "tenant": "shop", "interfaces": {"eth0": interface}}
    document["links"].append({"ends": ["trial:eth0", "br-hv3"]})
    site.file.write_text(yaml.safe_dump(document))
    site.run("hv2", "vswitchctl", "apply", str(site.file), "--yes", "--overwrite", "--confirm", "600")
    expect(page.get_by_text("is not confirmed")).to_contain_text("The rollback unplugs trial from network")


def test_the_review_lists_the_effects_of_an_edit(page: Page) -> None:
    def expect_plan(text: str, **patterns: list[str]) -> None:
        replace_text(page, text)
        dialog = preview(page)
        for section, expected in patterns.items():
            for pattern in expected:
                expect(dialog.locator(f".plan-{section}")).to_contain_text(re.compile(pattern))
        arrows = dialog.locator(".plan-traffic .impact-arrow").all()
        assert len(arrows) >= len(patterns.get("traffic", ()))
        assert len({str(arrow.bounding_box()) for arrow in arrows}) == len(arrows), "two arrows overlap"
        button(dialog, "Cancel").click()

    show(page, "edit/site")
    for rule, gained, field in (
        ("tcp, ports: 3306", "gained tcp 3306", "ports: .*5432.* → .*3306"),
        ("udp, ports: 5432", "gained udp 5432", "protocol: tcp → udp"),
    ):
        expect_plan(
            SITE.replace("tcp, ports: 5432", rule),
            traffic=["lost tcp 5432.*db-3:eth0", gained],
            declared=[field],
        )

    text = SITE.replace("{hv1: {}, hv2: {}, hv3: {}}", "[hv1, hv2, hv3]")
    text = text.replace(
        "gateway: 10.1.0.1}", "gateway: 10.1.0.1, libvirt: true, range: 10.1.0.128-10.1.0.192}"
    )
    text += "groups: {front: {members: [web/web9]}}\n"
    expect_plan(text, unmatched=[rf"^web/web9 \(.*:{len(text.splitlines())}\)$"])

    document = yaml.safe_load(SITE)
    document["networks"]["wan"] = {"tenant": "world", "subnets": ["192.0.2.0/24"], "gateway": "192.0.2.2"}
    document["nodes"]["rack"]["trunk"]["wan"] = 104
    document["routers"]["edge"] |= {
        "outside": "wan",
        "routes": [{"to": "default", "via": "192.0.2.1"}],
        "nat": "192.0.2.10",
        "forwards": [{"port": 8080, "to": "web-1:80"}],
    }
    expect_plan(yaml.safe_dump(document), traffic=["gained tcp 8080.*outside to web-1:eth0"])


def test_audit_mode_is_set_on_a_declared_interface(page: Page) -> None:
    show(page, "node/site/db-3")
    button(page, "Switch audit mode on").click()
    expect(changed_lines(page, "added")).to_have_text([re.compile(r"acls: \[postgres\], audit: true}}$")])
    expect(page.locator(".plan-traffic")).to_contain_text(re.compile("gained.*db-3:eth0"))
