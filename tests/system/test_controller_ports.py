"""The flows of a learning app stay right through changes, because a port keeps its number."""

import re
from pathlib import Path
from typing import Any

import yaml

from tests.support.commands import run
from tests.support.daemon.servers import crash_and_return
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.ryu_apps import controller
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until
from vswitchctl.diagnostics.capture.target import Target
from vswitchctl.model.state.resources import Owner

stack = fresh_stack

LEARNING = """
from ryu.base.app_manager import RyuApp
from ryu.controller import ofp_event
from ryu.controller.handler import CONFIG_DISPATCHER, MAIN_DISPATCHER, set_ev_cls
from ryu.ofproto import ofproto_v1_3 as ofp
from ryu.ofproto import ofproto_v1_3_parser as parser

PORTS = {}

def install(bridge, priority, port, **match):
    output = parser.OFPInstructionActions(ofp.OFPIT_APPLY_ACTIONS, [parser.OFPActionOutput(port, 0xFFFF)])
    match = parser.OFPMatch(**match)
    bridge.send_msg(parser.OFPFlowMod(bridge, priority=priority, match=match, instructions=[output]))

class Learning(RyuApp):
    OFP_VERSIONS = [ofp.OFP_VERSION]

    @set_ev_cls(ofp_event.EventOFPSwitchFeatures, CONFIG_DISPATCHER)
    def connected(self, event):
        install(event.msg.datapath, 0, ofp.OFPP_CONTROLLER)

    @set_ev_cls(ofp_event.EventOFPPortStatus, MAIN_DISPATCHER)
    def port_changed(self, event):
        if event.msg.reason == ofp.OFPPR_DELETE:
            print("deleted", event.msg.datapath.id, event.msg.desc.port_no, flush=True)

    @set_ev_cls(ofp_event.EventOFPPacketIn, MAIN_DISPATCHER)
    def received(self, event):
        bridge = event.msg.datapath
        frame = bytes(event.msg.data)
        in_port = event.msg.match["in_port"]
        PORTS[bridge.id, frame[6:12]] = in_port
        port = PORTS.get((bridge.id, frame[:6]), ofp.OFPP_FLOOD)
        if port != ofp.OFPP_FLOOD:
            install(bridge, 1, port, in_port=in_port, eth_dst=frame[:6].hex(":"))
        actions = [parser.OFPActionOutput(port)]
        bridge.send_msg(parser.OFPPacketOut(bridge, ofp.OFP_NO_BUFFER, in_port, actions, frame))
"""


def document(home: Path, *links: str) -> dict[str, Any]:
    """Return a topology of the bridges y1, y2 and the namespaces k1, k2, ... in links such as 'k1 y1'.

    In 'k1 y1 5', the link states its port number on y1.
    """
    nodes: dict[str, Any] = {}
    for name in re.findall(r"[ky]\d", " ".join(links)):
        if name.startswith("y"):
            address = f"unix:{home}/.vswitchctl/app.sock"
            nodes[name] = {"kind": "bridge", "network": "lan", "controller": address, "dpid": int(name[1])}
        else:
            interface = {"network": "lan", "ip": f"10.0.0.{name[1]}/24"}
            nodes[name] = {"kind": "namespace", "interfaces": {"eth0": interface}}
    return {
        "name": "y",
        "tenants": ["lab"],
        "networks": {"lan": {"subnets": ["10.0.0.0/24"]}},
        "nodes": nodes,
        "links": [_link(*re.sub(r"k\d", r"\g<0>:eth0", link).split()) for link in links],
    }


def _link(peer: str, bridge: str, number: str = "") -> dict[str, Any]:
    return {"ends": [peer, bridge], "ofports": {bridge: int(number)} if number else {}}


def test_a_port_keeps_its_number_and_its_flows(stack: Stack, tmp_path: Path) -> None:
    def change(*arguments: str) -> str:
        done = stack.call(*arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return " ".join((done.stdout + done.stderr).split())

    def apply(*links: str) -> str:
        file = tmp_path / "y.yaml"
        file.write_text(yaml.safe_dump(document(tmp_path, *links)))
        return change("apply", str(file), "--yes")

    def ports() -> dict[str, int]:
        found = stack.get("/flows/ports?bridge=y1")
        return {port["peer"].removesuffix(":eth0"): port["number"] for port in found}

    def assert_flows_fit(**more: int) -> None:
        assert ports() == {"k2": 2, "k3": 3, "k4": 4, **more}
        assert pings("k2", "10.0.0.3")
        assert not pings("k4", "10.0.0.2", "-W", "0.5")

    apply("k1 y1", "k2 y1", "k3 y1", "k4 y1")
    with controller(tmp_path, {"learning.py": LEARNING}):
        for name in ("k1", "k3", "k4"):
            until_pinged(name, "10.0.0.2", "the app learns the addresses")
        stack.ofctl("add-flow", "y1", "priority=100,in_port=4,actions=drop")
        assert_flows_fit(k1=1)

        assert "removes port 1 (k1:eth0) from bridge 'y1'" in change("node", "remove", "y", "k1")
        assert_flows_fit()
        until(lambda: "deleted 1 1" in (tmp_path / "output").read_text(), "the app learns of the removal")

        assert "gets port 5 (y2)" in apply("y1 y2", "k4 y1", "k3 y1", "k2 y1", "k5 y2")
        assert_flows_fit(y2=5)
        until_pinged("k5", "10.0.0.2", "the new bridge carries packets")

        apply("k3 y1", "k2 y1", "k5 y2", "k4 y1")
        assert not pings("k5", "10.0.0.2", "-W", "0.5")
        stack.cli("restart")
        assert "gets back port 5 (y2)" in apply("k3 y1", "y1 y2", "k2 y1", "k5 y2", "k4 y1", "k6 y1")
        assert_flows_fit(y2=5, k6=6)
        until_pinged("k5", "10.0.0.2", "the learned flows fit the link that has returned")

        change("rollback", "y", "--to", "1", "--yes")
        assert_flows_fit(k1=1)
        until_pinged("k1", "10.0.0.2", "the learned flows fit the namespace that has returned")

        apply("k7 y1", "k4 y1", "k3 y1", "k2 y1")
        crash_and_return(stack, "ovs-vswitchd")
        until_pinged("k2", "10.0.0.3", "the app's table of addresses fits the new switch")

        # Only the intent database survives this, which is less than survives a reboot.
        stack.kill_daemon()
        stack.vsctl("del-br", "y1")
        run("ip", "netns", "delete", "k3")
        stack.cli("up")
        until(lambda: stack.in_sync("y") and len(ports()) == 4, "the daemon has built the bridge again")
        assert ports() == {"k2": 2, "k3": 3, "k4": 4, "k7": 7}
        until_pinged("k3", "10.0.0.2", "the app's table of addresses fits the new bridge")

        said = apply("k2 y1 3", "k3 y1 2", "k4 y1", "k8 y1 7", "k9 y1 65279")
        assert "moves k2:eth0 from port 2 to 3" in said
        assert "gets port 7 (k8:eth0), to which the controller's flows for an earlier port" in said
        until(lambda: ports() == {"k2": 3, "k3": 2, "k4": 4, "k8": 7, "k9": 65279}, "the stated numbers hold")
        until_pinged("k9", "10.0.0.8", "the ports with stated numbers carry packets")


def test_a_stated_number_names_the_port(stack: Stack, tmp_path: Path) -> None:
    def apply(*links: str, code: int = 0) -> str:
        content = document(tmp_path, *links)
        content["nodes"]["k1"]["routes"] = [{"to": "10.9.0.0/24", "via": "10.0.0.2"}]
        file = tmp_path / "y.yaml"
        file.write_text(yaml.safe_dump(content))
        done = stack.call("apply", str(file), "--yes")
        assert done.returncode == code, done.stdout + done.stderr
        return " ".join((done.stdout + done.stderr).split())

    def assert_works(**named: int) -> None:
        """Check the ports of y1 that have Mininet's names, and that k1 reaches k2."""
        names = [name for name in stack.vsctl("list-ports", "y1").split() if name.startswith("y1-eth")]
        numbers = {name: int(stack.vsctl("get", "Interface", name, "ofport")) for name in names}
        assert numbers == {f"y1-eth{number}": number for number in named.values()}
        peers = {port["number"]: port["peer"] for port in stack.get("/flows/ports?bridge=y1")}
        assert {peers[number].removesuffix(":eth0"): number for number in named.values()} == named
        for bridge in ("y1", "y2"):
            stack.ofctl("add-flow", bridge, "actions=flood")
        until_pinged("k1", "10.0.0.2", "the links carry packets")
        assert "10.9.0.0/24" in run("ip", "-n", "k1", "route")

    apply("k1 y1", "y2 y1", "k2 y2")
    assert "recreates the links of bridge 'y1' to k1:eth0" in apply("k1 y1 1", "y2 y1 2", "k2 y2")
    assert_works(k1=1, y2=2)
    target = Target("y/k1:eth0", "", (), veths=(("y1-eth1", Owner("y", "links/k1:eth0--y1")),))
    assert target.find_device_names(None) == ("y1-eth1",)
    apply("k1 y1 2", "y2 y1 1", "k2 y2")
    assert_works(k1=2, y2=1)
    assert target.find_device_names(None) == (), "a running capture would see the packets of another link"
    captured = stack.call("capture", "k1", "--seconds", "0.1")
    assert "y1-eth2" in captured.stdout + captured.stderr
    apply("k1 y1 1", "k2 y1 2", "k3 y2")
    assert_works(k1=1, k2=2)

    stack.cli("link", "down", "k1:eth0", "y1")
    until(lambda: "k1:eth0--y1 is held down" in stack.call("status").stdout, "the status shows the hold")
    stack.cli("link", "up", "k1:eth0", "y1")

    run("ip", "link", "add", "y1-eth5", "type", "veth", "peer", "name", "foreign")
    try:
        before = run("ip", "-o", "link", "show", "y1-eth5")
        assert "a device named 'y1-eth5' already exists" in apply("k1 y1 5", "k2 y1 2", "k3 y2", code=1)
        assert run("ip", "-o", "link", "show", "y1-eth5") == before
    finally:
        run("ip", "link", "delete", "y1-eth5")
    apply("k1 y1", "k2 y1 2", "k3 y2")
    assert_works(k2=2)
