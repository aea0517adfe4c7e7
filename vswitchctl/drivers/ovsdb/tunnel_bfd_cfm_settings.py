"""Define the OVSDB Interface settings for tunnel ports, patch ports, BFD and CFM heartbeats."""

from collections.abc import Mapping
from typing import Final

from vswitchctl.model.state.link_failover import BFD_MAC
from vswitchctl.model.state.resources import OvsPortSpec, TunnelSpec
from vswitchctl.runtime.time_scale import scaled

_BFD_MS: Final = f"{scaled(300):.0f}"
TUNNEL_BFD: Final = {"enable": "true", "min_rx": _BFD_MS, "min_tx": _BFD_MS, "check_tnl_key": "true"}
"""Each tunnel has these settings in Interface.bfd (ovs-vswitchd.conf.db(5)).

The intervals are in milliseconds. BFD declares a failure after three missed packets (RFC 5880 section 6.8.4),
so a broken tunnel is detected within a second. Only packets with the tunnel key 0 count, which no network
has, so that the BFD packets of an endpoint pass through the tunnel like any others.
"""

_VETH_BFD_MS: Final = f"{scaled(200):.0f}"
VETH_BFD: Final = {
    "enable": "true",
    "min_rx": _VETH_BFD_MS,
    "min_tx": _VETH_BFD_MS,
    "bfd_local_dst_mac": BFD_MAC,
    "bfd_remote_dst_mac": BFD_MAC,
}
"""The settings of a redundant veth link, on which a failure shows within 600 ms.

Without `bfd_remote_dst_mac`, Open vSwitch would take every packet to the BFD port for its own, in any VLAN
(bfd_should_process_flow in lib/bfd.c).
"""


HEARTBEAT: Final = {"cfm_extended": "true", "cfm_interval": f"{scaled(100):.0f}"}
"""The settings for CFM (802.1ag) heartbeats in Interface.other_config (ovs-vswitchd.conf.db(5)).

With a heartbeat every 100 ms, Open vSwitch detects a failed host within 700 ms. `cfm_extended` selects a
non-standard destination MAC address, so that other CFM devices ignore the heartbeats.
"""

_NO_FAILURE: Final = "No Diagnostic"


def bfd_settings(spec: OvsPortSpec) -> Mapping[str, str] | None:
    """Return the value of Interface.bfd for a port, or None if vswitchctl runs no BFD on it."""
    if spec.tunnel is not None:
        return TUNNEL_BFD
    return VETH_BFD if spec.bfd else None


def has_veth_bfd(settings: Mapping[str, str]) -> bool:
    """Check whether vswitchctl has enabled BFD. An administrator may have enabled it on an uplink."""
    return settings.get("bfd_remote_dst_mac") == BFD_MAC


def bfd_down(status: Mapping[str, str]) -> bool | None:
    """Distinguish a failed link from a link that has never come up, using its BFD status.

    Return True if the link has failed, and False if it has never come up. Return None if the link is up
    or does not use BFD.
    """
    if status.get("forwarding") != "false":
        return None
    return status.get("flap_count", "0") != "0"


def bfd_has_resumed(status: Mapping[str, str]) -> bool:
    """Check whether both ends of a BFD session remember a failure, so that neither has restarted since.

    An end keeps the reason for its last failure while it is up, and sends it in each packet
    (bfd_process_packet and bfd_put_packet in lib/bfd.c).
    """
    return all(status.get(key, _NO_FAILURE) != _NO_FAILURE for key in ("diagnostic", "remote_diagnostic"))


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
    except KeyError, ValueError:
        return None
