"""The web UI gives correct answers on a site that has a second operator or a second topology."""

import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.browser import FAILED_REQUEST, show
from tests.support.browser_editor import apply_and_keep, button, preview
from tests.support.browser_forms import field, fill_form
from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.daemon.web_ui import page_of, run_script
from tests.support.scenarios.acl import server
from tests.support.scenarios.everyday_tasks import DATABASE, POSTGRES_RULE, WITH_NAMESPACE, Office
from tests.support.web_ui_map import show_path

BRANCH = """\
name: {name}
networks:
  lan: {{subnets: 10.{number}.0.0/24, gateway: 10.{number}.0.1}}
  wan: {{subnets: 198.18.{number}.0/24, gateway: 198.18.{number}.2}}
routers:
  edge:
    networks: [lan]
    outside: wan
    routes: [{{to: default, via: 198.18.{number}.1, mac: "02:00:00:00:00:01"}}]
    nat: 198.18.{number}.10
    forwards: [{{port: 2222, to: "{name}1:22"}}]
nodes:
  br-{name}: {{kind: bridge}}
  {name}1:
    kind: namespace
    bridge: br-{name}
    interfaces: {{eth0: {{network: lan, ip: 10.{number}.0.9/24}}}}
  line: {{kind: uplink, interface: {name}0, network: wan, bridge: br-{name}}}
"""


@pytest.fixture
def office(stack: Stack, browser: Browser, tmp_path: Path) -> Iterator[Office]:
    (tmp_path / "office.yaml").write_text(WITH_NAMESPACE)
    stack.apply(tmp_path / "office.yaml")
    with server("db1", 22, 23), page_of(browser, stack, (FAILED_REQUEST,)) as page:
        yield Office(page, WITH_NAMESPACE, partial(run_script, stack), Path("/run/netns"), "web1:eth0")


@pytest.fixture
def uplink_devices() -> Iterator[None]:
    run("ip", "link", "add", "east0", "type", "veth", "peer", "name", "west0")
    for name in ("east0", "west0"):
        run("ip", "link", "set", name, "up")
    yield
    run("ip", "link", "delete", "east0")


def begin_rule(page: Page, port: str) -> None:
    show(page, "acl/office/postgres")
    button(page, "Add rule").click()
    fill_form(page, {"Protocol": "tcp", "Ports": port})


def test_an_open_form_catches_up_with_the_change_of_a_colleague(office: Office) -> None:
    page = office.page
    begin_rule(page, "22")
    office.run("vswitchctl acl add postgres --from any --tcp 23")
    button(page, "Preview the changes").click()
    expect(page.get_by_role("dialog")).to_contain_text("was changed while this form was open")
    expect(field(page, "Ports")).to_have_value("22")
    preview(page)
    apply_and_keep(page)
    rules = [POSTGRES_RULE.replace("5432", ports) for ports in ("5432", "[23]", "22")]
    office.expect_export((POSTGRES_RULE, "".join(rules)))
    for port in (22, 23):
        office.wait_until_open("app", DATABASE, port)


def test_two_operators_learn_that_their_changes_share_a_timer(
    office: Office, stack: Stack, browser: Browser
) -> None:
    first = office.page.get_by_role("dialog")
    begin_rule(office.page, "22")
    button(preview(office.page), "Apply").click()
    expect(first).to_contain_text("was applied")

    with page_of(browser, stack, ()) as page:
        begin_rule(page, "23")
        second = preview(page)
        expect(second).to_contain_text(re.compile(r"by user \w+ is not confirmed yet: ACL postgres changed"))
        expect(second).to_contain_text("kept or rolled back together")
        expect(second).not_to_contain_text("vswitchctl confirm")
        expect(second.get_by_role("option", name="Apply without a timer")).to_be_disabled()
        button(second, "Apply").click()
        expect(second).to_contain_text("was applied")

    expect(first).to_contain_text("followed your change: ACL postgres changed")
    expect(first).to_contain_text("Your change is not confirmed yet")
    button(first, "Keep the change").click()
    expect(office.page.get_by_role("timer")).to_have_count(0)
    for port in (22, 23):
        office.wait_until_open("app", DATABASE, port)


def test_a_path_from_outside_enters_the_topology_that_has_the_nat_address(
    uplink_devices: None, stack: Stack, browser: Browser, tmp_path: Path
) -> None:
    branches = {"east": 1, "west": 2}
    for name, number in branches.items():
        (tmp_path / f"{name}.yaml").write_text(BRANCH.format(name=name, number=number))
        stack.apply(tmp_path / f"{name}.yaml")
    with page_of(browser, stack, ()) as page:
        for number in branches.values():
            show_path(page, "203.0.113.9", f"198.18.{number}.10", protocol="tcp", port=2222)
            expect(page.locator(".stage[data-kind=nat]").first).to_contain_text(f"10.{number}.0.9:22")
