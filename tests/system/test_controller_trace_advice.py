"""The lines and the commands that a trace names for an app lead to the real cause."""

import shlex
from pathlib import Path

import networkx as nx
import yaml

from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.daemon.traces import traced
from tests.support.scenarios.random_flows import topology
from tests.support.scenarios.ryu_apps import controller, until_listening
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until

stack = fresh_stack

SWITCH = """
from ryu.base.app_manager import RyuApp
from ryu.controller import handler, ofp_event

class Switch(RyuApp):
    OFP_VERSIONS = [4]

    @handler.set_ev_cls(ofp_event.EventOFPSwitchFeatures, handler.CONFIG_DISPATCHER)
    def connected(self, event):
        dp = event.msg.datapath
        ofp, p = dp.ofproto, dp.ofproto_parser

        def add(priority, *actions, **match):
            body = [p.OFPInstructionActions(ofp.OFPIT_APPLY_ACTIONS, actions)]
            dp.send_msg(p.OFPFlowMod(dp, priority=priority, match=p.OFPMatch(**match), instructions=body))

        flood = p.OFPActionOutput(ofp.OFPP_FLOOD)
        ask = p.OFPActionOutput(ofp.OFPP_CONTROLLER)
        add(1, flood)
        add(2, p.OFPActionDecNwTtl(), flood, eth_type=0x800, ip_proto=1)
        add(2, ask, eth_type=0x800, ip_proto=6)
        add(2, ask, eth_type=0x800, ip_proto=17)
        if dp.id == 2:
            add(2, ask, eth_type=0x806, arp_tpa="10.0.0.9")
"""

PROXY = """
from ryu.base.app_manager import RyuApp
from ryu.controller import handler, ofp_event
from ryu.lib.packet import arp, ethernet, packet

class Proxy(RyuApp):
    OFP_VERSIONS = [4]

    @handler.set_ev_cls(ofp_event.EventOFPPacketIn, handler.MAIN_DISPATCHER)
    def packet_in(self, event):
        dp = event.msg.datapath
        if question := packet.Packet(event.msg.data).get_protocol(arp.arp):
            answer = arp.arp_ip(2, "02:00:00:00:00:99", "10.0.0.9", question.src_mac, question.src_ip)
            frame = ethernet.ethernet(question.src_mac, answer.src_mac, 0x806) / answer
            frame.serialize()
            back = [dp.ofproto_parser.OFPActionOutput(event.msg.match["in_port"])]
            dp.send_packet_out(in_port=dp.ofproto.OFPP_CONTROLLER, actions=back, data=frame.data)
"""


def test_a_trace_names_the_real_cause_and_a_command_that_works(stack: Stack, tmp_path: Path) -> None:
    document = topology(nx.path_graph(2), f"unix:{tmp_path}/.vswitchctl/app.sock")
    (tmp_path / "sdn.yaml").write_text(yaml.safe_dump(document))
    with controller(tmp_path, {"switch.py": SWITCH, "proxy.py": PROXY}):
        until_listening(tmp_path)
        stack.apply(tmp_path / "sdn.yaml")
        until_pinged("h0", "10.0.0.2", "the flows forward")

        assert not pings("h0", "10.0.0.9", "-W0.5")
        (hint,) = (hint for hint in traced(stack, "h0", "10.0.0.9")["hints"] if "has cached" in hint)
        assert "from the controller's answer (proxy.py:17)" in hint

        assert not pings("h0", "10.0.0.2", "-W0.2", "-t2")
        expired = stack.cli("trace", "h0", "h1", "--packet", "nw_ttl=2", code=2)
        assert "dropped on bridge s1: the TTL of the packet runs out (switch.py:" in expired

        for protocol in ("tcp", "udp"):

            def describe(protocol: str = protocol) -> str:
                return traced(stack, "h0", "h1", protocol=protocol, port=80, source_port=4000)["sentence"]

            _, advice = describe().split("to send one, run: ")
            stack.call(*shlex.split(advice)[1:])
            until(lambda: "the last such packet came" in describe(), "the app has had the packet", 10)
        marked = traced(stack, "h0", "h1", protocol="udp", port=81, packet="ip_dscp=4")
        assert marked["sentence"].endswith("; send one, and trace again")
