"""Find the bridge ports through which the host itself uses the NICs of its uplinks.

The module reads sysfs instead of netlink, so that commands start quickly.
"""

from __future__ import annotations

from pathlib import Path

from vswitchctl.model.state.host_device import host_port
from vswitchctl.model.state.resources import parse_alias


def moved_devices() -> list[str]:
    """Return the uplink NICs that the host uses through a bridge port that vswitchctl created.

    The function reads sysfs, so commands can call it while the daemon is not running.
    """
    devices = Path("/sys/class/net")
    aliases = {path.parent.name: path.read_text() for path in devices.glob("*/ifalias")}
    return [
        name for name in sorted(aliases) if parse_alias(aliases.get(host_port(name), "").strip()) is not None
    ]
