"""Find the bridge ports that carry the host's own traffic after a NIC has become an uplink.

The module reads sysfs instead of netlink, so that commands start quickly.
"""

from __future__ import annotations

from pathlib import Path

from vswitchctl.model.state.host_device import host_port
from vswitchctl.model.state.resources import parse_alias


def moved_devices() -> list[str]:
    """Return the uplink NICs for which vswitchctl has moved the host's traffic to a bridge port.

    The function reads sysfs, so commands can call it while the daemon is not running.
    """
    devices = Path("/sys/class/net")
    aliases = {path.parent.name: path.read_text() for path in devices.glob("*/ifalias")}
    return [
        name for name in sorted(aliases) if parse_alias(aliases.get(host_port(name), "").strip()) is not None
    ]
