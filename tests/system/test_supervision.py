"""What `vswitchctl up` started comes back by itself when it dies, and networks with it."""

import json
import re

import pytest

from tests.support.commands import run
from tests.support.daemon.servers import crash, crash_and_return, server_pid
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack, machine
from tests.support.waiting import until

stack = fresh_stack

FILE = """
name: kept
tenants: {red: {}}
networks: {lan: {tenant: red, subnets: [10.1.0.0/24], mtu: 1400}}
qos: {slow: {max_rate: 20mbit}}
nodes:
  br-a: {kind: bridge}
  br-b: {kind: bridge}
  a: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.11/24, qos: slow}}}
  b: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.12/24, acls: [web]}}}
links:
  - {ends: [br-a, br-b]}
  - {ends: ["a:eth0", br-a]}
  - {ends: ["b:eth0", br-b]}
acls:
  web: [{direction: in, action: allow, protocol: icmp}]
"""
BRIDGES = ("br-a", "br-b")


def ping(count: int = 1) -> str:
    return run("ip", "netns", "exec", "a", "ping", f"-c{count}", "-W1", "10.1.0.12", check=False)


def forwards() -> bool:
    return "1 received" in ping()


def state(stack: Stack) -> dict[str, object]:
    """What other programs see of the network: flows, meters, ports with their numbers, MTUs, qdiscs."""
    found: dict[str, object] = {}
    for bridge in BRIDGES:
        flows = stack.ofctl("--no-stats", "dump-flows", bridge).splitlines()[1:]
        found[f"flows {bridge}"] = sorted(line.strip() for line in flows if "table=81" not in line)
        found[f"meters {bridge}"] = sorted(stack.ofctl("dump-meters", bridge).splitlines()[1:])
        found[f"ports {bridge}"] = re.findall(r"^ (\w+)\((.*)\)", stack.ofctl("show", bridge), re.M)
    for name, where in (("host", ()), ("a", ("-n", "a")), ("b", ("-n", "b"))):
        links = json.loads(run("ip", "-j", *where, "link", "show"))
        found[f"links {name}"] = sorted((one["ifname"], one["mtu"], one["qdisc"]) for one in links)
    return found


def whole(stack: Stack, before: dict[str, object]) -> bool:
    """While Open vSwitch is away, its tools fail."""
    try:
        return state(stack) == before
    except AssertionError:
        return False


@pytest.fixture
def applied(stack: Stack) -> Stack:
    file = stack.run_dir.parent / "kept.yaml"
    file.write_text(FILE)
    stack.apply(file)
    until(forwards, "packets pass")
    return stack


@pytest.mark.parametrize("daemon", ["with the daemon", "without the daemon"])
def test_a_server_that_dies_is_started_again(applied: Stack, daemon: str) -> None:
    before = state(applied)
    assert len(str(before["meters br-a"])) > 10
    if daemon == "without the daemon":
        applied.kill_daemon()
        for name in ("intent", "ovsdb-server", "ovs-vswitchd"):
            crash_and_return(applied, name)
        applied.cli("up")
    for name in ("intent", "ovsdb-server", "ovs-vswitchd"):
        crash_and_return(applied, name)
        until(forwards, f"packets pass after the end of {name}\n{applied.log()}")
        until(lambda: whole(applied, before), f"all is as before the end of {name}\n{applied.log()}")
    until(lambda: applied.in_sync("kept"), "in sync")


def test_down_ends_what_would_start_servers_again(applied: Stack) -> None:
    pid = crash(applied, "ovs-vswitchd")
    applied.cli("down")
    # The holders of numbers must stay, because the kernel's conntrack entries outlive the switch.
    assert [path.name for path in applied.run_dir.iterdir()] == ["holders"], "neither pidfiles nor sockets"
    assert not [command for command in machine()["processes"] if str(applied.run_dir) in command]
    applied.cli("up")
    assert server_pid(applied, "ovs-vswitchd") not in (None, pid)
    until(forwards, "the next `up` makes the same networks")


def test_up_starts_a_supervisor_that_died(applied: Stack) -> None:
    pid = crash(applied, "supervisor")
    applied.cli("up")
    assert server_pid(applied, "supervisor") != pid
    crash_and_return(applied, "ovs-vswitchd")
    until(forwards, "packets pass again")


def named(stack: Stack, server: str, what: str, kind: str) -> bool:
    """Whether doctor, show and an event of this kind name it."""
    doctor = [view for view in json.loads(stack.call("doctor", "--json").stdout) if view["check"] == server]
    events = stack.json("events", "--kind", kind)
    return (
        any(what in view["found"] and "log" in view["remedy"] for view in doctor)
        and any(event["fields"]["process"] == server for event in events)
        and any(f"{server} {what}" in host["reason"] for host in stack.json("show", "hosts"))
    )


def test_a_server_that_keeps_ending_is_named(applied: Stack) -> None:
    looped = ("ovs-vswitchd", "keeps exiting", "process.restarted")
    for _ in range(3):
        assert not named(applied, *looped)
        crash_and_return(applied, "ovs-vswitchd")
    until(lambda: named(applied, *looped), f"it is named\n{applied.log()}")
    until(lambda: len(applied.json("events", "--kind", "process.restarted")) == 3, "each restart is an event")
    until(forwards, "packets pass")


def test_a_server_that_cannot_start_is_named_and_tried_again(applied: Stack) -> None:
    file = applied.state_dir / "ovs" / "conf.db"
    broken = ("ovsdb-server", "exited and cannot be restarted", "process.failed")
    content = file.read_bytes()
    file.write_text("no database\n")
    try:
        crash(applied, "ovsdb-server")
        until(lambda: named(applied, *broken), f"named\n{applied.log()}")
        (event,) = applied.json("events", "--kind", "process.failed")
        assert str(file) in event["message"]
    finally:
        file.write_bytes(content)
    until(lambda: not applied.call("plan", str(applied.state_dir.parent / "kept.yaml")).returncode, "back")
    until(forwards, "packets pass")
    until(lambda: not named(applied, *broken), "it is in order")
