"""The web UI gives the right answers for hosts on a physical LAN, also while parts of the site fail."""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest
import yaml
from playwright.sync_api import Page, expect, sync_playwright

from tests.support.browser import CHROMIUM, GRAPH, drawn, drawn_names, lab_ui, save_screenshot, show
from tests.support.daemon.stack import until
from tests.support.lab.labs import Lab
from vswitchctl.time_scale import scaled

SITE = """\
name: site
hosts: {hv1: {}, hv2: {}, hv3: {}}
tenants: {shop: {}, world: {}}
networks:
  web: {tenant: shop, subnets: [10.1.0.0/24], gateway: 10.1.0.1}
  db: {tenant: shop, subnets: [10.2.0.0/24], gateway: 10.2.0.1}
  backup: {tenant: shop, subnets: [10.3.0.0/24]}
routers:
  edge: {tenant: shop, networks: [web, db]}
acls:
  postgres:
    - {direction: in, action: allow, protocol: tcp, ports: 5432}
    - {direction: in, action: allow, protocol: icmp}
nodes:
  br-hv1: {kind: bridge, host: hv1}
  br-hv2: {kind: bridge, host: hv2}
  br-hv3: {kind: bridge, host: hv3}
  rack: {kind: lan, interface: eno1, trunk: {web: 101, db: 102, backup: 103}}
  web-1: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  app-2:
    kind: namespace
    tenant: shop
    interfaces: {eth0: {network: backup, ip: 10.3.0.12/24}, eth1: {network: db, ip: 10.2.0.12/24}}
  db-3:
    kind: namespace
    tenant: shop
    interfaces: {eth0: {network: db, ip: 10.2.0.13/24, acls: [postgres]}}
links:
  - {ends: [br-hv1, rack]}
  - {ends: [br-hv2, rack]}
  - {ends: [br-hv3, rack]}
  - {ends: ["web-1:eth0", br-hv1]}
  - {ends: ["app-2:eth0", br-hv2]}
  - {ends: ["app-2:eth1", br-hv2]}
  - {ends: ["db-3:eth0", br-hv3]}
"""

HOSTS = ("hv1", "hv2", "hv3")
BAD = re.compile("bad")
RECOVERY_TIMEOUT_MS = scaled(120) * 1000

expect.set_options(timeout=scaled(30) * 1000)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    file = tmp_path_factory.mktemp("site") / "site.yaml"
    file.write_text(SITE)
    lab = Lab(file)
    try:
        lab.up()
        yield lab
    finally:
        lab.down()


@pytest.fixture(scope="module")
def page(site: Lab) -> Iterator[Page]:
    with lab_ui(site.name) as link, sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-sandbox"])
        page = browser.new_page(viewport={"width": 1440, "height": 900})
        errors: list[str] = []
        page.on("pageerror", lambda error: errors.append(str(error)))
        page.goto(link)
        expect(page.locator("#live")).to_contain_text("live")
        yield page
        browser.close()
        assert not errors


def expect_no_problem(page: Page) -> None:
    """Wait for a calm header. The hosts of a lab may have warnings, such as an unsynchronized clock."""
    calm = re.compile(r"^(All is well.*|\d+ warnings?)$")
    expect(page.locator("#health")).to_have_text(calm, timeout=RECOVERY_TIMEOUT_MS)


def plan(page: Page, text: str) -> list[str]:
    """Show the plan of a topology file, and return the labels of the arrows on the map."""
    show(page, "find")
    expect(page.locator("textarea")).to_have_count(0)
    show(page, "edit/site")
    expect(page.locator("textarea")).not_to_have_value("")
    page.locator("textarea").fill(text)
    page.get_by_role("button", name="Preview the changes").click()
    page.get_by_role("button", name="Apply").scroll_into_view_if_needed()
    labels: list[str] = page.evaluate(f"{GRAPH}.edges('.pair').map(edge => edge.data('label'))")
    return labels


def test_a_path_over_the_lan_is_continuous(page: Page) -> None:
    assert {f"rack--rack-br-{host}" for host in HOSTS} <= drawn_names(page, "edge")
    show(page, "path/site/web-1/site/db-3")
    expect(page.locator(".verdict")).to_contain_text("web-1:eth0 reaches db-3:eth0")
    assert drawn_names(page, "edge.path") == {
        "br-hv1--web-1:eth0",
        "br-hv1--rack-br-hv1",
        "rack--rack-br-hv1",
        "rack--rack-br-hv3",
        "br-hv3--rack-br-hv3",
        "br-hv3--db-3:eth0",
    }
    save_screenshot(page, "lan-path")


@pytest.mark.parametrize(
    ("source", "destination", "sentence"),
    [
        ("app-2", "db-3", "app-2:eth1 reaches db-3:eth0"),
        ("web-1", "app-2", "web-1:eth0 reaches app-2:eth1"),
    ],
)
def test_a_path_uses_the_interface_that_leads_to_the_other_node(
    page: Page, source: str, destination: str, sentence: str
) -> None:
    show(page, f"path/site/{source}/site/{destination}")
    expect(page.locator(".verdict:not(.bad)")).to_contain_text(sentence)
    assert drawn_names(page, "edge.path") & {"app-2:eth0--br-hv2", "app-2:eth1--br-hv2"} == {
        "app-2:eth1--br-hv2"
    }


def test_the_user_can_choose_another_interface(page: Page) -> None:
    show(page, "path/site/app-2/site/db-3")
    expect(page.locator(".verdict")).to_contain_text("app-2:eth1 reaches")
    page.locator("select[name=From]").select_option(label="app-2:eth0 in backup")
    expect(page.locator(".verdict.bad")).to_contain_text(
        "is in network db, and no route leads to that network"
    )
    expect(page.locator("select[name=From]")).to_have_value("site/app-2:eth0")
    assert drawn_names(page, "edge.path") == {"app-2:eth0--br-hv2"}
    save_screenshot(page, "chosen-interface")


@pytest.mark.parametrize(
    ("rule", "gained", "field"),
    [
        ("protocol: tcp, ports: 3306", "tcp 3306", r"ports: .*5432.* → .*3306"),
        ("protocol: udp, ports: 5432", "udp 5432", "protocol: tcp → udp"),
    ],
)
def test_a_changed_rule_is_a_loss_and_a_gain(page: Page, rule: str, gained: str, field: str) -> None:
    labels = plan(page, SITE.replace("protocol: tcp, ports: 5432", rule))
    assert {label.removesuffix(" (IPv4)") for label in labels} >= {"lost: tcp 5432", f"gained: {gained}"}
    middles = page.evaluate(f"{GRAPH}.edges('.pair').map(edge => JSON.stringify(edge.midpoint()))")
    assert len(set(middles)) == len(labels), "an arrow covers another arrow"
    expect(page.locator(".traffic")).to_contain_text("lost tcp 5432")
    expect(page.locator(".traffic")).to_contain_text(f"gained {gained}")
    save_screenshot(page, "changed-rule")
    expect(page.locator(".declared")).to_contain_text(re.compile(field))


def test_the_arrows_of_a_plan_keep_their_labels_when_the_rates_are_refreshed(page: Page) -> None:
    labels = plan(page, SITE.replace("ports: 5432", "ports: 3306"))
    for _ in range(2):  # The second request shows that the reply to the first request has been drawn.
        page.wait_for_event("request", lambda request: "/top?" in request.url)
    assert labels and all(labels)
    assert page.evaluate(f"{GRAPH}.edges('.pair').map(edge => edge.data('label'))") == labels


def test_the_plan_of_a_short_file_lists_a_name_without_a_vm(page: Page) -> None:
    text = SITE.replace("{hv1: {}, hv2: {}, hv3: {}}", "[hv1, hv2, hv3]")
    text = text.replace("gateway: 10.1.0.1}", "gateway: 10.1.0.1, libvirt: true}")
    plan(page, f"{text}groups: {{front: {{members: [web/web9]}}}}\n")
    line = len(text.splitlines()) + 1
    expect(page.locator(".unmatched")).to_have_text(re.compile(rf"^web/web9 \(.*:{line}\)$"))


def test_new_nat_traffic_is_listed_and_drawn(page: Page) -> None:
    document: dict[str, Any] = yaml.safe_load(SITE)
    document["networks"]["wan"] = {"tenant": "world", "subnets": ["192.0.2.0/24"], "gateway": "192.0.2.2"}
    document["nodes"]["rack"]["trunk"]["wan"] = 104
    document["routers"]["edge"] |= {
        "outside": "wan",
        "routes": [{"to": "default", "via": "192.0.2.1"}],
        "nat": "192.0.2.10",
        "forwards": [{"port": 8080, "to": "web-1:80"}],
    }
    assert any(label.startswith("gained: tcp 8080") for label in plan(page, yaml.safe_dump(document)))
    expect(page.locator(".traffic")).to_contain_text(re.compile("gained tcp 8080.*outside → web-1:eth0"))
    assert drawn(page, "node.pair") == ["outside"]
    save_screenshot(page, "nat")
    show(page, "find")
    expect(page.locator("textarea")).to_have_count(0)
    assert not drawn(page, ".pair")


def test_a_pulled_cable_is_shown_everywhere(page: Page, site: Lab) -> None:
    reason = re.compile("eno1.*hv3.*no carrier")
    expect_no_problem(page)
    show(page, "path/site/web-1/site/db-3")
    expect(page.locator(".verdict:not(.bad)")).to_contain_text("web-1:eth0 reaches")
    site.ok("fail", "uplink", "hv3")
    try:
        expect(page.locator("#health")).to_contain_text(reason)
        expect(page.locator("#health")).to_have_class(BAD)
        expect(page.locator(".verdict.bad")).to_contain_text(reason)
        expect(page.locator(".verdict.bad")).to_contain_text("Check the cable of device eno1")
        save_screenshot(page, "cable-path")
        assert drawn_names(page, ".blocked") == {"rack-br-hv3"}
        show(page, "node/site/rack-br-hv3")
        expect(page.locator("#panel dl")).to_contain_text(re.compile("in syncHealthdown: .*no carrier"))
        save_screenshot(page, "cable-details")
        page.locator("#health").click()
        expect(page.locator("#panel h3:text('Problems') + ul > li")).to_have_count(1)
        expect(page.locator("#panel")).to_contain_text("Check the cable of device eno1")
        assert drawn_names(page, ".down") == {"rack-br-hv3", "rack--rack-br-hv3"}
        save_screenshot(page, "cable-trouble")
    finally:
        site.ok("heal")
    expect_no_problem(page)
    assert not drawn(page, ".down")
    show(page, "node/site/rack-br-hv3")
    expect(page.locator("#panel dl")).to_contain_text("Healthok")


def test_a_stopped_switch_marks_its_host(page: Page, site: Lab) -> None:
    switch_pid = site.machine("hv2").processes()["ovs"]
    os.kill(switch_pid, signal.SIGSTOP)  # The daemon would restart a switch that has exited.
    try:
        expect(page.locator("#health")).to_contain_text("ovs-vswitchd is stopped on host hv2")
        assert {"host:hv2", "site/br-hv2"} <= set(drawn(page, ".down"))
        show(page, "find/hv2")
        expect(page.locator("#panel dl")).to_contain_text("down: ovs-vswitchd is stopped")
        save_screenshot(page, "stopped-switch")
    finally:
        with suppress(ProcessLookupError):
            os.kill(switch_pid, signal.SIGCONT)
    expect_no_problem(page)


def test_lab_ui_changes_to_a_host_that_runs(page: Page, site: Lab) -> None:
    show(page, "trouble")
    site.ok("fail", "host", "hv1")
    until(lambda: "host:hv1" in drawn(page, ".down"), "another host reports that hv1 is down")
    expect(page.locator("#live")).to_contain_text("● live")
    expect(page.locator("#panel")).to_contain_text(re.compile("down: .*hv1"))
    save_screenshot(page, "first-host-down")

    site.ok("fail", "host", "hv2")
    site.ok("fail", "daemon", "hv3")
    message = f"no host of lab {site.name} has a running daemon"
    expect(page.locator("#health")).to_contain_text(f"The health of the network is unknown: {message}")
    expect(page.locator("#health")).to_have_class(BAD)
    expect(page.locator("#live")).to_contain_text(message)
    save_screenshot(page, "no-host")
    refused = site.call("ui")
    assert refused.returncode != 0 and message in refused.stderr

    site.ok("heal")  # The sockets of the restarted hosts have new paths.
    expect_no_problem(page)
    expect(page.locator("#live")).to_contain_text("● live")
