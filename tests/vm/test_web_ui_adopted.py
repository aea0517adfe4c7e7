"""The pages, the forms and their inverses work alike on a created network and on an adopted one."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.browser import card, rows, show
from tests.support.browser_editor import button, preview
from tests.support.browser_forms import change_with_form, fill_form, finish_deletion, submit_form
from tests.support.daemon.web_ui import page_of, run_script
from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.vms.libvirt_networks import NAT, start_network
from tests.support.vms.lone_host import LAN, request_lease
from tests.support.waiting import until
from tests.support.web_ui_map import show_path

MAC = "52:54:00:aa:00:01"
TRANSIT = "198.1"
"""The addresses of transit networks are in 198.18.0.0/15."""

ADDITIONS = (
    ("routers/nat", "NAT", "Add port forward", {"Outside port": "8080", "Target": "web1:80"}, "tcp 8080"),
    (
        "routers/nat",
        "NAT",
        "Add floating IP",
        {"Outside address": "192.0.2.30", "Target": "web1"},
        "Floating",
    ),
    (
        "acls",
        "Rules",
        "Add rule",
        {"ACL": "vms", "Action": "deny", "Protocol": "udp", "Ports": "69"},
        "udp 69",
    ),
    ("networks/port-groups", "Port groups", "Add port group", {"Name": "guests", "vms": True}, "guests"),
    ("networks", "Networks", "Add network", {"Name": "lab", "Subnets": "10.2.0.0/24"}, "10.2.0.0/24"),
)


class Site:
    """One VM, web1, in the network `vms`."""

    def __init__(self, host: Hypervisor, stack: HypervisorStack, page: Page, address: str) -> None:
        self.host = host
        self.page = page
        self.address = address
        self.run = partial(run_script, stack, prefix=host.prefix)
        (self.topology,) = (view["name"] for view in stack.get("/topologies"))

    def export(self) -> str:
        return self.run(f"vswitchctl export {self.topology}")

    def serves(self, address: str, *prefix: str) -> bool:
        return self.host.succeeds(*prefix, "curl", "-sm3", "--noproxy", "*", address)


@pytest.fixture(params=["created", "adopted"])
def site(
    request, host: Hypervisor, stack: HypervisorStack, browser: Browser, tmp_path: Path
) -> Iterator[Site]:
    run = partial(run_script, stack, prefix=host.prefix)
    host.run("sh", "-ec", LAN)
    if request.param == "created":
        run(f"vswitchctl init {tmp_path}/site.yaml; vswitchctl apply {tmp_path}/site.yaml --yes")
        until(lambda: "vms" in host.virsh("net-list"), "libvirt has the network")
    else:
        start_network(host, "vms", NAT.replace("default", "vms"))
    host.define("web1", Nic(MAC, kind="network", source="vms"))
    console = host.boot("web1")
    address = request_lease(console)
    console.close()
    if request.param == "adopted":
        run(f"vswitchctl adopt vms --yes --output {tmp_path}/site.yaml")
    with page_of(browser, stack) as page:
        yield Site(host, stack, page, address)
    host.virsh("destroy", "web1")


def check_pages(site: Site) -> None:
    page = site.page
    show(page, "vms")
    expect(rows(page, "VMs").filter(has_text="web1").get_by_role("link", name="vms")).to_have_count(2)
    show(page, f"network/{site.topology}/vms")
    expect(card(page, "Summary")).to_contain_text("DHCP and DNSon")
    expect(card(page, "Summary")).to_contain_text("Gateway")
    tables = {"networks/subnets": "Subnets", "networks/addresses": "Addresses", "routers": "Routers"}
    for view, table in (tables | {"routers/nat": "NAT", "routers/routes": "Routes"}).items():
        show(page, view)
        expect(rows(page, table).first).to_be_visible()
        expect(page.get_by_role("main")).not_to_contain_text(TRANSIT)
    show(page, f"router/{site.topology}/edge")
    expect(card(page, "Summary")).to_contain_text("host's address")
    expect(card(page, "Summary")).not_to_contain_text(TRANSIT)


def test_each_form_works_and_can_be_reversed(site: Site) -> None:
    page = site.page
    original = site.export()
    check_pages(site)

    show(page, "routers/nat")
    button(page, "Add port forward").click()
    fill_form(page, {"Outside port": "81", "Target": "wbe1"})
    expect(page.get_by_role("dialog")).to_contain_text("vms/web1, or write NETWORK/wbe1")
    fill_form(page, {"Target": "web1:80", "Target port": "80"})
    expect(preview(page)).not_to_contain_text(TRANSIT)
    page.keyboard.press("Escape")

    for view, table, opener, answers, row in ADDITIONS:
        show(page, view)
        change_with_form(page, opener, answers)
        expect(rows(page, table).filter(has_text=row)).to_have_count(1)
        if "8080" in row:
            until(
                lambda: site.serves("192.0.2.20:8080", "ip", "netns", "exec", "lan"), "the port is published"
            )
            check_pages(site)
            show(page, view)
        rows(page, table).filter(has_text=row).get_by_role("button", name="Delete").click()
        finish_deletion(page)
        assert site.export() == original, opener

    show(page, "networks")
    for description in ("The office", ""):
        change_with_form(page, "Change network vms", {"Description": description})
        assert ("The office" in site.export()) == bool(description)
    show(page, f"node/{site.topology}/web1")
    change_with_form(page, "Give a fixed address", {})
    show(page, f"network/{site.topology}/vms")
    button(page, "Free the address of web1").click()
    finish_deletion(page)
    assert site.export() == original
    assert "<host " not in site.host.virsh("net-dumpxml", "vms")

    # The VM has joined by name, so an exception for it alone declares it.
    site.run(f"vswitchctl acl add {site.topology} vms --from any --tcp 80 --action deny --position 1")
    assert not site.serves(site.address)
    show_path(page, "host", "web1", protocol="tcp", port=80)
    button(page, "Allow this traffic").click()
    submit_form(page, {"Allow it only at web1": True})
    until(lambda: site.serves(site.address), "the exception works")
    assert "acls: [web1-own, vms]" in site.export()
