"""Define the required bridge settings, such as the fail mode, and detect deviations from them."""

import hashlib
import re
from collections.abc import Iterator
from typing import Any, Final

from vswitchctl.drivers.ovsdb.port_qos import optional_value
from vswitchctl.model.state.resources import Owner, carries_bond, carries_tunnels

DISABLED_FEATURES: Final = ("stp_enable", "rstp_enable", "mcast_snooping_enable")

OPENFLOW_VERSIONS: Final = frozenset({"OpenFlow14", "OpenFlow15"})
"""The daemon uses these versions for flows and for groups, so a bridge's `protocols` must allow them."""


def datapath_id(owner: Owner, bridge: str) -> str:
    """Compute a stable datapath ID for a bridge by hashing the topology name and the bridge name.

    Open vSwitch's default ID can change when a port is added. A change of the ID closes all OpenFlow
    connections (ofproto_set_datapath_id).

    The topology name is left out for the underlay bridge, which all topologies share.
    """
    scope = "underlay" if carries_tunnels(owner) else owner.text
    return hashlib.blake2b(f"{scope}/{bridge}".encode(), digest_size=8).hexdigest()


def chosen_dpid(row: Any, owner: Owner) -> int:
    """Return the datapath ID of a bridge, or 0 if it has the default one or an invalid one."""
    text = row.other_config.get("datapath-id", "")
    is_chosen = re.fullmatch("[0-9a-f]{16}", text) and text != datapath_id(owner, row.name)
    return int(text, 16) if is_chosen else 0


def bridge_config(owner: Owner, bridge: str, dpid: int = 0) -> dict[str, str]:
    """Return the entries of Bridge.other_config that vswitchctl manages. Users may set other keys."""
    config = {
        "datapath-id": f"{dpid:016x}" if dpid else datapath_id(owner, bridge),
        "disable-in-band": "true",
    }
    # A bridge that holds a bonded uplink must forward spanning tree BPDUs.
    return config | ({"forward-bpdu": "true"} if carries_bond(owner, bridge) else {})


MAC_AGEING: Final = "mac-aging-time"
"""The key in Bridge.other_config for the MAC ageing time, in seconds.

vswitchctl sets this key only if the bridge has a bonded port.
"""


def bridge_drift(row: Any, owner: Owner, name: str, dpid: int) -> Iterator[str]:
    """Describe each managed setting of a bridge that has the wrong value."""
    fail_mode = optional_value(row.fail_mode)
    if fail_mode != "secure":
        yield f"fail_mode={fail_mode or ''}"
    if len(row.controller) > 1:
        yield "another controller is set"
    missing_versions = sorted(OPENFLOW_VERSIONS.difference(row.protocols))
    if row.protocols and missing_versions:
        yield f"protocols without {' and '.join(missing_versions)}"
    yield from (column for column in DISABLED_FEATURES if getattr(row, column))
    config = row.other_config
    for key, value in bridge_config(owner, name, dpid).items():
        if config.get(key) != value:
            yield f"other_config:{key}={config.get(key, '')}"
