"""Let an app for an early version of OpenFlow see the traffic that has begun before its start.

Before OpenFlow 1.3, a packet without a flow goes to the controller if one is connected, and is otherwise
dropped. Open vSwitch caches that drop for as long as such packets arrive, even after a controller has
connected. It checks its cache after every flow-mod (handle_flow_mod__ in ofproto/ofproto.c), but these apps
send none before their first packet-in.
"""

from typing import Any

from os_ken.base.app_manager import lookup_service_brick
from os_ken.controller import ofp_event
from os_ken.controller.handler import CONFIG_DISPATCHER, set_ev_handler
from os_ken.ofproto import ofproto_v1_0, ofproto_v1_2


def clear_on_connection() -> None:
    lookup_service_brick(ofp_event.NAME).register_handler(ofp_event.EventOFPSwitchFeatures, _clear)


@set_ev_handler(ofp_event.EventOFPSwitchFeatures, CONFIG_DISPATCHER)  # type: ignore[untyped-decorator]
def _clear(event: Any) -> None:
    bridge = event.msg.datapath
    ofp = bridge.ofproto
    if ofp.OFP_VERSION in (ofproto_v1_0.OFP_VERSION, ofproto_v1_2.OFP_VERSION):
        # This deletes nothing, because only a packet-out may have the output port TABLE.
        request = bridge.ofproto_parser.OFPFlowMod(
            bridge, command=ofp.OFPFC_DELETE_STRICT, out_port=ofp.OFPP_TABLE
        )
        bridge.send_msg(request)
