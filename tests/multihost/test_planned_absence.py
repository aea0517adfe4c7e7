"""A host that was found safe to switch off fails no command while it is off, and the commands name it."""

import json
import re
import time
from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import Browser, expect

from tests.support.browser import lab_ui, open_page, rows, show
from tests.support.lab.nat_site import THREE_HOSTS, NatSite
from tests.support.waiting import until
from vswitchctl.client import Client
from vswitchctl.cluster.daemons.peers import CONNECT_TIMEOUT
from vswitchctl.errors import Unreachable
from vswitchctl.lab.lab import API_SOCKET

NOTE = "host hv3 is off for maintenance"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NatSite]:
    """Host hv3 has no endpoint, and is the first choice for NAT."""
    with NatSite(tmp_path_factory.mktemp("absence"), THREE_HOSTS, ("hv3", "hv2", "hv1")).running() as lab:
        lab.connect_router()
        lab.site.machine("upstream", 101, "192.0.2.1/24")
        yield lab


def read(site: NatSite, *command: str) -> Any:
    return json.loads(site.run("hv1", "vswitchctl", *command, "--json"))


def hosts(site: NatSite) -> dict[str, Any]:
    return {host["name"]: host for host in read(site, "show", "hosts")}


def test_the_lists_follow_the_gateway_through_an_orderly_shutdown(site: NatSite) -> None:
    site.wait_for_active("hv3")
    listed = hosts(site)
    assert [name for name, host in listed.items() if "site/outside" in host["gateways"]] == ["hv3"]
    assert all(host["member"] for host in listed.values())
    assert "outside on hv3" in site.run("hv1", "vswitchctl", "show", "routers", "edge")

    site.ok("fail", "shutdown", "hv3")
    assert "is in maintenance or shutting down" in site.changes("hv2")[-1]["message"]
    assert site.nat_works()
    assert "outside on hv2" in site.run("hv1", "vswitchctl", "gateways")
    assert hosts(site)["hv3"]["member"]

    # Without a maintenance, nothing says that the host has no VMs.
    ports = site.on("hv1", "vswitchctl", "show", "ports")
    assert ports.returncode == 1 and "no data from host hv3" in ports.stderr
    site.ok("fail", "uplink", "hv1")
    site.ok("heal", "hv3")
    assert [(fault.kind, fault.hosts) for fault in site.view().faults] == [("uplink", ("hv1",))]
    site.ok("heal")
    site.wait_for_active("hv3")


def assert_changes_succeed(site: NatSite) -> None:
    site.file.write_text(THREE_HOSTS.replace("10.5.0.11/24", "10.5.0.12/24"))
    plan = json.loads(site.on("hv1", "vswitchctl", "plan", str(site.file), "--json").stdout)
    assert plan["absent_hosts"] == ["hv3"] and "hv3" not in str([plan["warnings"], plan["interruptions"]])
    applied = site.on("hv1", "vswitchctl", "apply", str(site.file), "--yes")
    assert applied.returncode == 0 and applied.stdout.splitlines()[-1].endswith(NOTE)
    assert "not everything works" not in applied.stderr
    rolled_back = read(site, "rollback", "site", "--yes")
    assert {host["host"]: host["absent"] for host in rolled_back["hosts"]} == {"hv2": False, "hv3": True}


def assert_lists_succeed(site: NatSite) -> None:
    for command in ("show ports", "show topologies", "show hosts", "flows --limit 1", "events", "macs"):
        assert NOTE in site.run("hv1", "sh", "-c", f"vswitchctl {command} 2>&1"), command
    ports = site.on("hv1", "vswitchctl", "show", "ports", "--json")
    assert {port["host"] for port in json.loads(ports.stdout)} == {"hv1", "hv2"}
    assert json.loads(ports.stderr) == {"absent_hosts": ["hv3"]}
    assert [name for name, host in hosts(site).items() if host["absent"]] == ["hv3"]
    assert [host["name"] for host in read(site, "cluster", "status")["hosts"] if host["absent"]] == ["hv3"]
    assert not site.succeeds("hv1", "vswitchctl", "cluster", "status", "--wait", "--timeout", "1")
    doctor = site.run("hv1", "vswitchctl", "doctor")
    assert "lost redundancy" not in doctor and "db leave" not in doctor
    assert "member-unreachable" not in site.output("hv1", "vswitchctl", "warning", "list")
    assert "Changes wait" not in site.run("hv1", "vswitchctl", "status")
    assert read(site, "status")["topologies_in_sync"] == 1
    assert {network["status"] for network in read(site, "show", "networks")} == {"in-sync"}


def assert_the_web_ui_stays_calm(site: NatSite, browser: Browser) -> None:
    with lab_ui(site.name) as link, open_page(browser, link) as page:
        expect(page.get_by_text("host hv3 does not reply")).to_be_visible()
        expect(page.locator("#health.bad")).to_have_count(0)
        show(page, "hosts")
        expected = [
            re.compile("hv1.*member"),
            re.compile("hv2.*member.*site/outside"),
            re.compile("hv3.*off for"),
        ]
        expect(rows(page, "Hosts")).to_have_text(expected)
        show(page, "map")
        expect(page.get_by_text("Floating IP 198.51.100.11", exact=True)).to_be_visible()


def test_commands_succeed_and_name_a_host_that_is_off_for_maintenance(
    site: NatSite, browser: Browser
) -> None:
    until(lambda: site.succeeds("hv1", "vswitchctl", "cluster", "maintenance", "hv3"), "hv3 is safe")
    site.ok("fail", "host", "hv3")
    until(lambda: site.succeeds("hv1", "vswitchctl", "status"), "only the maintenance remains")
    assert_changes_succeed(site)
    assert_lists_succeed(site)
    assert_the_web_ui_stays_calm(site, browser)
    with Client(socket=site.machine("hv2").path(API_SOCKET)) as client:
        start = time.monotonic()
        assert {bridge.host for bridge in client.bridges()} == {"hv1", "hv2"}
        assert time.monotonic() - start < CONNECT_TIMEOUT
        assert client.absent_hosts == ("hv3",)
        operation = client.apply(site.file)

        site.run("hv2", "vswitchctl", "cluster", "maintenance", "hv3", "--end")
        with pytest.raises(Unreachable, match="hv3"):
            client.bridges()
    site.ok("heal")
    until(lambda: hosts(site)["hv3"]["applied"] == {"site": operation.generation}, "hv3 has caught up")
