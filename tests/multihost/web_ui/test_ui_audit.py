"""An operator takes a VM from audit mode to enforced rules in the web UI."""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.browser import lab_ui, open_page, show
from tests.support.browser_editor import apply_and_keep, button, changed_lines, check_view, preview
from tests.support.lab.vm_lab import HOST, IPV4, TOPOLOGY, VM, VmLab, running_vm_lab
from tests.support.waiting import until

HTTP, ECHO = 80, 7


@pytest.fixture
def vm_lab(tmp_path: Path) -> Iterator[VmLab]:
    with running_vm_lab(tmp_path) as lab:
        lab.apply(TOPOLOGY.replace("libvirt: true", "libvirt: true   # VMs join by name."))
        yield lab


@pytest.fixture
def page(browser: Browser, vm_lab: VmLab) -> Iterator[Page]:
    with lab_ui(vm_lab.name) as link, open_page(browser, link) as opened_page:
        yield opened_page


def test_take_a_vm_from_audit_mode_to_enforced_rules(page: Page, vm_lab: VmLab) -> None:
    def connects(port: int) -> bool:
        program = f"import socket; socket.create_connection(('{IPV4}', {port}), 2)"
        return bool(vm_lab.at_client(sys.executable, "-c", program))

    def is_recorded() -> bool:
        return HTTP in {entry["port"] for entry in vm_lab.api(HOST, f"/acl-audits/{VM}")["entries"]}

    dialog = page.get_by_role("dialog")
    show(page, f"node/shop/{VM}")
    button(page, "Switch audit mode on").click()
    expect(changed_lines(page, "added").first).to_contain_text("{acls: [web-default], audit: true}")
    expect(dialog).to_contain_text("every VM of port group web/default")
    check_view(page, "audit-start")
    apply_and_keep(page)
    until(vm_lab.client_reaches, "the VM replies to a ping")
    until(lambda: connects(HTTP) and is_recorded(), "the connection is recorded")

    button(page, "Review suggested rules").click()
    expect(dialog.get_by_role("checkbox", name=re.compile(r"tcp.*\b80\b"))).to_be_checked()
    dialog.get_by_role("checkbox", name=re.compile(r"direction: in.*protocol: icmp\b")).uncheck()
    check_view(page, "audit-suggestions")
    preview(page)
    expect(changed_lines(page, "removed")).to_have_text([re.compile("audit: true")])
    check_view(page, "audit-review")
    until(lambda: connects(ECHO), "audit mode passes a port that no accepted rule allows")
    apply_and_keep(page)

    until(lambda: not connects(ECHO), "the other port is blocked")
    until(lambda: connects(HTTP), "the accepted port is open")
    assert not vm_lab.client_reaches()
    expect(button(page, "Switch audit mode on")).to_be_visible()
    text = vm_lab.api(HOST, "/topologies/shop:file")["text"]
    assert "libvirt: true   # VMs join by name." in text and "audit" not in text
