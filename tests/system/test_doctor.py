"""doctor on a real host: nothing wrong with a healthy one, and of each fault that one finding."""

import json
from pathlib import Path
from typing import Any

from tests.support import documents
from tests.support.commands import run
from tests.support.daemon.servers import crash, crash_and_return
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import apply_lan, example
from tests.support.waiting import until

stack = fresh_stack

UPLINK = """
name: out
tenants: {red: {}}
networks: {out: {tenant: red}}
nodes:
  br-out: {kind: bridge}
  wan: {kind: uplink, interface: wan-d, network: out}
links: [{ends: [wan, br-out]}]
"""

UNRELATED = ("clock", "sysctls")
"""Checks of the machine that tests run on."""


def found(stack: Stack, code: int = 0) -> dict[tuple[str, str], dict[str, Any]]:
    """What `doctor` says."""
    return not_in_order(stack.json("doctor", code=code))


def not_in_order(views: list[dict[str, Any]]) -> dict[tuple[str, str], dict[str, Any]]:
    """By area and check; but for the clock and sysctls, which are the machine's."""
    assert all(view["remedy"] for view in views if view["level"] != "ok")
    return {
        (view["area"], view["check"]): view
        for view in views
        if view["level"] != "ok" and view["check"] not in UNRELATED
    }


def found_now(stack: Stack) -> list[str]:
    """As `found`, whatever the exit code."""
    views = json.loads(stack.call("doctor", "--json").stdout)
    return [view["found"] for view in views if view["level"] != "ok" and view["check"] not in UNRELATED]


def finds(stack: Stack, *checks: tuple[str, str], code: int = 0) -> dict[tuple[str, str], dict[str, Any]]:
    """As `found`, once these are what is not in order: the daemon hears of some faults a moment later."""
    views: dict[tuple[str, str], dict[str, Any]] = {}

    def said() -> bool:
        done = stack.call("doctor", "--json")
        views.clear()
        views.update(not_in_order(json.loads(done.stdout)))
        return (views.keys(), done.returncode) == (set(checks), code)

    until(said, f"{checks} are found, and nothing else")
    return views


def test_a_healthy_host_and_what_each_fault_shows(stack: Stack, tmp_path: Path) -> None:
    assert found(stack) == {}, "without topologies"
    apply_lan(stack, tmp_path / "web-acl.yaml", example())
    run("ip", "link", "add", "wan-d", "type", "veth", "peer", "name", "wan-p")
    run("ip", "link", "set", "wan-p", "up")  # An uplink without a carrier is a fault.
    try:
        (tmp_path / "out.yaml").write_text(UPLINK)
        stack.apply(tmp_path / "out.yaml")
        assert found(stack) == {}

        stack.ofctl("add-flow", "br-web", "cookie=0x5,table=81,priority=7,actions=drop")
        stack.ofctl("add-flow", "br-web", "cookie=0x5,table=80,priority=7,actions=drop")
        # The daemon's flow monitor notices the flows.
        said = "bridge br-web has 2 flows from other programs, which may bypass the flows of vswitchctl"
        until(lambda: found_now(stack) == [said], "foreign flows alone")
        stack.ofctl("del-flows", "br-web", "cookie=0x5/-1")
        finds(stack)

        socket = stack.run_dir / "api.sock"
        socket.chmod(0o666)
        (view,) = found(stack, code=1).values()
        assert view["found"] == f"users other than root can write the socket {socket} (mode 0666)"
        remark = (
            "error files permissions users other than root can write the socket /run/vswitchctl/api.sock "
            "(mode 0666)"
        )
        shown = " ".join(stack.call("doctor").stdout.split()).replace(str(stack.run_dir), "/run/vswitchctl")
        assert remark in shown and remark in documents.remarks("vswitchctl doctor")
        run("sh", "-c", view["remedy"].removeprefix("restrict the permissions: "))
        assert found(stack) == {}, "the remedy is one"

        run("ip", "link", "set", "wan-d", "mtu", "1400")
        (view,) = finds(stack, ("paths", "MTU"), code=1).values()
        assert (view["topology"], view["entity"]) == ("out", "nodes/wan")
        assert view["source"] == f"{tmp_path}/out.yaml:7"
        run("ip", "link", "set", "wan-d", "mtu", "1500")
        finds(stack)
        foreign_filter = ("dev", "wan-d", "ingress", "pref", "7")
        run("tc", "filter", "add", *foreign_filter, "bpf", "bytecode", "1,6 0 0 0")
        finds(stack, ("foreign", "tc"))
        run("tc", "filter", "del", *foreign_filter)
        stack.vsctl("set-manager", "ptcp:0:127.0.0.1")
        finds(stack, ("switch", "managers"))
        stack.vsctl("del-manager")

        crash_and_return(stack, "ovs-vswitchd")
        finds(stack)  # a switch that is started again is no finding
        crash(stack, "supervisor")
        crash(stack, "ovs-vswitchd")
        finds(stack, ("switch", "ovs-vswitchd"), ("daemon", "supervisor"), code=1)
        said = stack.call("doctor")
        assert said.returncode == 1 and "start the supervisor: sudo vswitchctl up" in said.stdout
        stack.cli("up")
        until(lambda: stack.in_sync("web-acl"), "the new switch is as declared")
        finds(stack)
    finally:
        run("ip", "link", "del", "wan-d")


def test_without_the_daemon_what_it_would_heal_is_found(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "web-acl.yaml"
    apply_lan(stack, file, example())
    veth = next(iter(stack.json("macs")))
    stack.kill_daemon()
    run("ip", "link", "set", veth["device"], "mtu", "1000")
    views = found(stack, code=1)
    assert views.keys() == {("daemon", "daemon"), ("paths", "MTU")}
    assert f"{veth['device']} has an MTU of 1000 bytes" in views["paths", "MTU"]["found"]
    assert views["paths", "MTU"]["source"].startswith(f"{file}:")
    stack.cli("up")
    finds(stack)  # the daemon has healed it
