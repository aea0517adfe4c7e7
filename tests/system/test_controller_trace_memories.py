"""A trace tells an absent controller, an expired flow and a forgotten packet-in from the present."""

from pathlib import Path

import networkx as nx
import yaml

from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.daemon.traces import traced
from tests.support.scenarios.random_flows import topology
from tests.support.scenarios.ryu_apps import controller, until_listening
from tests.support.traffic.pings import pings
from tests.support.waiting import until

stack = fresh_stack

APP = """
from ryu.base.app_manager import RyuApp
from ryu.controller import handler, ofp_event

class Hub(RyuApp):
    OFP_VERSIONS = [4]

    @handler.set_ev_cls(ofp_event.EventOFPSwitchFeatures, handler.CONFIG_DISPATCHER)
    def connected(self, event):
        dp = event.msg.datapath
        ofp, p = dp.ofproto, dp.ofproto_parser
        body = [p.OFPInstructionActions(ofp.OFPIT_APPLY_ACTIONS, [p.OFPActionOutput(ofp.OFPP_CONTROLLER)])]
        dp.send_msg(p.OFPFlowMod(dp, match=p.OFPMatch(eth_type=0x806), instructions=body))
        dp.send_msg(p.OFPFlowMod(dp, match=p.OFPMatch(eth_type=0x88b5), instructions=body, hard_timeout=1))

    @handler.set_ev_cls(ofp_event.EventOFPPacketIn, handler.MAIN_DISPATCHER)
    def packet_in(self, event):
        dp = event.msg.datapath
        flood = [dp.ofproto_parser.OFPActionOutput(dp.ofproto.OFPP_FLOOD)]
        dp.send_packet_out(in_port=event.msg.match["in_port"], actions=flood, data=event.msg.data)
"""


def test_a_trace_says_what_is_only_a_memory(stack: Stack, tmp_path: Path) -> None:
    document = topology(nx.cycle_graph(3), f"unix:{tmp_path}/.vswitchctl/app.sock")
    (tmp_path / "sdn.yaml").write_text(yaml.safe_dump(document))

    def describe_unanswered() -> str:
        return traced(stack, "h0", "10.0.0.9")["sentence"]

    def list_expired() -> list[str]:
        return [hint for hint in traced(stack, "h0", "h1", protocol="any")["hints"] if "expired" in hint]

    with controller(tmp_path, {"hub.py": APP}):
        until_listening(tmp_path)
        stack.apply(tmp_path / "sdn.yaml")
        until(list_expired, "the flow has expired")
        assert "(hub.py:14" in list_expired()[0]

        assert not pings("h0", "10.0.0.9", "-W0.1")  # Its ARP request circles from now on.
        until(lambda: "has forgotten the outcome" in describe_unanswered(), "the record is displaced", 120)
        _, loop = describe_unanswered().split(
            "so broadcasts probably circle in the loop through the bridges "
        )
        assert sorted(loop.split(", ")) == ["s0", "s1", "s2"]

    until(lambda: "s0 is not connected to its controller" in describe_unanswered(), "the app has ended")
    assert "decides what happens next" not in describe_unanswered()
