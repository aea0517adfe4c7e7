"""Delete the flows, groups and meters of each bridge when it first connects."""

from typing import Any

from os_ken.base.app_manager import lookup_service_brick
from os_ken.controller import ofp_event
from os_ken.ofproto import ofproto_v1_0, ofproto_v1_3


def clear_on_first_connection() -> None:
    service = lookup_service_brick(ofp_event.NAME)
    tell_apps = service.send_event_to_observers
    cleared = set[int]()

    # A handler would run after the apps have been told, and could delete their first flows.
    def clear_and_tell(event: Any, state: Any = None) -> None:
        if isinstance(event, ofp_event.EventOFPSwitchFeatures) and event.msg.datapath_id not in cleared:
            cleared.add(event.msg.datapath_id)
            _clear(event.msg.datapath)
        tell_apps(event, state)

    service.send_event_to_observers = clear_and_tell


def _clear(bridge: Any) -> None:
    ofp = bridge.ofproto
    parser = bridge.ofproto_parser
    if ofp.OFP_VERSION == ofproto_v1_0.OFP_VERSION:
        bridge.send_msg(parser.OFPFlowMod(bridge, command=ofp.OFPFC_DELETE))
        return
    everything = {"table_id": ofp.OFPTT_ALL, "out_port": ofp.OFPP_ANY, "out_group": ofp.OFPG_ANY}
    bridge.send_msg(parser.OFPFlowMod(bridge, command=ofp.OFPFC_DELETE, **everything))
    bridge.send_msg(parser.OFPGroupMod(bridge, command=ofp.OFPGC_DELETE, group_id=ofp.OFPG_ALL))
    if ofp.OFP_VERSION >= ofproto_v1_3.OFP_VERSION:
        bridge.send_msg(parser.OFPMeterMod(bridge, command=ofp.OFPMC_DELETE, meter_id=ofp.OFPM_ALL))
