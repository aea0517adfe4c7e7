"""`app run` meets the bridges that were applied before it has started."""

import socket
import subprocess
from pathlib import Path

import yaml

from tests.support import documents
from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.ryu_apps import GUIDE, HUB, controller, free_port, until_listening
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until

stack = fresh_stack

WITHOUT_FLOWS = """
from ryu.base.app_manager import RyuApp
from ryu.controller import handler, ofp_event

class Listening(RyuApp):
    OFP_VERSIONS = [1]

    @handler.set_ev_cls(ofp_event.EventOFPPacketIn, handler.MAIN_DISPATCHER)
    def received(self, event):
        print("ethertype", event.msg.data[12:14].hex())
"""


def apply_guide(stack: Stack, home: Path, first: str, second: str) -> None:
    """Give the guide's bridges these controllers. The second one connects through the daemon's relay."""
    topology = yaml.safe_load(documents.blocks("yaml", GUIDE)[0].text)
    topology["nodes"]["s1"].update(controller=first)
    topology["nodes"]["s2"].update(controller=second, protocols="OpenFlow13")
    (home / "sdn.yaml").write_text(yaml.safe_dump(topology, sort_keys=False))
    stack.apply(home / "sdn.yaml")


def count_restarts(stack: Stack, bridge: str) -> int:
    """Count how often Open vSwitch has begun its attempts to reach a bridge's controller."""
    (log,) = stack.run_dir.parent.rglob("ovs-vswitchd.log")
    return log.read_text().count(f"{bridge}: added primary controller")


def test_waiting_bridges_connect_without_an_option_and_keep_their_flows(stack: Stack, tmp_path: Path) -> None:
    address = f"tcp:127.0.0.1:{free_port()}"
    apply_guide(stack, tmp_path, address, address)
    stack.ofctl("add-flow", "s1", "table=7,actions=drop")
    failed = stack.call("ping", "--all", "--timeout", "0.1")
    assert failed.returncode == 1
    assert " ".join(failed.stderr.split()).count(f"is not connected to its controller {address}") == 1
    with controller(tmp_path, {"hub.py": HUB}, env=stack.env):
        until_listening(tmp_path)
        until_pinged("h1", "10.0.0.2", "both bridges have the hub's flow")
        until(lambda: stack.call("status").returncode == 0, "the daemon has its sessions again", 30)
        assert stack.call("ping", "--all").stderr == ""
    output = (tmp_path / "output").read_text()
    assert "warning: any local user could take this TCP port" in output
    assert "app.sock" in output
    assert [count_restarts(stack, bridge) for bridge in ("s1", "s2")] == [2, 2]
    query = ("get", "controller", "s1", "status")
    until(lambda: "sec_since_connect" in stack.vsctl(*query), "the database shows the past connection", 30)
    with controller(tmp_path, {"hub.py": HUB}, env=stack.env):
        until(lambda: count_restarts(stack, "s1") == 3, "a second start also ends the pause", 60)
    assert "table=7" in stack.ofctl("dump-flows", "s1")
    losses = [line for line in stack.log().lower().splitlines() if "bridge s1 was lost" in line]
    assert losses and not any("warn" in line for line in losses)


def test_an_app_without_flows_sees_the_traffic_that_began_before_it(stack: Stack, tmp_path: Path) -> None:
    address = f"tcp:127.0.0.1:{free_port()}"
    apply_guide(stack, tmp_path, address, f"unix:{tmp_path}/absent.sock")
    stack.ofctl("add-flow", "s1", "table=7,actions=drop")
    stack.ofctl("add-flow", "s1", "in_port=99,actions=drop")
    command = ["ip", "netns", "exec", "h1", "timeout", "120", "ping", "-q", "10.0.0.2"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as pinging:
        try:
            # This app does not know the daemon, so nothing else makes the switch check its cache.
            with controller(tmp_path, {"app.py": WITHOUT_FLOWS}, "--listen", address):
                until_listening(tmp_path)
                until(lambda: "ethertype 0806" in (tmp_path / "output").read_text(), "ARP arrives", 30)
        finally:
            pinging.terminate()
    assert stack.ofctl("dump-flows", "s1").count("actions=drop") == 2


def test_the_bridges_of_another_controller_are_left_alone(stack: Stack, tmp_path: Path) -> None:
    def start(*options: str) -> str:
        with controller(tmp_path, {"hub.py": HUB}, *options, env=stack.env) as process:
            output = until_listening(tmp_path)
            assert f"pid={process.pid}," not in run("ss", "-Hltnp")
        return output

    with socket.create_server(("127.0.0.1", 0)) as other:
        address = f"tcp:127.0.0.1:{other.getsockname()[1]}"
        apply_guide(stack, tmp_path, address, address)
        assert f"note: cannot listen on {address}" in start()
    assert "note" not in start("--listen", f"unix:{tmp_path}/other.sock")
    apply_guide(stack, tmp_path, address, "tcp:127.0.0.1:6653")
    assert "choose one with --listen" in start()
    assert count_restarts(stack, "s1") == 1
