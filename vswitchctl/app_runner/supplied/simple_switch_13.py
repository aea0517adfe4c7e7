"""`ryu.app.simple_switch_13`, a learning switch for OpenFlow 1.3.

Apps derive from the class, so it has the same names, priorities and match fields as Ryu's sample.
"""

from typing import Any

from os_ken.base.app_manager import OSKenApp
from os_ken.controller import ofp_event
from os_ken.controller.handler import CONFIG_DISPATCHER, MAIN_DISPATCHER, set_ev_cls
from os_ken.lib.packet.ether_types import ETH_TYPE_LLDP
from os_ken.lib.packet.ethernet import ethernet
from os_ken.ofproto import ofproto_v1_3 as ofp
from os_ken.ofproto import ofproto_v1_3_parser as parser


class SimpleSwitch13(OSKenApp):  # type: ignore[misc]
    OFP_VERSIONS = (ofp.OFP_VERSION,)

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.mac_to_port: dict[int, dict[str, int]] = {}

    def add_flow(
        self, datapath: Any, priority: int, match: Any, actions: list[Any], buffer_id: int | None = None
    ) -> None:
        flow = parser.OFPFlowMod(
            datapath,
            priority=priority,
            match=match,
            instructions=[parser.OFPInstructionActions(ofp.OFPIT_APPLY_ACTIONS, actions)],
            buffer_id=buffer_id or ofp.OFP_NO_BUFFER,
        )
        datapath.send_msg(flow)

    @set_ev_cls(ofp_event.EventOFPSwitchFeatures, CONFIG_DISPATCHER)  # type: ignore[untyped-decorator]
    def switch_features_handler(self, ev: Any) -> None:
        """Have the bridge send each packet that matches no other flow to the controller, in full."""
        to_controller = parser.OFPActionOutput(ofp.OFPP_CONTROLLER, ofp.OFPCML_NO_BUFFER)
        self.add_flow(ev.msg.datapath, 0, parser.OFPMatch(), [to_controller])

    @set_ev_cls(ofp_event.EventOFPPacketIn, MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
    def _packet_in_handler(self, ev: Any) -> None:
        """Learn the port of the sender, and forward the packet."""
        message = ev.msg
        bridge = message.datapath
        in_port = message.match["in_port"]
        frame, _next_protocol, _payload = ethernet.parser(message.data)
        if frame.ethertype == ETH_TYPE_LLDP:  # Forwarding these would make --observe-links see false links.
            return
        self.logger.info("packet in %s %s %s %s", bridge.id, frame.src, frame.dst, in_port)
        ports = self.mac_to_port.setdefault(bridge.id, {})
        ports[frame.src] = in_port
        actions = [parser.OFPActionOutput(ports.get(frame.dst, ofp.OFPP_FLOOD))]
        if frame.dst in ports:
            match = parser.OFPMatch(in_port=in_port, eth_src=frame.src, eth_dst=frame.dst)
            self.add_flow(bridge, 1, match, actions)
        # Open vSwitch has buffered no packets since its version 2.7.
        bridge.send_msg(parser.OFPPacketOut(bridge, ofp.OFP_NO_BUFFER, in_port, actions, message.data))
