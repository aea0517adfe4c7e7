"""`vswitchctl restart`: another daemon, the same networks, and commands that follow go on."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest import mock

import pytest

from tests.support.commands import run
from tests.support.daemon.servers import PIDFILES, server_pid
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.printed_lines import Lines
from tests.support.traffic.pings import unanswered
from tests.support.waiting import until

stack = fresh_stack

FILE = """
name: going
tenants: {red: {}}
networks: {lan: {tenant: red, subnets: [10.1.0.0/24]}}
nodes:
  br-a: {kind: bridge}
  a: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.11/24}}}
  b: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.12/24, acls: [web]}}}
links:
  - {ends: ["a:eth0", br-a]}
  - {ends: ["b:eth0", br-a]}
acls:
  web:
    - {direction: in, action: allow, protocol: icmp}
    - {direction: in, action: deny, protocol: udp, log: true}
"""


@pytest.fixture
def applied(stack: Stack, tmp_path: Path) -> Stack:
    (tmp_path / "going.yaml").write_text(FILE)
    stack.apply(tmp_path / "going.yaml")
    return stack


@contextmanager
def following(stack: Stack, *arguments: str) -> Iterator[tuple[subprocess.Popen[str], Lines]]:
    """A command that goes on until it is ended."""
    argv = [sys.executable, "-m", "vswitchctl.cli.main", *arguments]
    with subprocess.Popen(argv, env=stack.env, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process, Lines(process.stdout)
        finally:
            process.terminate()


def variables(stack: Stack) -> dict[str, str]:
    """What the daemon was started with."""
    text = Path(f"/proc/{stack.daemon_pid()}/environ").read_text()
    return dict(pair.split("=", 1) for pair in text.split("\0") if "=" in pair)


@pytest.mark.alone
def test_a_restart_loses_no_packet_and_touches_no_server(applied: Stack) -> None:
    daemon, servers = applied.daemon_pid(), {name: server_pid(applied, name) for name in PIDFILES}
    flows = applied.ofctl("dump-flows", "br-a")
    begun = time.monotonic()
    command = ("ip", "netns", "exec", "a", "ping", "-i", "0.01", "-c", "800", "-W", "1", "10.1.0.12")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as pinging:
        assert applied.cli("restart") == "Restarted the daemon.\n"
        took = time.monotonic() - begun
        assert applied.daemon_pid() != daemon
        until(lambda: applied.in_sync("going"), "in sync")
        said, _ = pinging.communicate(timeout=60)
    assert not unanswered(said) and said.count(" ttl=") > 750, said[-500:]
    del servers["supervisor"]  # it takes the new daemon's settings and version
    assert {name: server_pid(applied, name) for name in servers} == servers
    ages = [float(age) for age in re.findall(r"duration=([\d.]+)s", applied.ofctl("dump-flows", "br-a"))]
    assert len(ages) == flows.count("duration=") and min(ages) > took


def test_settings_are_kept_unless_others_are_given(stack: Stack) -> None:
    own = stack.env
    given = {"VSWITCHCTL_API_RATE": "77", "VSWITCHCTL_LOG_LEVEL": "WARNING"}
    try:
        stack.cli("down")
        stack.env = own | given
        stack.cli("up")
        stack.env = own | {"VSWITCHCTL_LOG_LEVEL": "DEBUG"}
        stack.cli("restart")
        now = variables(stack)
        assert (float(now["VSWITCHCTL_API_RATE"]), now["VSWITCHCTL_LOG_LEVEL"]) == (77, "DEBUG")
    finally:
        stack.env = own
        stack.cli("down")
        stack.cli("up")


@pytest.mark.ci
def test_up_after_a_kill_starts_another_daemon(applied: Stack) -> None:
    """The old one still ends: it follows its streams for up to 2 s."""
    with following(applied, "events", "--follow") as (_, follower):
        follower.next(bool, "an event")
        pid = applied.daemon_pid()
        os.kill(pid, signal.SIGTERM)
        assert Path(f"/proc/{pid}").exists()
        until(lambda: not (applied.run_dir / "api.sock").exists(), "the signal has reached the daemon")
        assert applied.cli("up").splitlines()[-1] == "Started the daemon."
    assert applied.daemon_pid() != pid
    assert applied.get("/topologies")
    assert "The daemon was already running." in applied.cli("up")


def test_restart_is_up_without_a_daemon_and_leaves_that_of_a_service(stack: Stack) -> None:
    stack.kill_daemon()
    assert "Started the daemon." in stack.cli("restart")
    assert stack.get("/hosts")
    (stack.run_dir / "daemon.pid").rename(stack.run_dir / "kept.pid")  # as `vswitchctl run` has none
    said = stack.call("restart")
    assert said.returncode == 1 and "sudo systemctl restart vswitchctl" in said.stderr
    assert stack.get("/hosts")
    (stack.run_dir / "kept.pid").rename(stack.run_dir / "daemon.pid")


def test_followers_go_on_after_a_restart(applied: Stack) -> None:
    def denied() -> None:
        script = "import socket; socket.socket(2, 2).sendto(b'x', ('10.1.0.12', 9))"
        run("ip", "netns", "exec", "a", sys.executable, "-c", script)

    with (
        following(applied, "events", "--follow", "--json") as (following_events, events),
        following(applied, "acls", "--log", "--follow", "--json") as (following_log, log),
        following(applied, "top", "--json", "--interval", "0.2") as (following_top, top),
    ):
        denied()
        numbers = [log.next_view("what was denied")["number"]]
        assert events.next_view("an event") and top.next(bool, "the busiest")
        applied.cli("restart")
        until(lambda: applied.in_sync("going"), "in sync")
        denied()
        numbers.append(log.next_view("what was denied after it")["number"])
        assert numbers[1] <= numbers[0], "the new daemon counts anew, and its first line is not passed over"
        run("ip", "netns", "exec", "b", "ip", "link", "set", "lo", "down")
        applied.vsctl("del-port", "br-a", applied.vsctl("list-ports", "br-a").split()[0])
        events.next_view("what was deleted is healed", lambda event: event["kind"] == "drift.healed")
        for _ in range(20):
            assert json.loads(top.next(bool, "the busiest after it"))
        assert [one.poll() for one in (following_events, following_log, following_top)] == [None] * 3


def test_restart_keeps_a_daemon_that_could_not_start_again(stack: Stack) -> None:
    def restart_with(**settings: str) -> str:
        changed = {f"VSWITCHCTL_{name.upper()}": value for name, value in settings.items()}
        with mock.patch.dict(stack.env, changed):
            result = stack.call("restart")
        assert result.returncode == 1 and stack.get("/topologies") == []
        return " ".join(result.stderr.split())

    daemon = stack.daemon_pid()
    assert "needs a certificate" in restart_with(api_listen="127.0.0.1:8443")
    stack.cli("pki", "init")
    stack.cli("pki", "issue", "--here")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        assert "Address already in use" in restart_with(api_listen=address)
    log = stack.state_dir / "daemon.log"
    run("mount", "--bind", "-o", "ro", str(log), str(log))
    try:
        assert f"cannot write the log {log}" in restart_with()
    finally:
        run("umount", str(log))
    assert stack.daemon_pid() == daemon

    with mock.patch.dict(stack.env, VSWITCHCTL_API_LISTEN=address):
        stack.cli("restart")
    # Only the new daemon notices that this path is no socket.
    assert "runs with its former settings again" in restart_with(api_socket=str(log))
    assert variables(stack)["VSWITCHCTL_API_LISTEN"] == address
    stack.cli("restart")  # The daemon's own port is no obstacle.
