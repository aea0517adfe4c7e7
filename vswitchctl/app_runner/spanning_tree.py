"""Correct two faults of os-ken's `stplib`, which Ryu's library has too."""

from typing import Any

from os_ken.lib import stplib
from os_ken.ofproto.ofproto_v1_3 import OFPPS_LINK_DOWN


def correct_stplib() -> None:
    restart_port = stplib.Bridge.link_up

    def link_up(bridge: Any, port: Any) -> None:
        # Open vSwitch reports the loss of OFPPS_LIVE before the loss of the link (port_run in
        # ofproto-dpif.c). The library would restart the port, and then miss that it has lost its root port.
        if bridge.ports_state[port.port_no] & OFPPS_LINK_DOWN:
            restart_port(bridge, port)
        bridge.ports_state[port.port_no] = port.state

    stplib.Bridge.link_up = link_up
    stplib.Stp.close = _close


def _close(stp: Any) -> None:
    """Iterate over a copy, because each step changes the dictionary."""
    for dpid in list(stp.bridge_list):
        stp._unregister_bridge(dpid)
