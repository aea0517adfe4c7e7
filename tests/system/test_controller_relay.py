"""A bridge offers its controller only the chosen versions, and reaches it under any user."""

import os
import socket
import subprocess
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Thread

import yaml

from tests.support.daemon.servers import crash_and_return
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.ryu_apps import controller
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until
from vswitchctl.features.controllers.hello import encode_hello, read_hello
from vswitchctl.features.controllers.relay import Destination
from vswitchctl.features.controllers.runtime import ControllerSockets

stack = fresh_stack

ANY_VERSION = """
from ryu.base.app_manager import RyuApp
from ryu.controller import ofp_event
from ryu.controller.handler import MAIN_DISPATCHER, set_ev_cls

class Hub(RyuApp):
    OFP_VERSIONS = [1, 4, 5, 6]

    @set_ev_cls(ofp_event.EventOFPStateChange, MAIN_DISPATCHER)
    def connected(self, event):
        bridge = event.datapath
        ofp, parser = bridge.ofproto, bridge.ofproto_parser
        flood = [parser.OFPActionOutput(ofp.OFPP_FLOOD)]
        if ofp.OFP_VERSION == 1:
            bridge.send_msg(parser.OFPFlowMod(bridge, priority=1, actions=flood))
        else:
            apply = parser.OFPInstructionActions(ofp.OFPIT_APPLY_ACTIONS, flood)
            bridge.send_msg(parser.OFPFlowMod(bridge, priority=ofp.OFP_VERSION, instructions=[apply]))
        print("speaks", bridge.id, ofp.OFP_VERSION, flush=True)
"""


def test_a_controller_is_offered_the_chosen_versions(stack: Stack, tmp_path: Path) -> None:
    address = "tcp:127.0.0.1:16653"

    def apply(*protocols: object) -> None:
        nodes: dict[str, object] = {}
        for number, versions in enumerate(protocols, start=1):
            nodes[f"v{number}"] = {"kind": "bridge", "network": "lan", "controller": address, "dpid": number}
            nodes[f"v{number}"] |= {"protocols": versions} if versions else {}
        for number in (1, 2):
            interfaces = {"eth0": {"network": "lan", "ip": f"10.0.0.{number}/24"}}
            nodes[f"m{number}"] = {"kind": "namespace", "bridge": f"v{number}", "interfaces": interfaces}
        document = {"name": "v", "networks": {"lan": {"subnets": "10.0.0.0/24"}}, "nodes": nodes}
        file = tmp_path / "v.yaml"
        file.write_text(yaml.safe_dump(document | {"links": [{"ends": ["v1", "v2"]}]}))
        stack.cli("apply", str(file), "--yes")

    def sessions() -> list[str]:
        lines = (tmp_path / "output").read_text().splitlines()
        return sorted(line.removeprefix("speaks ") for line in lines if line.startswith("speaks "))

    def status() -> str:
        return " ".join(stack.call("status").stdout.split())

    apply("OpenFlow10", ["OpenFlow10", "OpenFlow13"], None)
    until(lambda: "(Connection refused)" in status(), "the status quotes the error")
    assert "reset" not in status()
    with controller(tmp_path, {"hub.py": ANY_VERSION}, "--listen", address):
        until(lambda: sessions() == ["1 1", "2 4", "3 6"], "each bridge has the highest of its versions")
        until_pinged("m1", "10.0.0.2", "the app's flows carry packets")
        for bridge, priority in (("v1", 1), ("v2", 4)):
            assert [flow["priority"] for flow in stack.get(f"/flows?bridge={bridge}")] == [priority]

        stack.cli("restart")
        apply("OpenFlow10", ["OpenFlow10", "OpenFlow13"], "OpenFlow14")
        until(lambda: "3 5" in sessions(), "the edited bridge has negotiated again")
        assert sessions() == ["1 1", "2 4", "3 5", "3 6"]
        until(lambda: "not connected" not in status(), "the other connections have survived the restart")

        crash_and_return(stack, "ovs-vswitchd")
        until(lambda: sessions().count("2 4") == 2, "the new switch reaches the controller")

        apply("OpenFlow10", "OpenFlow12", "OpenFlow14")
        until(lambda: "Check that the controller speaks OpenFlow12" in status(), "the status names the cause")


def answer_one_echo(listener: socket.socket) -> None:
    with listener.accept()[0] as connection:
        read_hello(connection)
        connection.sendall(encode_hello({4}))
        request = connection.recv(1024)
        connection.sendall(request[:1] + b"\3" + request[2:])  # The second byte is OFPT_ECHO_REPLY.
        connection.recv(1)


def test_only_the_user_of_the_switch_reaches_a_private_socket(tmp_path: Path) -> None:
    switch_user, other_user = 65534, 65533

    def greet(path: Path, user: int) -> subprocess.CompletedProcess[str]:
        command = ["ovs-ofctl", "-O", "OpenFlow13", "probe", f"unix:{path}"]
        return subprocess.run(command, user=user, group=user, capture_output=True, text=True, check=False)

    private = tmp_path / "app.sock"
    with ExitStack() as cleanup:
        rundir = Path(cleanup.enter_context(TemporaryDirectory(dir="/tmp")))
        rundir.chmod(0o755)
        os.chown(rundir, switch_user, switch_user)
        listener = cleanup.enter_context(socket.create_server(str(private), family=socket.AF_UNIX))
        Thread(target=answer_one_echo, args=(listener,), daemon=True).start()
        private.chmod(0o600)
        sockets = ControllerSockets(lambda: rundir, tmp_path)
        sockets.apply({"relay": Destination(f"unix:{private}")}, None)
        cleanup.callback(sockets.apply, {"relay": None}, None)

        assert "Permission denied" in greet(private, switch_user).stderr
        assert greet(rundir / "relay", switch_user).returncode == 0
        assert "Permission denied" in greet(rundir / "relay", other_user).stderr
