"""Find the physical uplink NICs that also carry the host's own traffic.

The module uses sysfs instead of netlink, so that CLI commands start quickly.
"""

from __future__ import annotations

from pathlib import Path

from vswitchctl.model.state.host_device import host_port
from vswitchctl.model.state.resources import parse_alias


def moved_devices() -> list[str]:
    """Return the uplink NICs whose host IP addresses vswitchctl has moved to a veth interface.

    The function reads sysfs, so it works while the daemon is not running.
    """
    devices = Path("/sys/class/net")
    aliases = {path.parent.name: path.read_text() for path in devices.glob("*/ifalias")}
    return [
        name for name in sorted(aliases) if parse_alias(aliases.get(host_port(name), "").strip()) is not None
    ]
