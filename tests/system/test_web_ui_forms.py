"""Each form of the web UI changes the real network, and only the lines of the file that it concerns."""

import json
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest
import yaml
from playwright.sync_api import Browser, Route, expect

from tests.support.browser import FAILED_REQUEST, assert_accessible, rows, show
from tests.support.browser_editor import apply_and_keep, button, changed_lines, preview
from tests.support.browser_forms import (
    change_with_button,
    change_with_form,
    field,
    fill_form,
    replaced,
    roll_back,
    submit_form,
)
from tests.support.daemon.stack import Stack
from tests.support.daemon.web_ui import page_of, run_script
from tests.support.scenarios.acl import server
from tests.support.scenarios.everyday_tasks import (
    DATABASE,
    ECHO_PORT,
    NAT_ADDRESS,
    POSTGRES_RULE,
    WITH_NAMESPACE,
    Office,
    do_everyday_tasks,
)
from tests.support.waiting import until
from tests.support.web_ui_map import show_path

OpenOffice = Callable[..., Office]

OFFERED_RULE = "Allow this port from the outside"
NAT_LINE_END = "this address.\n"


@pytest.fixture
def open_office(stack: Stack, browser: Browser, tmp_path: Path) -> Iterator[OpenOffice]:
    """Return a function that applies the file with some replacements, and opens the web UI."""
    with ExitStack() as cleanup:

        def apply_and_open(*replacements: tuple[str, str], expected: tuple[str, ...] = ()) -> Office:
            text = WITH_NAMESPACE
            for old, new in replacements:
                text = replaced(text, old, new)
            (tmp_path / "office.yaml").write_text(text)
            stack.apply(tmp_path / "office.yaml")
            cleanup.enter_context(server("web1", ECHO_PORT))
            cleanup.enter_context(server("db1", 22, 23))
            page = cleanup.enter_context(page_of(browser, stack, expected))
            return Office(page, text, partial(run_script, stack), Path("/run/netns"), "web1:eth0")

        yield apply_and_open


@pytest.mark.ci
def test_everyday_tasks_need_no_editor(open_office: OpenOffice) -> None:
    do_everyday_tasks(open_office())


def test_rules_are_added_moved_changed_and_deleted(open_office: OpenOffice) -> None:
    deny = "    - {direction: in, action: deny, log: {rate: 5}}   # Report the rest.\n"
    office = open_office((POSTGRES_RULE, POSTGRES_RULE + deny))
    page = office.page
    show(page, "acls")
    answers = {"Protocol": "tcp", "Ports": "22", "Source": "Network", "Source network": "web"}
    change_with_form(page, "Add rule", {"ACL": "postgres", **answers, "Description": "<b>ssh</b>: #1"})
    ssh = "{direction: in, action: allow, protocol: tcp, ports: 22, from: {network: web}"
    ssh = f'    - {ssh}, description: "<b>ssh</b>: #1"}}\n'
    office.expect_export((deny, ssh + deny))
    office.wait_until_open("app", DATABASE, 22)
    expect(rows(page, "Rules").nth(1)).to_contain_text("tcp 22 from network web · <b>ssh</b>: #1")

    change_with_button(page, "Move rule 2 of ACL postgres down")
    office.expect_export((ssh + deny, deny + ssh))
    office.wait_until_closed("app", DATABASE, 22)

    change_with_form(page, "Change rule 2 of ACL postgres", {"Action": "reject", "Position": "3: last"})
    reject = deny.replace("deny", "reject")
    office.expect_export((deny + ssh, ssh + reject))
    office.wait_until_open("app", DATABASE, 22)

    change_with_button(page, "Delete rule 2 of ACL postgres")
    office.expect_export((ssh, ""))
    office.wait_until_closed("app", DATABASE, 22)


@pytest.mark.parametrize(("answer", "action"), [("closed", "deny"), ("open", "allow")])
def test_deleting_the_last_rule_asks_whether_its_direction_is_open(
    open_office: OpenOffice, answer: str, action: str
) -> None:
    ssh = POSTGRES_RULE.replace("5432", "22")
    office = open_office((POSTGRES_RULE, ssh))
    page = office.page
    office.wait_until_open("app", DATABASE, 22)
    show(page, "acls")
    button(page, "Delete rule 1 of ACL postgres").click()
    expect(field(page, "All inbound traffic")).to_have_accessible_description(re.compile("db1:eth0"))
    button(page, "Preview the changes").click()
    expect(field(page, "All inbound traffic")).to_be_focused()
    assert_accessible(page)
    submit_form(page, {"All inbound traffic": answer})
    office.expect_export((ssh, f"    - {{direction: in, action: {action}}}\n"))
    wait = office.wait_until_open if answer == "open" else office.wait_until_closed
    wait("app", DATABASE, 22)
    wait("app", DATABASE, 23)


def test_turning_the_last_rule_around_asks_too(open_office: OpenOffice) -> None:
    office = open_office()
    show(office.page, "acls")
    answers = {"Direction": "outbound", "All inbound traffic": "closed"}
    change_with_form(office.page, "Change rule 1 of ACL postgres", answers)
    turned = POSTGRES_RULE.replace("direction: in", "direction: out")
    office.expect_export((POSTGRES_RULE, turned + "    - {direction: in, action: deny}\n"))


def test_a_port_group_that_gives_up_its_last_inbound_rule_asks_too(open_office: OpenOffice) -> None:
    egress = "  egress: [{direction: out, action: allow}]\n"
    groups = "    libvirt: true\n    portgroups: {default: {acls: [postgres, egress]}}\n"
    office = open_office((POSTGRES_RULE, POSTGRES_RULE + egress), ("    dhcp:", groups + "    dhcp:"))
    show(office.page, "network/office/web")
    answers = {"postgres": False, "All inbound traffic": "closed"}
    change_with_form(office.page, "Change port group web/default", answers)
    exported = yaml.safe_load(office.run("vswitchctl export office"))
    assert exported["networks"]["web"]["portgroups"]["default"]["acls"] == ["egress", "default-rest"]
    assert exported["acls"]["default-rest"] == [{"direction": "in", "action": "deny"}]


def test_an_older_file_does_not_undo_the_change_of_a_form_unnoticed(
    open_office: OpenOffice, stack: Stack, tmp_path: Path
) -> None:
    office = open_office()
    page = office.page
    show(page, "acl/office/postgres")
    change_with_form(page, "Add rule", {"Protocol": "tcp", "Ports": "22"})
    refused = stack.call("apply", str(tmp_path / "office.yaml"), "--yes")
    assert refused.returncode == 1 and "--overwrite" in refused.stderr
    office.wait_until_open("app", DATABASE, 22)

    show(page, "edit/office")
    expect(page.get_by_text("Ask the database team")).to_be_visible()
    page.locator("input[type=file]").set_input_files(tmp_path / "office.yaml")
    expect(preview(page)).to_contain_text("would be undone: ACL postgres changed")


def test_the_default_deny_counts_what_no_rule_allows(open_office: OpenOffice) -> None:
    office = open_office()
    show(office.page, "acls")
    packets = rows(office.page, "Rules").filter(has_text="everything else").locator("[data-label=Packets]")
    expect(packets).to_have_text("0")
    assert not office.connects("app", DATABASE, 22)
    expect(packets).to_have_text(re.compile("^[1-9]"))


def test_an_error_appears_beside_its_field_and_the_keyboard_suffices(open_office: OpenOffice) -> None:
    office = open_office()
    page = office.page
    show(page, "acl/office/postgres")
    button(page, "Add rule").press("Enter")
    expect(field(page, "Direction")).to_be_focused()
    fill_form(page, {"Direction": "outbound", "Protocol": "tcp", "Ports": "70000"})
    expect(page.get_by_role("dialog")).to_contain_text("denies all other outbound traffic")
    fill_form(page, {"Destination": "Address or subnet", "Destination address or subnet": "10.1.0.300"})
    page.keyboard.press("Enter")
    expect(field(page, "Ports")).to_be_focused()
    expect(field(page, "Ports")).to_have_accessible_description(re.compile("70000"))
    expect(field(page, "Destination address or subnet")).to_have_accessible_description(
        re.compile("10.1.0.300")
    )
    expect(field(page, "Protocol")).to_have_attribute("aria-invalid", "false")
    assert_accessible(page)

    fill_form(page, {"Ports": "443", "Destination address or subnet": "10.1.0.0/24"})
    button(preview(page), "Back").click()
    expect(field(page, "Ports")).to_have_value("443")
    page.keyboard.press("Escape")
    expect(button(page, "Add rule")).to_be_focused()
    office.expect_export()


def test_a_path_is_allowed_at_each_rule_that_blocks_it(open_office: OpenOffice) -> None:
    deny = "    - {direction: in, action: deny, protocol: tcp, ports: 22-23, stateful: false}\n"
    dns = "    - {direction: out, action: allow, protocol: udp, ports: 53}\n"
    pings = "  pings: [{direction: in, action: allow, protocol: icmp}]\n"
    office = open_office(
        (POSTGRES_RULE, f"{deny}{POSTGRES_RULE}{pings}  clients:\n{dns}"),
        ("10.1.0.11/24", "10.1.0.11/24, acls: [pings, clients]"),
    )
    page = office.page
    show_path(page, "app", "db1", protocol="tcp", port=22)
    expect(page.locator(".stage.stops").get_by_role("link")).to_have_text(["pings", "clients"])
    change_with_form(page, "Allow this traffic", {})
    ssh = "action: allow, protocol: tcp, ports: 22"
    office.expect_export((dns, dns + f'    - {{direction: out, {ssh}, to: {{interface: "db1:eth0"}}}}\n'))
    assert not office.connects("app", DATABASE, 22)

    expect(page.locator(".verdict")).to_contain_text("blocked by acl postgres rule 1")
    button(page, "Allow this traffic").click()
    expect(page.get_by_role("dialog")).to_contain_text("so the rule also applies to db2:eth0")
    submit_form(page, {})
    allow = f'    - {{direction: in, {ssh}, from: {{interface: "app:eth0"}}, stateful: false}}\n'
    office.expect_export(("  postgres:\n", f"  postgres:\n{allow}"))
    office.wait_until_open("app", DATABASE, 22)
    expect(page.locator(".verdict:not(.bad)")).to_contain_text(
        "the network delivers the packet from app:eth0 to the port of db1:eth0"
    )
    expect(button(page, "Allow this traffic")).to_have_count(0)


def test_a_forwarded_connection_is_allowed_with_its_port_after_nat(open_office: OpenOffice) -> None:
    forward = '    forwards: [{port: 2222, to: "db1:22"}]\n'
    office = open_office((NAT_LINE_END, NAT_LINE_END + forward))
    assert not office.connects("provider", NAT_ADDRESS, 2222)
    show_path(office.page, "provider", NAT_ADDRESS, protocol="tcp", port=2222)
    change_with_form(office.page, "Allow this traffic", {})
    rule = '{direction: in, action: allow, protocol: tcp, ports: 22, from: {interface: "provider:eth0"}}'
    office.expect_export((POSTGRES_RULE, f"{POSTGRES_RULE}    - {rule}\n"))
    office.wait_until_open("provider", NAT_ADDRESS, 2222)


def test_a_network_is_changed_and_deleted_unless_it_is_in_use(open_office: OpenOffice) -> None:
    spare = "  spare: {subnets: 10.4.0.0/24, gateway: 10.4.0.1, mtu: 1400, dhcp: {lease_time: 2h}}\n"
    office = open_office(("  db: {", f"{spare}  db: {{"), ("[web, db]", "[web, spare, db]"))
    page = office.page
    show(page, "networks")
    change_with_form(page, "Change network spare", {"Description": "for tests"})
    described = spare.replace("}}", "}, description: for tests}")
    office.expect_export((spare, described))
    change_with_button(page, "Delete network spare")
    office.expect_export((described, ""), ("spare, ", ""))

    office.wait_until_open("db1", "10.1.0.21", ECHO_PORT)
    change_with_form(page, "Change network db", {"Router": "none"})
    office.expect_export(("[web, db]", "[web]"), (", gateway: 10.2.0.1", ""))
    office.wait_until_closed("db1", "10.1.0.21", ECHO_PORT)

    button(page, "Delete network db").click()
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text(
        "nodes.db1.interfaces.eth0.network"
    )
    expect(button(page, "Apply")).to_have_count(0)
    button(page, "Cancel").click()
    button(page, "Add network").click()
    fill_form(page, {"Name": "db"})
    expect(field(page, "Name")).to_have_accessible_description("db exists already.")
    expect(button(page, "Preview the changes")).to_be_disabled()


def test_a_port_forward_is_changed_and_deleted(open_office: OpenOffice) -> None:
    first, second = (
        '      - {port: 22, to: "db1:22"}\n',
        '      - {port: 70, to: "web1:7", affinity: client}\n',
    )
    office = open_office((NAT_LINE_END, f"{NAT_LINE_END}    forwards:\n{first}{second}"))
    show(office.page, "router/office/edge")
    change_with_form(office.page, "Change the forward of tcp port 70", {"Outside port": "77"})
    office.expect_export(("port: 70", "port: 77"))
    office.wait_until_open("provider", NAT_ADDRESS, 77)
    change_with_button(office.page, "Delete the forward of tcp port 77")
    office.expect_export((second.replace("70", "77"), ""))
    office.wait_until_closed("provider", NAT_ADDRESS, 77)


def test_a_forward_gets_a_warning_only_if_an_acl_blocks_it(open_office: OpenOffice) -> None:
    page = open_office().page
    show(page, "routers/nat")
    button(page, "Add port forward").click()
    fill_form(page, {"Outside port": "5432", "Target": "db1"})
    notices = preview(page).locator(".notice")
    expect(notices.filter(has_text="ACL")).to_have_count(0)
    button(page, "Back").click()
    fill_form(page, {"Outside port": "23", OFFERED_RULE: False})
    expect(preview(page).locator(".notice")).to_contain_text("ACL")


def test_a_forward_brings_its_rule_and_overrides_no_particular_one(open_office: OpenOffice) -> None:
    particular = "    - {direction: in, action: deny, protocol: tcp, ports: 23}\n"
    final = "    - {direction: in, action: deny}\n"
    office = open_office((POSTGRES_RULE, POSTGRES_RULE + particular + final))
    page = office.page
    show(page, "routers/nat")
    button(page, "Add port forward").click()
    fill_form(page, {"Outside port": "23", "Target": "db1"})
    expect(field(page, OFFERED_RULE)).not_to_be_checked()
    submit_form(page, {"Target port": "22"})
    rule = "    - {direction: in, action: allow, protocol: tcp, ports: 22, from: outside}\n"
    assert particular + rule + final in office.run("vswitchctl export office")
    office.wait_until_open("provider", NAT_ADDRESS, 23)
    assert not office.connects("app", DATABASE, 22)

    for width in (1280, 900):
        page.set_viewport_size({"width": width, "height": 2000})
        show(page, "networks")
        expect(button(page, "Delete network web")).to_be_in_viewport(ratio=0.99)
        show(page, "node/office/db1")
        expect(button(page, "Delete rule 1 of ACL postgres")).to_be_in_viewport(ratio=0.99)


def test_the_rule_of_a_forward_follows_it_and_goes_with_it(open_office: OpenOffice) -> None:
    office = open_office()
    page = office.page
    show(page, "routers")
    button(page, "Add port forward").click()
    for mistake in ("79-81", "http"):
        fill_form(page, {"Outside port": "22", "Target": DATABASE, "Target port": mistake})
        expect(field(page, "Target port")).to_have_accessible_description(re.compile("one port number"))
    submit_form(page, {"Target port": ""})
    office.wait_until_open("provider", NAT_ADDRESS, 22)

    change_with_form(page, "Change the forward of tcp port 22", {"Outside port": "2222"})
    assert '{port: 2222, to: "db1:eth0:22"}' in office.run("vswitchctl export office")
    office.wait_until_open("provider", NAT_ADDRESS, 2222)
    change_with_form(page, "Change the forward of tcp port 2222", {"Target port": "23"})
    assert re.findall(r"ports: (\d+), from: outside", office.run("vswitchctl export office")) == ["23"]
    change_with_form(page, "Delete the forward of tcp port 2222", {})
    office.expect_export()


def test_the_bin_of_a_balanced_forward_deletes_only_its_target(open_office: OpenOffice) -> None:
    forward = '    forwards: [{port: 70, to: ["web1:7", "app:7"]}]\n'
    office = open_office((NAT_LINE_END, NAT_LINE_END + forward))
    show(office.page, "routers/nat")
    button(rows(office.page, "NAT").filter(has_text="app"), "Delete the forward of tcp port 70").click()
    submit_form(office.page, {})
    office.expect_export((', "app:7"', ""))


def test_a_new_subnet_takes_the_fixed_addresses_along(open_office: OpenOffice) -> None:
    office = open_office()
    show(office.page, "networks")
    change_with_form(office.page, "Change network db", {"Subnets": "10.9.0.0/24"})
    assert office.run("vswitchctl export office") == office.text.replace("10.2.0.", "10.9.0.")


def test_a_form_that_cannot_be_loaded_asks_for_a_reload(open_office: OpenOffice) -> None:
    page = open_office(expected=("ERR_FAILED",)).page
    page.route("**/form_dialog-*.js", lambda route: route.abort())
    show(page, "routers/nat")
    button(page, "Add port forward").click()
    expect(page.get_by_role("alert")).to_contain_text("Reload the page")


def test_a_change_is_made_once_although_the_browser_drops_its_requests(open_office: OpenOffice) -> None:
    """Chromium drops its waiting requests whenever its computer gets or loses an address."""
    office = open_office(expected=("ERR_FAILED",))
    dropped = []

    def read_generation() -> int:
        return json.loads(office.run("vswitchctl history office --json"))[-1]["generation"]

    def drop_first_reply(route: Route) -> None:
        request = route.request
        if request.method == "GET" or (request.method, request.url) in dropped:
            route.continue_()
            return
        dropped.append((request.method, request.url))
        route.fetch()
        route.abort()

    generation = read_generation()
    office.page.route(re.compile("/api/v1/topologies"), drop_first_reply)
    show(office.page, "networks")
    change_with_form(office.page, "Change network db", {"Subnets": "10.9.0.0/24"})
    assert {method for method, _ in dropped} == {"POST", "PUT"}
    assert office.run("vswitchctl export office") == office.text.replace("10.2.0.", "10.9.0.")
    assert read_generation() == generation + 1


def test_a_floating_ip_is_added_changed_and_deleted(open_office: OpenOffice) -> None:
    office = open_office()
    page = office.page
    show(page, "routers/nat")
    button(page, "Add floating IP").click()
    for address in ("198.51.100", "224.0.0.1"):
        fill_form(page, {"Outside address": address, "Target": "web1"})
        button(page, "Preview the changes").click()
        expect(field(page, "Outside address")).to_have_accessible_description(re.compile(address))
    fill_form(page, {"Outside address": "198.51.100.11", "Target": "nobody"})
    expect(field(page, "Target")).to_have_accessible_description(re.compile("nobody"))
    fill_form(page, {"Target": "web1"})
    expect(page.get_by_role("dialog")).to_contain_text("No enforced ACL denies inbound traffic to web1")
    submit_form(page, {})
    floating = "    floating: {198.51.100.11: web1}\n"
    office.expect_export((NAT_LINE_END, NAT_LINE_END + floating))
    office.wait_until_open("provider", "198.51.100.11", ECHO_PORT)

    change_with_form(page, "Change floating IP 198.51.100.11", {"Outside address": "198.51.100.12"})
    office.expect_export(("198.51.100.11", "198.51.100.12"))
    office.wait_until_open("provider", "198.51.100.12", ECHO_PORT)

    button(page, "Delete floating IP 198.51.100.12").click()
    button(page, "Apply").click()
    office.wait_until_closed("provider", "198.51.100.12", ECHO_PORT)
    assert office.run("vswitchctl export office") == WITH_NAMESPACE
    button(page.get_by_role("dialog"), "Undo…").click()
    roll_back(page)
    expect(page.get_by_role("timer")).to_have_count(0)
    office.expect_export()
    office.wait_until_open("provider", "198.51.100.12", ECHO_PORT)


def test_an_assertion_stops_a_rule_until_it_is_changed(open_office: OpenOffice) -> None:
    office = open_office(expected=(f"{FAILED_REQUEST}.*422.*:plan",))
    page = office.page
    show(page, "acls/assertions")
    sides = {
        "Source": "Network",
        "Source network": "web",
        "Destination": "Network",
        "Destination network": "db",
    }
    change_with_form(page, "Add assertion", {**sides, "Protocol": "tcp", "Ports": "22"})
    before = office.text
    assertion = "{from: {network: web}, to: {network: db}, protocol: tcp, ports: 22}"
    office.text += f"expect:\n  never:\n    - {assertion}\n"
    office.expect_export()
    expect(rows(page, "Assertions")).to_contain_text("nevernetwork webnetwork dbtcp 22")

    show_path(page, "app", "db1", protocol="tcp", port=22)
    button(page, "Allow this traffic").click()
    button(page, "Preview the changes").click()
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("is broken: app:eth0 reaches db")
    button(page, "Cancel").click()

    show(page, "acls/assertions")
    change_with_form(page, "Change assertion never 1", {"Ports": "23"})
    office.expect_export(("ports: 22}", "ports: 23}"))
    button(page, "Delete assertion never 1").click()
    apply_and_keep(page)
    assert office.run("vswitchctl export office") == before


def test_a_new_deny_rule_comes_first_and_a_hidden_rule_is_reported(open_office: OpenOffice) -> None:
    ssh = "    - {direction: in, action: allow, protocol: tcp, ports: 22}\n"
    office = open_office((POSTGRES_RULE, POSTGRES_RULE + ssh))
    page = office.page
    office.wait_until_open("app", DATABASE, 22)
    show(page, "acl/office/postgres")
    button(page, "Add rule").click()
    fill_form(page, {"Action": "deny", "Protocol": "tcp", "Ports": "22", "Source": "Network"})
    fill_form(page, {"Source network": "web"})
    expect(field(page, "Position").locator(":checked")).to_have_text("1: before “allow in tcp 5432”")
    fill_form(page, {"Position": "3: last"})
    expect(preview(page)).to_contain_text("rule 3 of ACL 'postgres' (deny) has no effect")
    button(page, "Back").click()
    submit_form(page, {"Position": "1: before “allow in tcp 5432”"})
    office.wait_until_closed("app", DATABASE, 22)


def test_an_outdated_row_does_not_delete_another_rule(
    open_office: OpenOffice, stack: Stack, tmp_path: Path
) -> None:
    office = open_office()
    page = office.page
    earlier = stack.get("/acls")
    page.route("**/api/v1/acls", lambda route: route.fulfill(json=earlier))
    show(page, "acls")
    deny = "    - {direction: in, action: deny, protocol: tcp, ports: 23}\n"
    office.text = replaced(office.text, POSTGRES_RULE, deny + POSTGRES_RULE)
    (tmp_path / "office.yaml").write_text(office.text)
    stack.apply(tmp_path / "office.yaml")
    change_with_form(page, "Delete rule 1 of ACL postgres", {"All inbound traffic": "open"})
    office.expect_export((POSTGRES_RULE, "    - {direction: in, action: allow}\n"))


def test_a_form_keeps_its_input_and_its_place_when_someone_inserts_a_rule(open_office: OpenOffice) -> None:
    ssh = POSTGRES_RULE.replace("5432", "22")
    office = open_office((POSTGRES_RULE, POSTGRES_RULE + ssh), expected=(f"{FAILED_REQUEST}.*412",))
    page = office.page
    show(page, "acls")
    button(page, "Change rule 2 of ACL postgres").click()
    fill_form(page, {"Ports": "23", "Position": "1: before “allow in tcp 5432”"})
    office.run("vswitchctl acl add postgres --from any --udp 69 --action deny")
    button(page, "Preview the changes").click()
    expect(page.get_by_role("alert")).to_contain_text("was changed while this form was open")
    expect(field(page, "Position").locator(":checked")).to_have_text("2: before “allow in tcp 5432”")
    submit_form(page, {})
    rules = yaml.safe_load(office.run("vswitchctl export office"))["acls"]["postgres"]
    assert [str(rule["ports"]).strip("[]") for rule in rules] == ["69", "23", "5432"]


def test_an_undo_leaves_no_unconfirmed_change_behind(open_office: OpenOffice) -> None:
    office = open_office()
    page, dialog = office.page, office.page.get_by_role("dialog")
    show(page, "acl/office/postgres")
    for port, decision in (("22", "Decide later"), ("23", "Undo…")):
        button(page, "Add rule").click()
        fill_form(page, {"Protocol": "tcp", "Ports": port})
        expect(preview(page)).to_contain_text("so the change applies to db1:eth0 and db2:eth0")
        button(dialog, "Apply").click()
        office.wait_until_open("app", DATABASE, int(port))
        button(dialog, decision).click()
    expect(dialog).to_contain_text("so all of them are undone")
    roll_back(page)
    office.expect_export()
    office.wait_until_closed("app", DATABASE, 22)


def test_allowing_a_ping_names_the_overridden_rule_and_opens_one_type(open_office: OpenOffice) -> None:
    deny = '    - {direction: in, action: deny, from: {interface: "app:eth0"}, description: infected}\n'
    office = open_office((POSTGRES_RULE, deny + POSTGRES_RULE))
    page = office.page
    show_path(page, "app", "db1", protocol="icmp")
    button(page, "Allow this traffic").click()
    expect(preview(page)).to_contain_text("overrides “deny in any from interface app:eth0 · infected”")
    apply_and_keep(page)
    ping = '{direction: in, action: allow, protocol: icmp, icmp_type: 8, from: {interface: "app:eth0"}}'
    office.expect_export(("  postgres:\n", f"  postgres:\n    - {ping}\n"))


def test_a_blocked_protocol_without_a_name_is_allowed_by_its_number(open_office: OpenOffice) -> None:
    esp = "    - {direction: in, action: deny, protocol: 50}\n"
    office = open_office((POSTGRES_RULE, POSTGRES_RULE + esp))
    page = office.page
    show(page, "traffic")
    row = rows(page, "Traffic").filter(has_text="postgres rule 2")
    send = f"from socket import *; socket(AF_INET, SOCK_RAW, 50).sendto(bytes(16), ('{DATABASE}', 0))"

    def is_listed() -> bool:
        office.run(f'ip netns exec app python -c "{send}"')
        return row.count() > 0

    until(is_listed, "the web UI lists the blocked packet")
    button(row, "Allow this traffic").click()
    expect(field(page, "Protocol")).to_have_value("50")
    preview(page)
    expect(changed_lines(page, "added")).to_contain_text("action: allow, protocol: 50,")


def test_a_new_rule_needs_an_explicit_acl_protocol_and_peer(open_office: OpenOffice) -> None:
    page = open_office().page
    show(page, "acls")
    button(page, "Add rule").click()
    missing = page.get_by_role("dialog").locator(":is(input, select):invalid")
    fill_form(page, {"Source": "Network", "Description": "by mistake"})
    page.keyboard.press("Enter")
    expect(missing).to_have_count(3)
    fill_form(page, {"ACL": "postgres", "Protocol": "tcp", "Source network": "web", "Ports": " ,"})
    expect(field(page, "Ports")).to_have_accessible_description(re.compile("^Enter a value"))
    expect(button(page, "Preview the changes")).to_be_disabled()
    fill_form(page, {"Ports": "22"})
    expect(preview(page)).to_have_accessible_name("Add rule (topology office)")
