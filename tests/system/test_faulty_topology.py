"""A topology that does not compile stops no other topology, and a reconcile pass that hangs is reported."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import run
from tests.support.daemon.external_app import restart_with_faulty_app
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.daemon.two_hosts import two_hosts
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until

stack = fresh_stack

TOPOLOGY = """
name: NAME
tenants: {NAME: {}}
networks: {web: {tenant: NAME, subnets: [10.1.0.0/24], dhcp: true}}
acls: {web: [{direction: in, action: ACTION}, {direction: out, action: allow}]}
nodes:
  br-NAME: {kind: bridge}
  NAME1: {kind: namespace, tenant: NAME, interfaces: {eth0: {network: web, ip: 10.1.0.11/24, acls: web}}}
  NAME2: {kind: namespace, tenant: NAME, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}
links:
  - {ends: ["NAME1:eth0", br-NAME]}
  - {ends: ["NAME2:eth0", br-NAME]}
"""
SERVER = "10.1.0.11"
DENY = [{"direction": "in", "action": "deny"}, {"direction": "out", "action": "allow"}]


class Site:
    """A daemon with the faulty app, and the topologies 'red' and 'blue'."""

    def __init__(self, stack: Stack, directory: Path) -> None:
        self.stack = stack
        self.faults = directory / "packages"
        restart_with_faulty_app(stack, self.faults)
        for name in ("red", "blue"):
            stack.apply(self.file(name, "allow"))
            until_pinged(f"{name}2", SERVER, f"{name} forwards")

    def file(self, name: str, action: str) -> Path:
        file = self.faults.parent / f"{name}.yaml"
        file.write_text(TOPOLOGY.replace("NAME", name).replace("ACTION", action))
        return file

    def close_acl(self, name: str) -> None:
        """Store a change of the policy. Unlike an apply, this call does not compile the change first."""
        with self.stack.http() as http:
            http.put(f"/topologies/{name}/acls/web", json=DENY).raise_for_status()

    def status(self, name: str) -> tuple[str, str]:
        (view,) = (view for view in self.stack.get("/topologies") if view["name"] == name)
        return view["status"], view["reason"]

    def errors(self, check: str) -> list[Any]:
        return [view for view in self.stack.json("doctor", code=1) if view["check"] == check]

    def flows(self, bridge: str) -> list[str]:
        return sorted(self.stack.ofctl("--no-stats", "dump-flows", bridge).splitlines())

    def log(self) -> str:
        return (self.stack.state_dir / "daemon.log").read_text()


@pytest.fixture
def site(stack: Stack, tmp_path: Path) -> Iterator[Site]:
    started = Site(stack, tmp_path)
    yield started
    for fault in started.faults.glob("*-br-*"):
        fault.unlink()


def is_blocked(name: str) -> bool:
    return not pings(f"{name}2", SERVER, "-W", "1")


def dnsmasq_pids() -> set[str]:
    """Return the processes that run in named namespaces, which are those of the DHCP services."""
    namespaces = Path("/run/netns").iterdir()
    return {pid for namespace in namespaces for pid in run("ip", "netns", "pids", namespace.name).split()}


@pytest.mark.parametrize("fault", [pytest.param("internal", marks=pytest.mark.ci), "raise"])
def test_another_topology_can_be_changed_while_one_does_not_compile(site: Site, fault: str) -> None:
    flows = site.flows("br-red")
    (site.faults / f"{fault}-br-red").touch()
    site.close_acl("red")
    until(lambda: "the demo app fails" in site.status("red")[1], "red reports the error")

    site.stack.apply(site.file("blue", "deny"))
    assert is_blocked("blue")
    assert (site.status("red")[0], site.status("blue")[0]) == ("failed", "in-sync")
    assert pings("red2", SERVER) and site.flows("br-red") == flows
    (finding,) = site.errors("compiler")
    assert finding["topology"] == "red" and "the demo app fails" in finding["found"]
    assert "vswitchctl rollback red" in finding["remedy"]
    assert site.log().count("topology 'red' cannot be compiled") == 1

    (site.faults / f"{fault}-br-red").unlink()
    until(lambda: site.stack.in_sync("red"), "the daemon compiles red again by itself")
    assert is_blocked("red")


def test_the_last_good_flows_are_still_repaired(site: Site) -> None:
    flows = site.flows("br-red")
    (site.faults / "raise-br-red").touch()
    site.close_acl("red")
    until(lambda: site.status("red")[0] == "failed", "red reports the error")
    site.stack.ofctl("del-flows", "br-red")
    until(lambda: site.flows("br-red") == flows, "the flows are back")


def test_a_restarted_daemon_leaves_the_faulty_topology_as_it_is(site: Site) -> None:
    def devices() -> list[str]:
        return re.findall(r"^\d+: [^:]+", run("ip", "link"), re.MULTILINE)

    before = devices(), site.flows("br-red"), dnsmasq_pids()
    assert dnsmasq_pids()
    (site.faults / "raise-br-red").touch()
    site.stack.cli("restart")
    until(lambda: site.status("red")[0] == "failed", "red reports the error")
    site.stack.apply(site.file("blue", "deny"))
    assert is_blocked("blue") and pings("red2", SERVER)
    assert (devices(), site.flows("br-red"), dnsmasq_pids()) == before
    assert [view["check"] for view in site.stack.json("doctor", code=1) if view["level"] == "error"] == [
        "compiler"
    ]
    assert {entity["status"] for entity in site.stack.get("/topologies/red")["entities"]} == {"stale"}

    refused = site.stack.call("apply", str(site.file("red", "deny")), "--yes")
    assert refused.returncode != 0 and "the demo app fails" in " ".join(refused.stderr.split())
    replacement = site.file("red", "deny")
    replacement.write_text(replacement.read_text().replace("br-red", "br-new"))
    site.stack.apply(replacement)
    assert is_blocked("red") and pings("red1", "10.1.0.12")
    assert site.stack.vsctl("list-br").split() == ["br-blue", "br-new"]


def test_a_faulty_topology_can_be_destroyed(site: Site) -> None:
    (site.faults / "raise-br-red").touch()
    site.close_acl("red")
    until(lambda: site.status("red")[0] == "failed", "red reports the error")
    site.stack.cli("destroy", "red", "--yes")
    assert site.stack.vsctl("list-br").split() == ["br-blue"]
    assert "red1" not in run("ip", "netns") and pings("blue2", SERVER)


def test_no_other_interface_gets_a_zone_that_the_faulty_topology_still_uses(site: Site) -> None:
    """The database frees the conntrack zone of a deleted node, but the held flows still lead into it."""
    (site.faults / "raise-br-red").touch()
    with site.stack.http() as http:
        http.delete("/topologies/red/nodes/red1").raise_for_status()
    until(lambda: site.status("red")[0] == "failed", "red reports the error")
    blue = site.file("blue", "allow")
    blue.write_text(blue.read_text().replace("10.1.0.12/24", "10.1.0.12/24, acls: web"))
    site.stack.cli("apply", str(blue), "--yes", code=1)
    assert "still used by topology 'red'" in site.status("blue")[1]
    assert is_blocked("blue") and pings("red2", SERVER)
    site.stack.cli("destroy", "red", "--yes")
    until_pinged("blue2", SERVER, "the zone is free")


def test_a_pass_that_hangs_is_reported(site: Site) -> None:
    (site.faults / "hang-br-red").touch()
    site.close_acl("red")
    (finding,) = site.errors("reconcile loop")
    assert (
        "hangs (current step: compiling topology 'red')" in finding["found"]
        and "restart" in finding["remedy"]
    )
    until(lambda: site.status("blue")[0] == "stale", "no topology counts as in sync")
    assert [view["status"] for view in site.stack.json("show", "hosts")] == ["stale"]
    with site.stack.http() as http:
        metrics = http.get("http://vswitchctl/metrics").text.splitlines()
    assert {'vswitchctl_topology_in_sync{topology="blue"} 0.0', "vswitchctl_reconcile_hanging 1.0"} <= set(
        metrics
    )
    plan = site.stack.call("plan", str(site.file("blue", "deny")))
    assert plan.returncode != 0 and "hangs" in plan.stderr
    assert pings("red2", SERVER)

    (site.faults / "hang-br-red").unlink()
    until(lambda: site.stack.in_sync("red") and site.stack.in_sync("blue"), "the pass has ended")
    assert is_blocked("red")
    assert site.log().count("no progress for") == 1 and "demo_app.py" in site.log()


TUNNELLED = """
name: NAME
hosts: {hv1: {address: 192.0.2.1/24, underlay: under}, hv2: {address: 192.0.2.2/24, underlay: under}}
tenants: {NAME: {}}
networks: {web: {tenant: NAME, subnets: [10.1.0.0/24]}}
nodes:
  NAME-a: {kind: bridge, host: hv1}
  NAME-b: {kind: bridge, host: hv2}
  NAME1: {kind: namespace, tenant: NAME, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  NAME2: {kind: namespace, tenant: NAME, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}
links:
  - {ends: ["NAME1:eth0", NAME-a]}
  - {ends: ["NAME2:eth0", NAME-b]}
  - {ends: [NAME-a, NAME-b], kind: KIND, encryption: none}
"""


def test_tunnels_survive_errors_and_the_newcomer_is_blamed_for_a_shared_error(tmp_path: Path) -> None:
    red, blue, faults = tmp_path / "red.yaml", tmp_path / "blue.yaml", tmp_path / "packages"
    red.write_text(TUNNELLED.replace("NAME", "red").replace("KIND", "vxlan"))
    blue.write_text(TUNNELLED.replace("NAME", "blue").replace("KIND", "geneve"))
    with two_hosts() as (first, second):

        def statuses() -> dict[str, str]:
            return {view["name"]: view["status"] for view in first.get("/topologies?host=.")}

        restart_with_faulty_app(first, faults)
        first.apply(red)
        until_pinged("red2", SERVER, "the tunnel forwards")

        # Only the first host has the app, which fails for an underlay with both kinds of tunnel.
        assert "one kind of tunnel" in " ".join(first.call("plan", str(blue)).stderr.split())
        first.kill_daemon()
        second.call("apply", str(blue), "--yes", "--timeout", "5")
        assert len(second.get("/topologies?host=.")) == 2
        first.cli("up")
        until(lambda: statuses() == {"blue": "failed", "red": "in-sync"}, "blue alone has failed")
        assert pings("red2", SERVER)
        first.cli("destroy", "blue", "--yes")

        (underlay,) = set(first.vsctl("list-br").split()) - {"red-a"}
        for bridge in ("red-a", underlay):
            (faults / f"raise-{bridge}").touch()
            first.cli("restart")
            until(lambda: statuses() == {"red": "failed"}, f"the app fails for {bridge}")
            assert pings("red2", SERVER)
            (faults / f"raise-{bridge}").unlink()

        # An error that does not recur cannot be attributed to a topology. The daemon must keep running.
        first.kill_daemon()
        (faults / f"once-{underlay}").touch()
        first.cli("up")
        until(lambda: statuses() == {"red": "in-sync"}, "the second attempt succeeds")
        assert not (faults / f"once-{underlay}").exists()
        assert pings("red2", SERVER)
        first.cli("destroy", "red", "--yes")
