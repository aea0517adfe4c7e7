"""The forms of the web UI change the network of a real VM that has joined its network by name."""

import re
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tests.support.browser import assert_accessible, card, rows, show
from tests.support.browser_editor import apply_and_keep, button, preview
from tests.support.browser_forms import (
    change_with_button,
    change_with_form,
    field,
    fill_form,
    finish_deletion,
    submit_form,
)
from tests.support.daemon.web_ui import page_of, run_script
from tests.support.installed.sockets import assert_echoes, connect
from tests.support.scenarios.everyday_tasks import ECHO_PORT, WITH_VMS, Office, do_everyday_tasks
from tests.support.vms.console import Console
from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.vms.libvirt_networks import NAT, start_network
from tests.support.vms.lone_host import LAN, request_lease
from tests.support.waiting import until
from tests.support.web_ui_map import show_path

MAC = "52:54:00:aa:00:01"
LIBVIRT_LINE = "    libvirt: true\n"


@pytest.fixture
def vm(host: Hypervisor, stack: HypervisorStack) -> Iterator[Console]:
    stack.apply_text(WITH_VMS)
    until(lambda: "web" in host.virsh("net-list"), "libvirt has the network")
    host.define("web1", Nic(MAC, kind="network", source="web"))
    with closing(host.boot("web1")) as console:
        yield console
    host.virsh("destroy", "web1")


@pytest.fixture
def office(host: Hypervisor, stack: HypervisorStack, browser: Browser, vm: Console) -> Iterator[Office]:
    with page_of(browser, stack) as page:
        run = partial(run_script, stack, prefix=host.prefix)
        yield Office(page, WITH_VMS, run, host.machine.path("/run/netns"), "web/web1")


def test_forms_lead_from_an_empty_site_to_a_reachable_vm(
    host: Hypervisor, stack: HypervisorStack, browser: Browser
) -> None:
    host.run("sh", "-ec", LAN)
    fetch = ("curl", "-sm3", "--noproxy", "*")
    fetch_from_lan = partial(host.succeeds, "ip", "netns", "exec", "lan", *fetch, "192.0.2.20:8080")
    starter = stack.cli("init", "-")
    with page_of(browser, stack) as page:
        show(page, "networks")
        expect(page.locator("h1")).to_have_text("Networks")
        button(page, "Create a network for VMs").click()
        fill_form(page, {"Name": "no", "Subnet": "10.7.0.0/28"})  # In YAML, this name needs quotes.
        expect(preview(page).locator(".plan-declared")).to_contain_text("10.7.0.14/28")
        expect(page.locator(".plan-declared")).to_contain_text("network no")
        expect(page.locator(".diff")).to_be_hidden()
        button(page, "Back").click()
        fill_form(page, {"Name": "vms", "Subnet": ""})
        preview(page)
        expect(page.locator(".plan-declared")).to_contain_text("through_host, which implies")
        expect(page.locator(".plan-declared")).not_to_contain_text("uplink")
        apply_and_keep(page)
        expect(button(page, "Create a network for VMs")).to_have_count(0)
        assert stack.cli("export", "local") == starter
        assert "name: local2" in stack.get("/topologies:starter")["text"]
        expect(rows(page, "Networks")).to_have_count(1)
        button(page, "Add network").click()
        fill_form(page, {"Name": "more", "Subnets": "10.9.0.0/24"})
        effects = preview(page).locator(".plan-traffic li")
        expect(effects.first).to_contain_text("gained")
        expect(effects.filter(has_text="lost")).to_have_count(0)
        folded = page.locator("details", has_text="only if the new subnet is in use outside")
        expect(folded.locator(".plan-hidden")).to_contain_text("to outside (10.9.0.0/24)")
        apply_and_keep(page)
        until(lambda: "more" in host.virsh("net-list"), "libvirt has the second network too")

        host.define("vm1", Nic(MAC, kind="network", source="more"))
        with closing(host.boot("vm1")) as console:
            address = request_lease(console)
            assert console.succeeds("httpd -p 22 -h /www")
        until(lambda: host.succeeds(*fetch, f"{address}:22"), "the host reaches the port of SSH")
        assert host.succeeds(*fetch, address)
        show(page, "node/local/vm1")
        expect(rows(page, "Interfaces").get_by_role("link").first).to_have_text("vm1")
        show_path(page, "host", "vm1")
        expect(page.locator(".verdict")).to_contain_text("to the port of vm1")
        expect(page.locator(".verdict")).not_to_contain_text(MAC)

        show(page, "routers/nat")
        offer = "Allow this port from the outside"
        change_with_form(page, "Add port forward", {"Outside port": "8080", "Target": "vm1:80", offer: False})
        expect(page.get_by_role("table")).to_contain_text("host's address tcp 8080")
        assert not fetch_from_lan()
        button(page, "Change the forward of tcp port 8080").click()
        expect(page.get_by_label(offer, exact=True)).not_to_be_checked()
        submit_form(page, {offer: True})
        until(fetch_from_lan, "the forward leads to the VM")
        show_path(page, "host", "192.0.2.20", protocol="tcp", port=8080)
        expect(page.locator(".verdict")).to_contain_text("to the port of vm1")

        show(page, "networks")
        before = stack.cli("export", "local")
        change_with_form(page, "Add network", {"Name": "a-third-long-name", "Subnets": "10.8.0.0/24"})
        button(page, "Delete network a-third-long-name").click()
        finish_deletion(page)
        assert stack.cli("export", "local") == before
    host.virsh("destroy", "vm1")


def test_the_start_page_adopts_a_running_vm(
    host: Hypervisor, stack: HypervisorStack, browser: Browser
) -> None:
    host.run("sh", "-ec", LAN)
    start_network(host, "default", NAT)
    host.define("old", Nic(MAC, "10.1.0.1/24", "network", "default"))
    host.boot("old").close()
    until(lambda: host.succeeds("ping", "-c1", "-W1", "10.1.0.1"), "the host reaches the VM")
    namespace = Path(f"/proc/{host.machine.pid}/ns/net")
    with page_of(browser, stack) as page, connect(namespace, "10.1.0.1", ECHO_PORT) as connection:
        offer = card(page, "Adopt your running VMs")
        expect(offer).to_contain_text("1 running VM: old")
        assert_accessible(page)
        button(page, "Adopt network default").click()
        expect(preview(page)).to_contain_text("The VMs keep their network")
        apply_and_keep(page)
        expect(offer).to_have_count(0)
        assert host.master(host.tap("old", MAC)) == ""
        assert_echoes(connection, "adopted")
        assert re.search(r"port vnet\d+ of link old\b", stack.cli("events"))
        show(page, "networks")
        change_with_form(page, "Add network", {"Name": "more", "Subnets": "10.9.0.0/24"})
        until(lambda: host.succeeds("ping", "-c1", "-W1", "10.9.0.1"), "the host is in a second network too")
        button(page, "Delete network more").click()
        finish_deletion(page)
        show(page, "overview")
        stack.cli("destroy", "default", "--yes")
        expect(offer).to_be_visible()
    host.virsh("destroy", "old")


def test_everyday_tasks_need_no_editor(office: Office, vm: Console) -> None:
    request_lease(vm)
    do_everyday_tasks(office)


def test_a_port_group_is_added_changed_and_deleted(office: Office, vm: Console) -> None:
    page, address = office.page, request_lease(vm)
    office.wait_until_open("app", address, ECHO_PORT)
    show(page, "networks/port-groups")
    change_with_form(page, "Add port group", {"Name": "lab"})
    lab = "    portgroups: {lab: {}}\n"
    office.expect_export((LIBVIRT_LINE, LIBVIRT_LINE + lab))

    change_with_form(page, "Change port group web/default", {"postgres": True})
    default = ", default: {acls: postgres}"
    office.expect_export(("lab: {}", "lab: {}" + default))
    office.wait_until_closed("app", address, ECHO_PORT)

    button(page, "Delete port group web/default").click()
    expect(page.get_by_role("dialog")).to_contain_text("These VMs lose their ACLs and rate limits: web1.")
    button(page, "Cancel").click()
    change_with_button(page, "Delete port group web/default")
    office.expect_export((default, ""))
    office.wait_until_open("app", address, ECHO_PORT)


def test_a_joined_vm_keeps_its_acls_when_it_gets_a_fixed_address(office: Office, vm: Console) -> None:
    page, address = office.page, request_lease(vm)
    show(page, "portgroup/office/web%2Fdefault")
    change_with_form(page, "Change", {"postgres": True})
    office.expect_export((LIBVIRT_LINE, LIBVIRT_LINE + "    portgroups: {default: {acls: postgres}}\n"))
    show_path(page, "app", "web1", protocol="tcp", port=ECHO_PORT)
    button(page, "Allow this traffic").click()
    expect(page.get_by_role("dialog")).to_contain_text(
        "db1:eth0, db2:eth0 and every VM of port group web/default"
    )
    submit_form(page, {})
    office.text = office.run("vswitchctl export office")

    show(page, "node/office/web1")
    button(page, "Give a fixed address").click()
    expect(field(page, "Address")).to_have_value(address)
    submit_form(page, {})
    group = "    portgroups: {default: {acls: postgres}}\n"
    office.expect_export((group, f"{group}    addresses: {{web1: {address}}}\n"))
    office.wait_until_open("app", address, ECHO_PORT)
    assert not office.connects("app", address, 80)

    change_with_form(page, "Give a fixed address", {"Address": "10.1.0.50"})
    office.expect_export((f"web1: {address}", "web1: 10.1.0.50"))
    expect(rows(page, "Interfaces")).to_contain_text("10.1.0.50")
    assert request_lease(vm) == "10.1.0.50"
    office.wait_until_open("app", "10.1.0.50", ECHO_PORT)

    change_with_form(page, "Give a fixed address", {"Address": ""})
    office.expect_export(("    addresses: {web1: 10.1.0.50}\n", ""))


def test_a_declared_vm_gets_its_address_in_its_node(
    office: Office, vm: Console, stack: HypervisorStack
) -> None:
    nic = f'"{MAC}": {{network: web, ip: 10.1.0.40/24}}'
    office.text += f"  web1: {{kind: vm, domain: web1, bridge: br0, interfaces: {{{nic}}}}}\n"
    stack.apply_text(office.text)
    office.page.reload()
    show(office.page, "node/office/web1")
    change_with_form(office.page, "Change the address", {"Address": "10.1.0.50"})
    office.expect_export(("10.1.0.40/24", "10.1.0.50/24"))
    assert request_lease(vm) == "10.1.0.50"
