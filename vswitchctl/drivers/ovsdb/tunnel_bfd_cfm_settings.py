"""Defines the Interface columns for tunnel and patch options, for BFD on tunnels, and for CFM heartbeats."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from vswitchctl.model.state.resources import OvsPortSpec, TunnelSpec
from vswitchctl.time_scale import scaled

_BFD_MS: Final = f"{scaled(300):.0f}"
BFD: Final = {"enable": "true", "min_rx": _BFD_MS, "min_tx": _BFD_MS}
"""Interface.bfd of a tunnel, ovs-vswitchd.conf.db(5): milliseconds. Three missed packets are a failure (RFC
5880 section 6.8.4, a detection multiplier of 3), so it is detected within a second."""


HEARTBEAT: Final = {"cfm_extended": "true", "cfm_interval": f"{scaled(100):.0f}"}
"""Interface.other_config of a port with heartbeats, ovs-vswitchd.conf.db(5): milliseconds. Open vSwitch
checks every 3.5 intervals what it has heard, so a host that falls silent is missed after 350 to 700 ms.
Extended CCMs go to an address of Nicira's, and so past other uses of 802.1ag on the LAN."""


def tunnel_down(status: Mapping[str, str]) -> bool | None:
    """See `ObservedOvs.down`, by Interface.bfd_status; None for a tunnel that works, and other ports."""
    return status.get("flap_count", "0") != "0" if status.get("forwarding") == "false" else None


def port_options(spec: OvsPortSpec) -> dict[str, str]:
    """Interface.options of a patch or a tunnel, ovs-vswitchd.conf.db(5). The flows give a tunnel's key."""
    if spec.tunnel is not None:
        local, remote, port = spec.tunnel
        return {"local_ip": local, "remote_ip": remote, "dst_port": str(port), "key": "flow"}
    return {"peer": spec.peer} if spec.peer is not None else {}


def parse_tunnel(options: Mapping[str, str]) -> TunnelSpec | None:
    """The tunnel in Interface.options; None for other ports, and for invalid options, which are drift."""
    try:
        return TunnelSpec(options["local_ip"], options["remote_ip"], int(options["dst_port"]))
    except (KeyError, ValueError):
        return None
