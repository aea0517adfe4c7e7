"""Define the OVSDB Interface settings for tunnel ports, patch ports, BFD and CFM heartbeats."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from vswitchctl.model.state.resources import OvsPortSpec, TunnelSpec
from vswitchctl.runtime.time_scale import scaled

_BFD_MS: Final = f"{scaled(300):.0f}"
BFD: Final = {"enable": "true", "min_rx": _BFD_MS, "min_tx": _BFD_MS}
"""Each tunnel has these settings in Interface.bfd (ovs-vswitchd.conf.db(5)).

The intervals are in milliseconds. BFD declares a failure after three missed packets (RFC 5880 section 6.8.4),
so a broken tunnel is detected within a second.
"""


HEARTBEAT: Final = {"cfm_extended": "true", "cfm_interval": f"{scaled(100):.0f}"}
"""The settings for CFM (802.1ag) heartbeats in Interface.other_config (ovs-vswitchd.conf.db(5)).

With a heartbeat every 100 ms, Open vSwitch detects a failed host within 700 ms. `cfm_extended` selects a
non-standard destination MAC address, so that other CFM devices ignore the heartbeats.
"""


def tunnel_down(status: Mapping[str, str]) -> bool | None:
    """Distinguish a failed tunnel from a tunnel that has never come up, using its BFD status.

    Return True if the tunnel has failed, and False if it has never come up. Return None if the tunnel is up
    or does not use BFD.
    """
    if status.get("forwarding") != "false":
        return None
    return status.get("flap_count", "0") != "0"


def port_options(spec: OvsPortSpec) -> dict[str, str]:
    """Return Interface.options for a patch port or a tunnel port (ovs-vswitchd.conf.db(5)).

    The tunnel key is set by the OpenFlow flows.
    """
    if spec.tunnel is not None:
        local, remote, port = spec.tunnel
        return {"local_ip": local, "remote_ip": remote, "dst_port": str(port), "key": "flow"}
    return {"peer": spec.peer} if spec.peer is not None else {}


def parse_tunnel(options: Mapping[str, str]) -> TunnelSpec | None:
    """Parse the tunnel settings in Interface.options.

    Return None if the port is not a tunnel or the options are invalid. Invalid options are reported as drift.
    """
    try:
        return TunnelSpec(options["local_ip"], options["remote_ip"], int(options["dst_port"]))
    except (KeyError, ValueError):
        return None
