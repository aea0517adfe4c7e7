"""`ryu.app.simple_switch`, a learning switch for OpenFlow 1.0, which `mn --controller ryu` runs.

Apps derive from the class, so it has the same names, priorities and match fields as Ryu's sample.
"""

from typing import Any

from os_ken.base.app_manager import OSKenApp
from os_ken.controller import ofp_event
from os_ken.controller.handler import MAIN_DISPATCHER, set_ev_cls
from os_ken.lib.packet.ether_types import ETH_TYPE_LLDP
from os_ken.lib.packet.ethernet import ethernet
from os_ken.ofproto import ofproto_v1_0 as ofp
from os_ken.ofproto import ofproto_v1_0_parser as parser


class SimpleSwitch(OSKenApp):  # type: ignore[misc]
    OFP_VERSIONS = (ofp.OFP_VERSION,)

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.mac_to_port: dict[int, dict[str, int]] = {}

    def add_flow(self, datapath: Any, in_port: int, dst: str, src: str, actions: list[Any]) -> None:
        match = parser.OFPMatch(in_port=in_port, dl_src=src, dl_dst=dst)
        datapath.send_msg(parser.OFPFlowMod(datapath, match, flags=ofp.OFPFF_SEND_FLOW_REM, actions=actions))

    @set_ev_cls(ofp_event.EventOFPPacketIn, MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
    def _packet_in_handler(self, ev: Any) -> None:
        """Learn the port of the sender, and forward the packet."""
        message = ev.msg
        bridge = message.datapath
        frame, _next_protocol, _payload = ethernet.parser(message.data)
        if frame.ethertype == ETH_TYPE_LLDP:  # Forwarding these would make --observe-links see false links.
            return
        self.logger.info("packet in %s %s %s %s", bridge.id, frame.src, frame.dst, message.in_port)
        ports = self.mac_to_port.setdefault(bridge.id, {})
        ports[frame.src] = message.in_port
        actions = [parser.OFPActionOutput(ports.get(frame.dst, ofp.OFPP_FLOOD))]
        if frame.dst in ports:
            self.add_flow(bridge, message.in_port, frame.dst, frame.src, actions)
        bridge.send_msg(
            parser.OFPPacketOut(bridge, ofp.OFP_NO_BUFFER, message.in_port, actions, message.data)
        )
