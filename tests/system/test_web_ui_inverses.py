"""Objects that the forms have added can be deleted in any order, and leave the file as it was."""

from pathlib import Path
from random import Random
from typing import NamedTuple

import pytest
import yaml
from playwright.sync_api import Browser, Page, expect

from tests.support.browser import FAILED_REQUEST, rows, show
from tests.support.browser_editor import apply_and_keep, button
from tests.support.browser_forms import change_with_form, fill_form, finish_deletion
from tests.support.daemon.stack import Stack
from tests.support.daemon.web_ui import page_of, run_script

SITE = """\
# The VMs of the shop.
name: shop
networks:
  vms:
    subnets: 10.1.0.0/24
    gateway: 10.1.0.1
    libvirt: true
    portgroups: {default: {acls: vms}}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge:
    networks: [vms]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
nodes:
  br0: {kind: bridge}
  me: {kind: host-port, bridge: br0, interfaces: {host-vms: {network: vms, ip: 10.1.0.2/24}}}
  provider: {kind: namespace, bridge: br0, interfaces: {eth0: {network: wan, ip: 198.51.100.1/24}}}
acls:
  vms:
    - {direction: in, action: allow, from: {network: vms}}   # The neighbours.
    - {direction: in, action: deny}
"""


class Addition(NamedTuple):
    """An object with its form. `row` is a text of its row, and `network` takes the object with it."""

    view: str
    table: str
    opener: str
    answers: dict[str, str | bool]
    row: str
    network: str = ""


def list_additions(random: Random) -> list[Addition]:
    """Return the additions in a random order, in which each network precedes its port group."""
    additions = []
    for port, inner_port in ((8001, "80"), (8002, "80"), (8003, "")):
        answers = {
            "Outside port": str(port),
            "Target": f"vms/{random.choice('ab')}",
            "Target port": inner_port,
        }
        additions.append(Addition("routers/nat", "NAT", "Add port forward", answers, f"tcp {port}"))
    floating = {"Outside address": "198.51.100.11", "Target": "vms/c"}
    rule = {"ACL": "vms", "Action": random.choice(["allow", "deny"]), "Protocol": "udp", "Ports": "69"}
    assertion = {"Source": "Network", "Source network": "wan", "Protocol": "tcp", "Ports": "23"}
    assertion |= {"Destination": "VM or interface", "Destination VM or interface": "vms/a"}
    additions += [
        Addition("routers/nat", "NAT", "Add floating IP", floating, "198.51.100.11"),
        Addition("acls", "Rules", "Add rule", rule, "udp 69"),
        Addition("acls/assertions", "Assertions", "Add assertion", assertion, "tcp 23"),
        Addition(
            "networks", "Networks", "Add network", {"Name": "lab", "Subnets": "10.2.0.0/24"}, "10.2.0.0/24"
        ),
    ]
    random.shuffle(additions)
    for network, name in (("lab", "guests"), ("vms", "servers")):
        answers = {"Network": network, "Name": name, network: True}
        additions.append(
            Addition("networks/port-groups", "Port groups", "Add port group", answers, name, network)
        )
    return additions


def delete(page: Page, addition: Addition) -> None:
    show(page, addition.view)
    row = rows(page, addition.table).filter(has_text=addition.row)
    if addition.table == "Rules":  # The new network may have got a copy of the rule.
        row = row.filter(has=page.get_by_role("link", name="vms", exact=True))
    row.get_by_role("button", name="Delete").click()
    finish_deletion(page)
    expect(row).to_have_count(0)


@pytest.mark.parametrize("seed", range(2))
def test_deleting_all_added_objects_restores_the_file(
    stack: Stack, browser: Browser, tmp_path: Path, seed: int
) -> None:
    random = Random(seed)
    (tmp_path / "shop.yaml").write_text(SITE)
    stack.cli("apply", str(tmp_path / "shop.yaml"), "--yes", "--no-wait")
    additions = list_additions(random)
    with page_of(browser, stack) as page:
        for addition in additions:
            show(page, addition.view)
            change_with_form(page, addition.opener, addition.answers)
        exported = run_script(stack, "vswitchctl export shop")
        assert "from: outside" in exported and "host-lab" in exported and "  lab:\n    - " in exported
        deleted = set()
        for addition in random.sample(additions, len(additions)):
            if addition.network not in deleted:
                delete(page, addition)
                deleted.add(addition.answers.get("Name"))
    assert run_script(stack, "vswitchctl export shop") == SITE


def test_a_broken_assertion_shows_its_reason(stack: Stack, browser: Browser, tmp_path: Path) -> None:
    (tmp_path / "shop.yaml").write_text(SITE)
    stack.cli("apply", str(tmp_path / "shop.yaml"), "--yes", "--no-wait")
    with page_of(browser, stack, expected=[f"{FAILED_REQUEST}.*422"]) as page:
        show(page, "acls/assertions")
        button(page, "Add assertion").click()
        fill_form(page, {"Source": "The outside", "Destination": "Network", "Destination network": "vms"})
        button(page, "Preview the changes").click()
        expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("is broken: ")


def test_a_form_neither_loses_a_router_nor_keeps_a_last_denial(
    stack: Stack, browser: Browser, tmp_path: Path
) -> None:
    site = SITE.replace(
        "    - {direction: in, action: allow, from: {network: vms}}   # The neighbours.\n", ""
    )
    (tmp_path / "shop.yaml").write_text(site)
    stack.cli("apply", str(tmp_path / "shop.yaml"), "--yes", "--no-wait")
    with page_of(browser, stack) as page:
        show(page, "networks")
        button(page, "Change network vms").click()
        fill_form(page, {"Router": "none"})
        expect(page.get_by_role("dialog")).to_contain_text(
            "would be deleted with its nat, outside and routes"
        )
        expect(button(page, "Preview the changes")).to_be_disabled()
        button(page, "Cancel").click()

        show(page, "acls")
        button(page, "Delete rule 1 of ACL vms").click()
        expect(button(page, "Apply")).to_be_visible()
        for consent in page.get_by_role("dialog").get_by_role("checkbox").all():
            consent.check()
        apply_and_keep(page)
        assert "action: deny" not in run_script(stack, "vswitchctl export shop")
        rule = {"ACL": "A new ACL", "Name of the ACL": "vms", "Action": "deny", "Protocol": "any"}
        change_with_form(page, "Add rule", rule)
        show(page, "networks/port-groups")
        change_with_form(page, "Change port group vms/default", {"vms": True})
    assert yaml.safe_load(run_script(stack, "vswitchctl export shop")) == yaml.safe_load(site)
