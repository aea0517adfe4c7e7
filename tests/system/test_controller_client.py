"""`vswitchctl exec` and the Python client run programs in namespaces, and leave nothing behind."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.support import documents
from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.ryu_apps import GUIDE, HUB, controller
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until
from vswitchctl.client import Client
from vswitchctl.errors import Conflict, UserError

MANY_FLOWS = """\
        for number in range(2000):
            bridge.send_msg(parser.OFPFlowMod(bridge, table_id=1, priority=number))
"""


@pytest.fixture
def client(stack: Stack) -> Iterator[Client]:
    with Client(socket=stack.run_dir / "api.sock") as client:
        yield client


@pytest.fixture
def topology() -> dict:
    topology = yaml.safe_load(documents.blocks("yaml", GUIDE)[0].text)
    for bridge in ("s1", "s2"):
        topology["nodes"][bridge]["controller"] = "app"
    return topology


def test_the_test_of_the_guide_is_short_and_passes(stack: Stack, tmp_path: Path) -> None:
    example = documents.blocks("python", "docs/how-to/automate-with-python.md")[0].text
    assert len([line for line in example.splitlines() if line]) <= 15
    (tmp_path / "test_ring.py").write_text(example)
    command = [sys.executable, "-m", "pytest", "test_ring.py"]
    done = subprocess.run(command, env=stack.env, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert " 1 passed in " in done.stdout, done.stdout + done.stderr
    assert "s1" not in stack.vsctl("list-br")


def test_exec_becomes_the_command(stack: Stack, topology: dict, tmp_path: Path) -> None:
    (tmp_path / "sdn.yaml").write_text(yaml.safe_dump(topology))
    stack.apply(tmp_path / "sdn.yaml")
    with controller(tmp_path, {"hub.py": HUB}, env=stack.env):
        until_pinged("h1", "10.0.0.2", "the app serves 'controller: app' without an option")
    assert "from 10.0.0.2" in stack.cli("exec", "h1", "ping", "-c", "1", "h2")
    assert stack.cli("exec", "h1", "echo", "h2", "s1", "h2.log", "-h") == "10.0.0.2 s1 h2.log -h\n"
    assert stack.cli("exec", "--literal", "h1", "--", "echo", "h2", "--json") == "h2 --json\n"
    assert stack.cli("exec", "h1", "ls", "/sys/class/net") == run(
        "ip", "netns", "exec", "h1", "ls", "/sys/class/net"
    )
    assert Path("/sys/class/net/s1").exists()
    assert stack.call("exec", "h1", "no-such-program").returncode == 127
    assert stack.call("exec", "h1", "sh", "-c", "kill -PIPE $$").returncode == -signal.SIGPIPE

    keyboard, terminal = os.openpty()
    command = [Path(sys.executable).with_name("vswitchctl"), "exec", "h1"]
    with subprocess.Popen(command, env={**stack.env, "SHELL": "/bin/sh"}, stdin=terminal) as shell:
        os.write(keyboard, f"test -t 0 && test $$ = {shell.pid} && exit 7; exit 1\n".encode())
    os.close(keyboard)
    os.close(terminal)
    assert shell.returncode == 7


def test_exec_says_what_to_use_instead(stack: Stack, tmp_path: Path) -> None:
    (tmp_path / "far.yaml").write_text("""
name: far
tenants: [lab]
hosts: {other: {}}
networks: {lan: {}}
nodes:
  br0: {kind: bridge, host: other}
  h9: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan}}}
  db: {kind: vm, domain: db-vm, bridge: br0, interfaces: {"52:54:00:00:00:01": {network: lan}}}
""")
    stack.cli("apply", str(tmp_path / "far.yaml"), "--yes", "--no-wait")
    advice = {"h9": "on host 'other'", "db": "virsh console db-vm", "br0": "host itself", "h8": "show nodes"}
    for node, expected in advice.items():
        assert expected in stack.call("exec", node, "true").stderr
    stack.cli("destroy", "far", "--yes", "--no-wait")


def test_a_block_waits_for_its_app_and_cleans_up_after_an_error(
    stack: Stack, client: Client, topology: dict, tmp_path: Path
) -> None:
    app = tmp_path / "hub.py"
    app.write_text(HUB + MANY_FLOWS)
    with pytest.raises(subprocess.CalledProcessError, match="status 3"), client.running(topology, app=app):
        for bridge in ("s1", "s2"):
            assert "flow_count=2001" in stack.ofctl("dump-aggregate", bridge)
        with pytest.raises(Conflict, match="already applied"), client.running(topology):
            pass
        assert len(client.ping("h1", "h2", count=2)) == 2
        assert client.run("h1", "echo h2 'h2' h2.log h1|cat") == "10.0.0.2 h2 h2.log 10.0.0.1\n"
        assert client.run("h1", "echo h2", literal=True) == "h2\n"
        client.link_down("sdn", "s1", "s2", allow_split=True)
        assert client.ping("h1", "h2", timeout=0.2) == []
        with pytest.raises(subprocess.TimeoutExpired):
            client.run("h1", "sleep 91", timeout=0.2)
        started = client.start("h1", "sleep 91")
        client.run("h2", "setsid sleep 91 &")
        stranger = subprocess.Popen(["ip", "netns", "exec", "h2", "cat"], stdin=subprocess.PIPE)
        until(lambda: run("ps", "-eo", "args").splitlines().count("sleep 91") == 2, "both jobs run")
        client.run("h1", "exit 3")
    with stranger:
        assert stranger.poll() is None
    assert started.returncode == -signal.SIGTERM
    processes = run("ps", "-ewwo", "args")
    assert "sleep 91" not in processes
    assert str(app) not in processes
    assert "s1" not in stack.vsctl("list-br")


def test_run_returns_all_output_and_lets_a_job_write_on(
    client: Client, topology: dict, tmp_path: Path
) -> None:
    go = tmp_path / "go"
    done = tmp_path / "done"
    with client.running(topology):
        assert client.run("h1", "echo one; echo two > /dev/stdout; printf three") == "one\ntwo\nthree"
        assert len(client.run("h1", "seq 100000").splitlines()) == 100000
        job = f"until test -e {go}; do sleep 0.1; done; seq 100000 && touch {done}"
        assert client.run("h1", f"({job}) & echo started") == "started\n"
        go.touch()
        until(done.exists, "the job has written more than a pipe holds")


def test_a_killed_program_leaves_no_process(stack: Stack, topology: dict) -> None:
    program = f"""
import signal
from vswitchctl.client import Client
with Client() as client, client.running({topology}, app="ryu.app.simple_switch_13"):
    client.run("h1", "setsid sleep 92 &")
    signal.raise_signal(signal.SIGKILL)
"""
    killed = subprocess.run([sys.executable, "-c", program], env=stack.env, check=False)
    assert killed.returncode == -signal.SIGKILL
    until(lambda: "simple_switch_13" not in run("ps", "-ewwo", "args"), "the app has ended")
    until(lambda: not run("ip", "netns", "pids", "h1"), "the command has ended")


def test_a_broken_app_applies_nothing(client: Client, topology: dict) -> None:
    with pytest.raises(UserError, match="the app has ended"), client.running(topology, app="absent.py"):
        pass
    assert client.topologies() == ()
