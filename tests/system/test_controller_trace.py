"""`trace` and `flows` lead to the line of an app that has installed a flow."""

import os
import subprocess
from pathlib import Path

import networkx as nx
import pytest
import yaml
from playwright.sync_api import Browser, expect

from tests.support.browser import rows, show
from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.daemon.web_ui import page_of
from tests.support.scenarios.random_flows import mac, topology
from tests.support.scenarios.ryu_apps import controller, until_listening
from tests.support.traffic.pings import ping, until_pinged
from tests.support.waiting import until
from vswitchctl.diagnostics.flows.app_lines import MAX_DELAY

APP = """
from ryu.base.app_manager import RyuApp
from ryu.controller import handler, ofp_event

class App(RyuApp):
    @handler.set_ev_cls(ofp_event.EventOFPPacketIn, handler.MAIN_DISPATCHER)
    def packet_in(self, event):
        if (4444).to_bytes(2) == event.msg.data[36:38]:
            print("a traced packet has arrived")

    @handler.set_ev_cls(ofp_event.EventOFPSwitchFeatures, handler.CONFIG_DISPATCHER)
    def connected(self, event):
        bridge = event.msg.datapath
        ofp, p = bridge.ofproto, bridge.ofproto_parser
        out = p.OFPActionOutput
        is_old = ofp.OFP_VERSION == 1

        def add(priority, actions, command=ofp.OFPFC_ADD, first=(), **match):
            if is_old:
                body = {"actions": actions}
            else:
                body = {"instructions": [*first, p.OFPInstructionActions(ofp.OFPIT_APPLY_ACTIONS, actions)]}
            body |= {"match": p.OFPMatch(**match), "cookie": 7, "idle_timeout": 600}
            bridge.send_msg(p.OFPFlowMod(bridge, command=command, priority=priority, **body))  # helper

        def ip(protocol, **more):
            return more | dict(zip(NAMES[is_old], (0x800, protocol)))

        def udp(port):
            return ip(17, **{NAMES[is_old][2]: port})

        add(1, [out(ofp.OFPP_NORMAL)], **{NAMES[is_old][0]: 0x806})  # 1
        add(2, [out(ofp.OFPP_FLOOD)], **ip(1))  # 2
        add(3, [out(9)], **udp(3))  # 3
        add(4, [out(1)], **udp(4))  # 4
        add(5, [out(2)], **udp(5))
        add(5, [], ofp.OFPFC_MODIFY_STRICT, **udp(5))  # 5
        add(6, [out(2)], in_port=1, **udp(6))
        add(0, [out(ofp.OFPP_IN_PORT)], ofp.OFPFC_MODIFY, **udp(6))  # 6
        add(7, [], **udp(7))
        add(7, [], ofp.OFPFC_DELETE_STRICT, **udp(7))
        add(7, [], **udp(7))  # 7
        if is_old:
            changes = [p.OFPActionVlanVid(5), p.OFPActionVlanPcp(1), p.OFPActionStripVlan()]
            changes += [p.OFPActionSetDlDst("02:00:00:00:00:09"), p.OFPActionSetNwSrc("10.0.0.9")]
            changes += [p.OFPActionSetNwTos(16), p.OFPActionSetTpDst(9), p.OFPActionEnqueue(2, 1)]
            add(8, changes, dl_vlan=0xFFFF, nw_dst="10.0.0.9", nw_dst_mask=24, **udp(8))  # 8
            add(9, [out(ofp.OFPP_CONTROLLER)], in_port=9, dl_vlan=5, nw_dst="10.0.0.9")  # 9
        else:
            changes = [p.OFPActionPushVlan(), p.OFPActionSetField(vlan_vid=0x1005), p.OFPActionDecNwTtl()]
            changes += [p.OFPActionSetField(ipv4_src="10.0.0.9"), p.OFPActionSetQueue(1), out(2)]
            add(10, changes, vlan_vid=0, ipv4_dst="10.0.0.9/24", **udp(8))  # 10
            add(11, [out(2)], first=[p.OFPInstructionGotoTable(1)], metadata=(1, 3))  # 11
            add(0, [out(ofp.OFPP_CONTROLLER)])  # 0
        add(20, [out(ofp.OFPP_MAX + 1)], in_port=9)  # rejected

NAMES = {True: ("dl_type", "nw_proto", "tp_dst"), False: ("eth_type", "ip_proto", "udp_dst")}
"""


def lines(mark: object) -> list[str]:
    numbers = {line.partition("# ")[2]: number for number, line in enumerate(APP.split("\n"), 1)}
    return [f"app.py:{numbers[name]}" for name in ("helper", str(mark))]


def called(mark: object) -> str:
    return "{}, called from {}".format(*lines(mark))


def apply(stack: Stack, home: Path, version: str = "OpenFlow13") -> None:
    document = topology(nx.path_graph(2), f"unix:{home}/.vswitchctl/app.sock")
    document["links"][-1]["emulate"] = {"rate": "5mbit"}
    for bridge in ("s0", "s1"):
        document["nodes"][bridge]["protocols"] = version
    (home / "sdn.yaml").write_text(yaml.safe_dump(document))
    stack.apply(home / "sdn.yaml")


def origins(stack: Stack) -> dict[int, list[str]]:
    return {flow["priority"]: flow["installed_by"] for flow in stack.get("/flows?bridge=s0")}


def trace(stack: Stack, **request: object) -> dict:
    with stack.http() as http:
        return http.post("/trace", json={"source": "h0", "to": "h1", **request}).raise_for_status().json()


def ask_switch(stack: Stack, packet: str) -> str:
    command = {"command": "ofproto/trace", "arguments": ["s0", packet]}
    with stack.http() as http:
        return http.post("/trace/switch", json={"commands": [command]}).text


@pytest.mark.both_datapaths
@pytest.mark.parametrize(("version", "own"), [("OpenFlow10", (8, 9)), ("OpenFlow13", (10, 11, 0))])
def test_a_flow_names_its_line(stack: Stack, tmp_path: Path, version: str, own: tuple[int, ...]) -> None:
    output = tmp_path / "output"
    with controller(tmp_path, {"app.py": APP}):
        until_listening(tmp_path)
        apply(stack, tmp_path, version)
        until_pinged("h0", "10.0.0.2", "the app has installed its flows")
        rejection = (
            f"ID 1 rejected OFPFlowMod ({called('rejected')}): OFPET_BAD_ACTION(2), OFPBAC_BAD_OUT_PORT"
        )
        until(lambda: rejection in output.read_text(), "the rejection is printed")
        expected = {priority: lines(priority) for priority in (*range(1, 8), *own)}
        assert origins(stack) == expected, stack.cli("flows", "s0", "--format", "ofctl")
        assert called(3) in stack.cli("flows", "s0")

        text = stack.cli("trace", "h0", "h1")
        assert f"s1, table 0, priority 2: ICMP → flood ({called(2)})" in text
        assert "5mbit at the narrowest link" in text
        assert "ARP" not in text
        arp = trace(stack, packet="arp")
        assert arp["delivered"]
        assert "arp_tpa=10.0.0.2" in arp["forth"]["packet"]
        for port, reason in {3: "not exist", 4: "its input port", 5: "flow drops", 6: "ignores it"}.items():
            sentence = trace(stack, protocol="udp", port=port)["sentence"]
            assert reason in sentence
            assert called(port) in sentence
        assert trace(stack, protocol="udp", port=8)["forth"]["hops"][0]["installed_by"] == lines(own[0])
        missed = stack.cli("trace", "h0", "h1", "--udp", "4444", code=1)
        assert "→ send to the controller" in missed
        assert "s0 sends the packet to its controller" in missed

        until(lambda: stack.get("/flows?bridge=s0")[0]["age"] > MAX_DELAY * 1.2, "the flows have aged")
        stack.ofctl("mod-flows", "s0", "udp,udp_dst=3,actions=output:2")
        stack.ofctl("add-flow", "s0", "cookie=7,priority=4,udp,udp_dst=4,actions=output:1")
        stack.ofctl("add-flow", "s0", "cookie=7,priority=30,udp,udp_dst=6,actions=in_port")
        assert origins(stack) == expected | {3: [], 4: [], 30: []}
        os.chown(tmp_path / ".vswitchctl/app.sock", 65534, -1)
        assert "belongs to user 65534" not in stack.call("doctor").stdout
    assert "a traced packet has arrived" not in output.read_text()


def test_the_web_ui_shows_the_lines(stack: Stack, browser: Browser, tmp_path: Path) -> None:
    with controller(tmp_path, {"app.py": APP}):
        until_listening(tmp_path)
        apply(stack, tmp_path)
        until_pinged("h0", "10.0.0.2", "the app has installed its flows")
        with page_of(browser, stack) as page:
            show(page, "path?from=sdn/h0&to=sdn/h1&protocol=udp&port=3")
            expect(page.locator(".stage.stops")).to_contain_text(f"out by port 9 ({called(3)})")
            stack.ofctl("add-flow", "s0", "arp,actions=drop")
            run("ip", "-n", "h0", "neigh", "flush", "all")
            show(page, "path?from=sdn/h0&to=sdn/h1")
            expect(page.locator(".stages")).to_contain_text("sends an ARP request")
            expect(page.locator(".path-stages")).to_contain_text(f"switch normally ({called(1)})")
            show(page, "flows?bridge=s0")
            expect(rows(page, "Flows").filter(has_text="out by port 9")).to_contain_text(called(3))


@pytest.mark.both_datapaths
def test_a_trace_follows_a_balancer_and_admits_what_it_cannot_follow(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path)
    for bridge in ("s0", "s1"):
        stack.ofctl("add-flow", bridge, "priority=0,actions=FLOOD")
    stack.ofctl("add-flow", "s0", f"ip,nw_dst=10.0.0.9,actions=mod_nw_dst:10.0.0.2,mod_dl_dst:{mac(1)},2")
    request = {"to": "10.0.0.9", "packet": f"dl_dst={mac(8)}", "protocol": "tcp", "port": 80}
    assert "from the address 10.0.0.2 instead of 10.0.0.9" in trace(stack, **request)["sentence"]
    stack.ofctl("add-flow", "s0", "tcp,in_port=2,actions=mod_nw_src:10.0.0.9,1")
    assert (
        trace(stack, **request)["sentence"]
        == "the network delivers the packet from h0:eth0 to the port of h1:eth0, and would carry a reply"
    )
    assert "ARP request of h0:eth0 for 10.0.0.9 may be lost" in trace(stack, to="10.0.0.9")["sentence"]
    run("ip", "-n", "h0", "neigh", "add", "10.0.0.9", "lladdr", mac(8), "dev", "eth0", "nud", "stale")
    assert f"dl_dst={mac(8)}" in trace(stack, to="10.0.0.9")["forth"]["packet"]
    for rewrite, mismatch in {
        "mod_tp_dst:99": "from port 99 instead of 53",
        "mod_tp_src:99": "for port 99 instead of 50000",
        "mod_nw_src:10.0.0.7": "for the address 10.0.0.7 instead of 10.0.0.1",
    }.items():
        stack.ofctl("add-flow", "s0", f"udp,in_port=1,actions={rewrite},2")
        assert mismatch in trace(stack, protocol="udp", port=53)["sentence"]
    assert trace(stack, to="10.0.0.255")["delivered"]
    for actions in ("ct(table=1)", "push_mpls:0x8847,2"):
        stack.ofctl("add-flow", "s0", f"icmp,actions={actions}")
        assert "cannot follow" in trace(stack)["sentence"]
    stack.ofctl("add-flow", "s0", "icmp,actions=write_actions(output:2),goto_table:1")
    stack.ofctl("add-flow", "s0", "table=1,icmp,icmp_type=8,actions=ct(table=2)")
    assert "can make Open vSwitch abort" in stack.call("trace", "h0", "h1").stderr
    assert "write_actions with ct" in ask_switch(stack, "icmp,icmp_type=8,in_port=1")
    stack.ofctl("add-group", "s0", "group_id=91,type=select,bucket=output:2")
    stack.ofctl("add-flow", "s0", "table=1,icmp,icmp_type=8,actions=group:91")
    stack.ofctl("add-flow", "s0", "table=1,icmp,icmp_type=0,actions=output:1")
    assert trace(stack)["delivered"]
    assert "write_actions with a select group" in ask_switch(stack, "icmp,icmp_type=8,in_port=1")
    stack.ofctl("mod-group", "s0", "group_id=91,type=indirect,bucket=ct(table=2)")
    assert "write_actions with ct" in stack.call("trace", "h0", "h1").stderr
    stack.ofctl("add-flow", "s0", "icmp,actions=drop")
    with subprocess.Popen(["ip", "netns", "exec", "h0", "ping", "-qi0.1", "-w30", "10.0.0.2"]) as ping:
        assert "in table 0 of bridge s0" in stack.call("trace", "--live", "h0", "--count", "1").stdout
        ping.terminate()
    stack.ofctl("del-flows", "s0", "icmp")
    stack.ofctl("mod-port", "s1", "2", "no-receive")
    assert "s1: the controller has blocked the input port" in trace(stack)["sentence"]
    stack.ofctl("mod-port", "s1", "2", "receive")
    stack.ofctl("mod-port", "s0", "2", "down")
    until(
        lambda: not trace(stack)["delivered"], "a port that the controller has set down loses the packet", 10
    )


def test_a_trace_names_an_input_port_that_the_controller_has_set_down(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path)
    for bridge in ("s0", "s1"):
        stack.ofctl("add-flow", bridge, "actions=FLOOD")
    stack.ofctl("mod-port", "s0", "1", "down")
    assert "dropped on bridge s0: the input port is down" in trace(stack)["sentence"]


def test_a_trace_from_a_managed_bridge_follows_the_handshake_with_a_balancer(
    stack: Stack, tmp_path: Path
) -> None:
    document = topology(nx.path_graph(2), f"unix:{tmp_path}/none.sock")
    document["nodes"]["s0"] = {"kind": "bridge"}
    (tmp_path / "sdn.yaml").write_text(yaml.safe_dump(document))
    stack.apply(tmp_path / "sdn.yaml")
    stack.ofctl("add-flow", "s1", "priority=0,actions=FLOOD")
    stack.ofctl("add-flow", "s1", f"ip,nw_dst=10.0.0.9,actions=mod_nw_dst:10.0.0.2,mod_dl_dst:{mac(1)},1")
    stack.ofctl("add-flow", "s1", "tcp,in_port=1,actions=mod_nw_src:10.0.0.9,2")
    request = {"to": "10.0.0.9", "packet": f"dl_dst={mac(8)}", "protocol": "tcp", "port": 80}
    assert trace(stack, **request)["delivered"]
    stack.ofctl("add-flow", "s1", "priority=40000,tcp,tcp_flags=+syn+ack,actions=drop")
    assert not trace(stack, **request)["delivered"]


def test_a_trace_follows_the_reply_through_a_proxy(stack: Stack, tmp_path: Path) -> None:
    apply(stack, tmp_path)
    stack.ofctl("add-flow", "s1", "actions=FLOOD")
    inward = f"mod_nw_src:10.0.0.9,mod_dl_src:{mac(8)},mod_dl_dst:{mac(1)},2"
    outward = f"mod_nw_dst:10.0.0.1,mod_dl_dst:{mac(0)},1"
    stack.ofctl("add-flow", "s0", f"ip,in_port=1,dl_dst={mac(8)},actions={inward}")
    stack.ofctl("add-flow", "s0", f"ip,in_port=2,dl_dst={mac(8)},actions={outward}")
    run("ip", "-n", "h0", "neigh", "replace", "10.0.0.2", "lladdr", mac(8), "dev", "eth0")
    run("ip", "-n", "h1", "neigh", "replace", "10.0.0.9", "lladdr", mac(8), "dev", "eth0")
    until_pinged("h0", "10.0.0.2", "the proxy passes both directions")
    assert trace(stack)["delivered"]

    run("ip", "-n", "h1", "neigh", "replace", "10.0.0.9", "lladdr", mac(7), "dev", "eth0")
    assert " 0 received" in ping("h0", "10.0.0.2", "-W1")
    assert not trace(stack)["delivered"]

    run("ip", "-n", "h1", "neigh", "delete", "10.0.0.9", "dev", "eth0")
    assert f"dl_dst={mac(8)}" in trace(stack)["back"]["packet"]

    stack.ofctl("add-flow", "s0", f"priority=40000,ip,actions=mod_nw_src:10.0.0.2,mod_dl_dst:{mac(1)},2")
    assert "from its own address 10.0.0.2" in trace(stack)["forth"]["sentence"]


@pytest.mark.parametrize("is_managed", [False, True])
def test_no_reply_returns_to_a_sender_with_the_address_of_another(
    stack: Stack, tmp_path: Path, is_managed: bool
) -> None:
    document = topology(nx.path_graph(3), f"unix:{tmp_path}/none.sock")
    bridges = ("s0", "s1", "s2")
    if is_managed:
        document["nodes"] |= {bridge: {"kind": "bridge"} for bridge in bridges}
        document["nodes"]["h0"]["interfaces"]["eth0"]["port_security"] = False
    (tmp_path / "sdn.yaml").write_text(yaml.safe_dump(document))
    stack.apply(tmp_path / "sdn.yaml")
    if not is_managed:
        for bridge in bridges:
            stack.ofctl("add-flow", bridge, "actions=FLOOD")

    own = trace(stack, packet="ip_src=10.0.0.2")
    assert not own["delivered"]
    assert own["sentence"] == "h1:eth0 gets the packet from its own address 10.0.0.2, and so discards it"
    third = trace(stack, packet="ip_src=10.0.0.3")
    assert not third["delivered"]
    assert "h2:eth0" in third["back"]["reached"]
