"""A namespace of another program gets a port with ACLs, gets it back when it is recreated, and survives."""

import contextlib
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import SILENCE, ask, server
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

BOX = "10.1.0.11"
NAME = Path("/run/netns/box")
SITE = """
name: joined
networks: {web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}}
routers: {edge: {networks: [web]}}
nodes:
  br0: {kind: bridge}
  box: {kind: namespace, external: true, bridge: br0,
        interfaces: {eth0: {network: web, ip: 10.1.0.11/24, acls: web}}}
  client: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.21/24}}}
acls: {web: [{direction: in, action: allow, protocol: tcp, ports: 80}]}
"""


@pytest.fixture
def file(tmp_path: Path) -> Iterator[Path]:
    path = tmp_path / "joined.yaml"
    path.write_text(SITE)
    yield path
    for name in ("box", "runtime"):
        run("ip", "netns", "delete", name, check=False)


@contextlib.contextmanager
def container() -> Iterator[int]:
    """Run a process in a new network namespace, and yield its ID."""
    argv = ["unshare", "--net", "sh", "-c", "echo ready; exec cat"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None and process.stdout.readline()
        yield process.pid


def said(stack: Stack, *arguments: str) -> str:
    done = stack.call(*arguments)
    return " ".join((done.stdout + done.stderr).split())


def await_node(stack: Stack, text: str) -> None:
    until(lambda: text in str(stack.get("/nodes")), f"the node says: {text}")


def assert_filtered(stack: Stack) -> None:
    until(lambda: "default via 10.1.0.1" in run("ip", "-n", "box", "route"), "the namespace has its route")
    with server("box", 80, 22):
        assert ask("client", BOX, 80) == "question"
        assert ask("client", BOX, 22, patience=SILENCE) == "silence"
    until(lambda: stack.in_sync("joined"), "the topology is in sync")


def test_a_recreated_namespace_gets_its_port_and_its_acls_back(stack: Stack, file: Path) -> None:
    assert "ip netns attach box PID" in said(stack, "plan", str(file))
    stack.apply(file)
    await_node(stack, "namespace 'box' does not exist yet")
    assert not NAME.exists()
    status = stack.call("status")
    assert status.returncode == 1 and "the external namespace box does not exist" in status.stdout
    with container() as first, container() as second:
        run("ip", "netns", "attach", "runtime", str(first))  # A runtime has its own name for the namespace.
        run("ip", "netns", "attach", "box", str(first))
        assert_filtered(stack)
        assert "external namespace box" not in said(stack, "status")
        port = run("ip", "-n", "box", "-o", "link", "show", "eth0")
        stack.kill_daemon()
        stack.cli("up")
        until(lambda: stack.in_sync("joined"), "the topology is in sync")
        assert run("ip", "-n", "box", "-o", "link", "show", "eth0") == port
        verified = str(stack.json("verify", "joined", "--probe"))
        assert "at most pinged" in verified

        run("sh", "-ec", f"ip netns delete box; ip netns attach box {second}")
        assert_filtered(stack)
        assert "eth0" not in run("ip", "-n", "runtime", "link")

        run("ip", "-n", "box", "link", "delete", "eth0")
        assert_filtered(stack)

        file.write_text(SITE.replace("external: true, ", ""))
        assert "set 'external: true'" in said(stack, "plan", str(file))
        destroyed = said(stack, "destroy", "joined", "--yes")
        assert "run in the namespace" not in destroyed
        assert NAME.samefile(f"/proc/{second}/ns/net")
        links = run("ip", "-n", "box", "link")
        assert "eth0" not in links and "vswitchctl" not in links


def test_the_plan_says_that_the_key_deletes_a_namespace_of_vswitchctl(stack: Stack, file: Path) -> None:
    file.write_text(SITE.replace("external: true, ", ""))
    stack.apply(file)
    file.write_text(SITE)
    assert "deletes namespace 'box'" in said(stack, "plan", str(file))
    stack.apply(file)
    assert not NAME.exists()
    stack.cli("rollback", "joined", "--yes")
    assert_filtered(stack)


def test_the_namespace_of_the_host_is_refused(stack: Stack, file: Path) -> None:
    devices = set(run("ip", "-br", "-4", "address").splitlines())
    own = str(stack.daemon_pid())
    NAME.symlink_to(f"/proc/{own}/ns/net")
    assert "is a symbolic link" in said(stack, "apply", str(file), "--yes")
    NAME.unlink()
    run("ip", "netns", "attach", "box", own)
    assert "host's own network namespace" in said(stack, "apply", str(file), "--yes")
    assert "joined" not in str(stack.get("/topologies"))

    run("sh", "-ec", "ip netns delete box; ip netns add box")
    stack.apply(file)
    run("sh", "-ec", f"ip netns delete box; ip netns attach box {own}")
    await_node(stack, "own network namespace")
    assert "All is well" not in said(stack, "status")
    run("ip", "netns", "delete", "box")
    NAME.symlink_to(f"/proc/{own}/ns/net")
    await_node(stack, "is a symbolic link")
    NAME.unlink()
    assert set(run("ip", "-br", "-4", "address").splitlines()) == devices

    run("sh", "-ec", "touch /run/netns/box; mount --bind /run/netns/client /run/netns/box")
    await_node(stack, "is the same as 'client'")
    assert NAME.exists() and BOX not in run("ip", "-n", "client", "address")


def test_the_devices_and_routes_of_the_other_program_stay(stack: Stack, file: Path) -> None:
    run("ip", "netns", "add", "box")
    for command in (
        "link add eth0 up type veth peer name other",
        "link set other up alias vswitchctl:joined/links/br0--client:eth0",
        "address add 192.0.2.2/24 dev eth0",
        "route add default via 192.0.2.1",
    ):
        run("ip", "-n", "box", *command.split())
    assert "device 'eth0' already exists in namespace 'box'" in said(stack, "apply", str(file), "--yes")
    file.write_text(
        SITE.replace("{eth0: {network: web, ip: 10.1.0.11", "{net1: {network: web, ip: 10.1.0.11")
    )
    assert "'default_route: false'" in said(stack, "apply", str(file), "--yes")
    file.write_text(file.read_text().replace("external: true", "external: true, default_route: false"))
    stack.apply(file)
    with server("box", 80):
        assert ask("client", BOX, 80) == "question"
    stack.cli("destroy", "joined", "--yes")
    assert "default via 192.0.2.1 dev eth0" in run("ip", "-n", "box", "route")


def test_a_displaced_default_route_is_announced(stack: Stack, file: Path) -> None:
    assert "Its default route will displace the program's own" in said(stack, "plan", str(file))
    run("ip", "netns", "add", "box")
    for command in (
        "link add own0 up type veth peer name other",
        "link set other up",
        "address add 192.0.2.2/24 dev own0",
    ):
        run("ip", "-n", "box", *command.split())
    assert "displaces" not in said(stack, "plan", str(file))
    run("ip", "-n", "box", "route", "add", "default", "via", "192.0.2.1", "metric", "100")
    warning = "displaces the default route via 192.0.2.1"
    assert warning in said(stack, "plan", str(file))
    assert warning in said(stack, "apply", str(file), "--yes")
    assert "via 10.1.0.1" in run("ip", "-n", "box", "route", "get", "198.51.100.1")
    assert warning in said(stack, "doctor")
    assert "displaces" not in said(stack, "plan", str(file))

    file.write_text(SITE.replace("external: true", "external: true, default_route: false"))
    assert "displaces" not in said(stack, "apply", str(file), "--yes") + said(stack, "doctor")
    assert "via 192.0.2.1" in run("ip", "-n", "box", "route", "get", "198.51.100.1")


def test_a_namespace_that_its_program_has_left_is_a_fault(stack: Stack, file: Path) -> None:
    gone = "no process runs in the external namespace box"
    trace = ("trace", "client", "box", "--tcp", "80")
    with container() as pid:
        run("ip", "netns", "attach", "box", str(pid))
        stack.apply(file)
        assert gone not in said(stack, "status")
        assert "would carry a reply" in said(stack, *trace)
    until(lambda: gone in said(stack, "status"), "status reports the namespace")
    assert gone in said(stack, *trace)
    restart(stack, "joined")
    until(lambda: gone in said(stack, "status"), "the restarted daemon reports the namespace")
    assert gone not in said(stack, "trace", "client", "10.1.0.1")
    with container() as pid:
        run("sh", "-ec", f"ip netns delete box; ip netns attach box {pid}")
        assert_filtered(stack)
        until(lambda: gone not in said(stack, "status"), "the new namespace is healthy")


def test_a_namespace_that_never_had_a_program_is_healthy(stack: Stack, file: Path) -> None:
    run("ip", "netns", "add", "box")
    stack.apply(file)
    with server("box", 80):
        assert ask("client", BOX, 80) == "question"
        restart(stack, "joined")
        stack.call("status")
    assert "external namespace" not in said(stack, "status") + said(stack, "doctor")
    assert "would carry a reply" in said(stack, "trace", "client", "box", "--tcp", "80")


OTHER = """
name: other
networks: {lan: {subnets: 10.2.0.0/24, dhcp: true}}
nodes:
  br1: {kind: bridge}
  victim: {kind: namespace, bridge: br1, interfaces: {eth0: {network: lan, ip: 10.2.0.11/24}}}
"""


def alias_of(namespace: str, device: str) -> str:
    (link,) = json.loads(run("ip", "-n", namespace, "-j", "link", "show", device))
    return link["ifalias"]


def restart(stack: Stack, *topologies: str) -> None:
    stack.kill_daemon()
    stack.cli("up")
    until(lambda: all(map(stack.in_sync, topologies)), "the topologies are in sync")


def test_marks_that_a_container_writes_have_no_effect(stack: Stack, file: Path) -> None:
    other = file.with_name("other.yaml")
    other.write_text(OTHER)
    stack.apply(other)
    run("ip", "netns", "add", "box")
    stack.apply(file)
    for command in (
        "link add x0 up type veth peer name x1",
        "link set x1 up",
        f"link set x0 alias {alias_of('victim', 'eth0')}",
        "address add 192.0.2.2/24 dev x0",
        "route add 198.51.100.0/24 via 192.0.2.1 proto 118",
        f"link set lo alias {alias_of('victim', 'lo')}",
        "link set eth0 down",
    ):
        run("ip", "-n", "box", *command.split())

    def assert_untouched() -> None:
        assert "198.51.100.0/24 via 192.0.2.1 dev x0" in run("ip", "-n", "box", "route")
        assert alias_of("box", "lo") == alias_of("victim", "lo")

    assert_filtered(stack)
    assert_untouched()
    restart(stack, "joined", "other")
    assert_untouched()
    stack.cli("destroy", "joined", "--yes")
    assert_untouched()
    restart(stack, "other")
    assert_untouched()
    stack.apply(file)
    assert_filtered(stack)


def test_a_renamed_interface_is_replaced(stack: Stack, file: Path) -> None:
    run("ip", "netns", "add", "box")
    stack.apply(file)
    for change in ("name mine", "name mine alias mine"):
        run("ip", "-n", "box", "link", "set", "eth0", "down", *change.split())
        assert_filtered(stack)
        assert "mine" not in run("ip", "-n", "box", "link")


def test_a_repair_that_has_failed_starts_afresh(stack: Stack, file: Path) -> None:
    site = SITE.replace("10.1.0.0/24", "[10.1.0.0/24, 'fd00::/64']")
    file.write_text(site.replace("10.1.0.11/24", "[10.1.0.11/24, 'fd00::11/64']"))
    run("ip", "netns", "add", "box")
    stack.apply(file)
    refusal = "the kernel refused address fd00::11/64"
    run("ip", "netns", "exec", "box", "sh", "-c", "echo 1 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6")
    # From now on, the link is retried at other times than its namespace.
    until(lambda: stack.log().count(refusal) >= 3, "the repair fails repeatedly")
    run("ip", "-n", "box", "link", "delete", "eth0")
    assert_filtered(stack)


def test_a_second_name_of_a_dhcp_namespace_stays(stack: Stack, file: Path) -> None:
    file.write_text(OTHER)
    stack.apply(file)
    (service,) = NAME.parent.glob("dhcplan-*")
    run("sh", "-ec", f"touch {NAME}; mount --bind {service} {NAME}")
    restart(stack, "other")
    assert NAME.samefile(service)
    stack.cli("destroy", "other", "--yes")
    assert NAME.exists() and not service.exists()
