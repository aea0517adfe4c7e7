"""An app sees the ports of a bridge and their state as it does with Mininet."""

import json
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.ryu_apps import controller
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until

stack = fresh_stack

WATCHER = """
from ryu.base.app_manager import RyuApp
from ryu.controller import ofp_event
from ryu.controller.handler import MAIN_DISPATCHER, set_ev_cls
from ryu.ofproto import ofproto_v1_3 as ofp
from ryu.ofproto import ofproto_v1_3_parser as parser

class Watcher(RyuApp):
    OFP_VERSIONS = [ofp.OFP_VERSION]

    @set_ev_cls(ofp_event.EventOFPStateChange, MAIN_DISPATCHER)
    def connected(self, event):
        bridge = event.datapath
        output = parser.OFPActionOutput(ofp.OFPP_FLOOD)
        flood = parser.OFPInstructionActions(ofp.OFPIT_APPLY_ACTIONS, [output])
        bridge.send_msg(parser.OFPFlowMod(bridge, instructions=[flood]))
        print("ports", bridge.id, sorted(bridge.ports)[:-1], flush=True)

    @set_ev_cls(ofp_event.EventOFPPortStatus, MAIN_DISPATCHER)
    def changed(self, event):
        message = event.msg
        port = message.desc
        print("port", message.datapath.id, port.port_no, message.reason, port.config, port.state, flush=True)
"""

TOPOLOGY = """
name: w
networks: {lan: {subnets: [10.0.0.0/24, "fd00::/64"]}}
nodes:
  w1: {kind: bridge, network: lan, controller: "tcp:127.0.0.1:16654", dpid: 1}
  w2: {kind: bridge, network: lan, controller: "tcp:127.0.0.1:16654", dpid: 2}
  w3: {kind: bridge}
  n1:
    kind: namespace
    bridge: w1
    interfaces: {eth0: {network: lan, ip: [10.0.0.1/24, "fd00::1/64"]}}
    routes: [{to: 10.9.0.0/24, via: 10.0.0.2}]
  n2: {kind: namespace, bridge: w2, interfaces: {eth0: {network: lan, ip: 10.0.0.2/24}}}
  n3: {kind: namespace, bridge: w3, interfaces: {eth0: {network: lan, ip: 10.0.0.3/24}}}
links:
  - {ends: [w1, w2]}
  - {ends: [w2, w3]}
"""

DOWN = "2 1 1"
"""The reason OFPPR_MODIFY, the configuration OFPPC_PORT_DOWN and the state OFPPS_LINK_DOWN."""

UP = "2 0 4"
"""The reason OFPPR_MODIFY, no configuration and the state OFPPS_LIVE."""


def test_a_port_is_down_while_it_is_held_or_its_controller_says_so(stack: Stack, tmp_path: Path) -> None:
    def lines(start: str) -> list[str]:
        output = (tmp_path / "output").read_text().splitlines()
        return [line.removeprefix(start) for line in output if line.startswith(start)]

    def await_status(status: str, *ports: str) -> None:
        for port in ports:
            until(lambda port=port: lines(f"port {port} ")[-1:] == [status], f"port {port} reports {status}")

    def apply(text: str) -> str:
        (tmp_path / "w.yaml").write_text(text)
        done = stack.call("apply", str(tmp_path / "w.yaml"), "--yes")
        assert done.returncode == 0, done.stdout + done.stderr
        return " ".join((done.stdout + done.stderr).split())

    def status() -> str:
        return " ".join(stack.call("status").stdout.split())

    with controller(tmp_path, {"watcher.py": WATCHER}, "--listen", "tcp:127.0.0.1:16654"):
        until(lambda: run("ss", "-Hltn", "sport = 16654").strip(), "the app listens")
        said = apply(TOPOLOGY)
        assert "w1 -- w2 {port 1 of w1, port 1 of w2}" in said
        assert "not connected" not in said
        until_pinged("n1", "10.0.0.3", "the app floods")
        assert sorted(lines("ports ")) == ["1 [1, 2]", "2 [1, 2, 3]"]

        stack.cli("link", "down", "w2", "w1")
        await_status(DOWN, "1 1", "2 1")
        stack.cli("link", "down", "n1", "w1")
        await_status(DOWN, "1 2")
        stack.cli("link", "down", "w3", "n3:eth0")
        assert not pings("n2", "10.0.0.3", "-W", "0.5")
        assert "NO-CARRIER" in json.loads(run("ip", "-j", "-n", "n3", "link", "show", "eth0"))[0]["flags"]
        stack.ofctl("mod-port", "w2", "3", "down")
        await_status(DOWN, "2 3")

        messages = len(lines("port "))
        stack.cli("restart")
        apply(TOPOLOGY.replace("name: w", "name: w\ndescription: edited"))
        assert len(lines("port ")) == messages
        assert all(
            f"link {name} is held down" in status() for name in ("w1--w2", "n1:eth0--w1", "n3:eth0--w3")
        )

        stack.ofctl("mod-port", "w1", "1", "up")
        stack.ofctl("mod-port", "w1", "2", "up")
        until(lambda: len(lines("port ")) >= messages + 4, "both ports come up and go down")
        await_status(DOWN, "1 1", "1 2")
        assert {line.split()[-1] for line in lines("port ")[messages:]} == {"1"}, "the links stay down"

        def is_fight_reported() -> bool:
            stack.ofctl("mod-port", "w1", "1", "up")
            return "a port is up although its link is held down" in status()

        until(is_fight_reported, "the status says that the hold does not last")

        for ends in (("w1", "w2"), ("w1", "n1"), ("n3", "w3")):
            stack.cli("link", "up", *ends)
        await_status(UP, "1 1", "2 1", "1 2")
        until_pinged("n1", "10.0.0.3", "the released links carry packets")
        assert "10.9.0.0/24" in run("ip", "-n", "n1", "route")
        assert "fd00::1/64" in run("ip", "-n", "n1", "address")
        assert lines("port 2 3 ")[-1] == DOWN

        stack.cli("link", "down", "w2", "w3")
        await_status(DOWN, "2 2")
        apply(TOPOLOGY.replace("  - {ends: [w2, w3]}\n", ""))
        until(lambda: "held down" not in status(), "the hold ends with its link")
        stack.ofctl("mod-port", "w2", "3", "up")
        apply(TOPOLOGY)
        until_pinged("n2", "10.0.0.3", "the new link is up")


SPANNING_TREE = """
from ryu.base.app_manager import RyuApp
from ryu.controller.handler import MAIN_DISPATCHER, set_ev_cls
from ryu.lib import stplib
from ryu.ofproto import ofproto_v1_3 as ofp
from ryu.ofproto import ofproto_v1_3_parser as parser

class Hub(RyuApp):
    OFP_VERSIONS = [ofp.OFP_VERSION]
    _CONTEXTS = {"stplib": stplib.Stp}

    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        # A link must fail by its port status, because the BPDUs last longer than the test.
        times = {"fwd_delay": 1, "hello_time": 1, "max_age": 250}
        settings = {dpid: {"bridge": {"priority": dpid << 12, **times}} for dpid in (1, 2, 3)}
        kwargs["stplib"].set_config(settings)

    @set_ev_cls(stplib.EventPortStateChange, MAIN_DISPATCHER)
    def changed(self, event):
        output = parser.OFPActionOutput(ofp.OFPP_CONTROLLER, ofp.OFPCML_NO_BUFFER)
        send = parser.OFPInstructionActions(ofp.OFPIT_APPLY_ACTIONS, [output])
        event.dp.send_msg(parser.OFPFlowMod(event.dp, priority=0, instructions=[send]))

    @set_ev_cls(stplib.EventPacketIn, MAIN_DISPATCHER)
    def received(self, event):
        message = event.msg
        flood = [parser.OFPActionOutput(ofp.OFPP_FLOOD)]
        port = message.match["in_port"]
        out = parser.OFPPacketOut(message.datapath, ofp.OFP_NO_BUFFER, port, flood, message.data)
        message.datapath.send_msg(out)
"""

TRIANGLE = """
name: w
networks: {lan: {subnets: 10.0.0.0/24}}
nodes:
  w1: {kind: bridge, network: lan, controller: "tcp:127.0.0.1:16654", dpid: 1}
  w2: {kind: bridge, network: lan, controller: "tcp:127.0.0.1:16654", dpid: 2}
  w3: {kind: bridge, network: lan, controller: "tcp:127.0.0.1:16654", dpid: 3}
  n1: {kind: namespace, bridge: w1, interfaces: {eth0: {network: lan, ip: 10.0.0.1/24}}}
  n3: {kind: namespace, bridge: w3, interfaces: {eth0: {network: lan, ip: 10.0.0.3/24}}}
links: [{ends: [w1, w2]}, {ends: [w2, w3]}, {ends: [w1, w3]}]
"""


@pytest.mark.full
def test_the_spanning_tree_of_ryu_avoids_a_held_link(stack: Stack, tmp_path: Path) -> None:
    (tmp_path / "w.yaml").write_text(TRIANGLE)
    with controller(tmp_path, {"hub.py": SPANNING_TREE}, "--listen", "tcp:127.0.0.1:16654") as app:
        stack.apply(tmp_path / "w.yaml")
        until_pinged("n1", "10.0.0.3", "the tree forwards")
        stack.cli("link", "down", "w1", "w3")  # This link leads from w3 to the root.
        until_pinged("n1", "10.0.0.3", "the tree has unblocked the other path")
        app.terminate()
        assert app.wait(30) == 0
