"""The commands that a new user guesses, against a real daemon and a real switch."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.traffic.pings import pings, until_pinged
from tests.support.vms.hypervisor import hypervisor
from tests.support.waiting import until

SITE = """
name: shop
tenants: {red: {}}
networks: {lan: {tenant: red, subnets: [10.1.0.0/24], gateway: 10.1.0.1}}
routers: {edge: {tenant: red, networks: [lan]}}
nodes:
  br-a: {kind: bridge}
  client: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.11/24}}}
  server: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.12/24, acls: [web]}}}
links:
  - {ends: ["client:eth0", br-a]}
  - {ends: ["server:eth0", br-a]}
groups: {callers: {members: ["client:eth0"]}}
acls:
  web:
    - {direction: in, action: allow, protocol: icmp, from: {group: callers}}
"""


@pytest.fixture(scope="module")
def site(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    file = tmp_path_factory.mktemp("site") / "site.yaml"
    file.write_text(SITE)
    shared.apply(file)
    until_pinged("client", "10.1.0.12", "the client reaches the server")
    yield file
    assert "shop: destroyed" in shared.cli("destroy", str(file), "--yes")
    assert shared.get("/topologies") == []


@pytest.mark.parametrize(
    ("guess", "content"),
    [
        ("status", "Hosts"),
        ("help", "Everyday commands"),
        ("show acls", "icmp"),
        ("show nodes", "server"),
        ("show network lan", "10.1.0.0/24"),
        ("acl list", "icmp"),
        ("acl list shop", "icmp"),
        ("acl show web", "icmp"),
        ("acls list", "icmp"),
        ("host list", "shop"),
        ("lab list", "no labs"),
        ("node ls", "client"),
        ("group list", "client:eth0"),
        ("network list", "10.1.0.0/24"),
        ("topology list", "shop"),
        ("get routers", "edge"),
        ("describe network lan", "10.1.0.0/24"),
        ("flows list", "br-a"),
        ("macs list", "client:eth0"),
        ("conns list", "INTERFACE"),
        ("migrations list", "OUTCOME"),
        ("events list", "shop"),
        ("history list", "shop"),
    ],
)
def test_a_guess_works(shared: Stack, site: Path, guess: str, content: str) -> None:
    assert content in shared.cli(*guess.split())


def test_the_vms_of_libvirt_are_listed() -> None:
    with hypervisor() as host:
        host.define("db1")
        host.stack.cli("up")
        until(lambda: "db1" in host.stack.cli("vm", "list"), "the daemon has read the domain")
        for guess in ("show vms", "get vms", "vm ls", "vms list", "vm show db1"):
            assert "db1" in host.stack.cli(*guess.split()), guess


def test_json_is_an_output_format(shared: Stack, site: Path) -> None:
    assert [view["name"] for view in json.loads(shared.cli("network", "list", "-o", "json"))] == ["lan"]
    assert [view["name"] for view in json.loads(shared.cli("-ojson", "group", "list"))] == ["callers"]
    assert {meter["bridge"] for meter in shared.json("meters", "list")} == {"br-a"}


def test_a_file_stands_for_its_topology(shared: Stack, site: Path) -> None:
    assert shared.json("verify", str(site))["topology"] == "shop"
    assert "icmp" in shared.cli("acl", "show", str(site), "web")
    assert "10.1.0.11/24" in shared.cli("node", "show", str(site), "client")
    assert shared.json("flows", "--topology", str(site))[0]["bridge"] == "br-a"
    assert "server" in shared.cli("node", "list", str(site))
    assert "shop" in shared.cli("events", "--topology", str(site))


def test_a_dry_run_shows_the_change_and_does_not_make_it(shared: Stack, site: Path) -> None:
    rules, node = site.with_name("web.yaml"), site.with_name("node.yaml")
    node.write_text("{kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: auto}}}")
    shared.cli("node", "set", "shop", "extra", str(node))
    assert "0 to add, 0 to change" in shared.cli("acl", "set", "shop", "web", str(site), "--dry-run")
    rules.write_text("- {direction: in, action: deny}\n")
    plan = shared.cli("acl", "set", "shop", "web", str(rules), "--dry-run", code=2)
    assert "lost" in plan and "client:eth0" in plan
    assert pings("client", "10.1.0.12")
    assert "web" in shared.call("acl", "remove", "shop", "web", "--dry-run").stderr


def test_the_graph_has_routers_and_one_status_for_an_endpoint(shared: Stack, site: Path) -> None:
    lines = shared.cli("graph", "shop").splitlines()
    assert max(line.count("in-sync") for line in lines) == 1
    assert any(line.startswith("router edge") and "lan" in line for line in lines)


def test_a_limit_says_how_many_flows_it_omits(shared: Stack, site: Path) -> None:
    total = len(shared.json("flows", "br-a"))
    assert f"omits {total - 5} more flows" in shared.call("flows", "br-a", "--limit", "5").stderr
    assert shared.call("flows", "br-a", "--limit", str(total)).stderr == ""


def test_an_empty_list_of_flows_says_so(shared: Stack, site: Path) -> None:
    reply = shared.call("flows", "br-a", "--source", "diff")
    assert (reply.stdout, reply.stderr) == ("", "no flows\n")


def test_up_and_down_say_what_they_did(shared: Stack) -> None:
    servers = ("the intent database", "the private Open vSwitch", "the daemon")
    assert shared.cli("up").count("was already running.") == len(servers)
    assert sorted(shared.cli("down").splitlines()) == sorted(f"Stopped {name}." for name in servers)
    assert shared.cli("down") == "Nothing was running.\n"
    assert shared.cli("up").splitlines() == [f"Started {name}." for name in servers]
