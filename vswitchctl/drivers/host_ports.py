"""Find the physical uplink NICs that also carry the host's own traffic.

The module uses sysfs instead of netlink, so that CLI commands start quickly.
"""

from contextlib import suppress
from pathlib import Path

from vswitchctl.model.state.host_device import host_port
from vswitchctl.model.state.resources import parse_alias


def moved_devices() -> list[str]:
    """Return the uplink NICs whose host IP addresses vswitchctl has moved to a veth interface.

    The function reads sysfs, so it works while the daemon is not running.
    """
    is_owned = _read_ownership()
    return [name for name in sorted(is_owned) if is_owned.get(host_port(name))]


def topology_devices() -> set[str]:
    """Return the devices that vswitchctl has created, except for those that stand in for a shared NIC."""
    is_owned = _read_ownership()
    return {name for name in is_owned if is_owned[name]} - set(map(host_port, is_owned))


def has_plugged_vms() -> bool:
    """Check whether a device has the mark of a TAP device that was taken out of a Linux bridge."""
    marks = (alias.partition(" ") for alias in _read_aliases().values())
    return any(former_bridge and parse_alias(owner) for owner, _, former_bridge in marks)


def _read_ownership() -> dict[str, bool]:
    return {name: parse_alias(alias) is not None for name, alias in _read_aliases().items()}


def _read_aliases() -> dict[str, str]:
    aliases = {}
    for path in Path("/sys/class/net").glob("*/ifalias"):
        with suppress(OSError):  # The device has just been deleted.
            aliases[path.parent.name] = path.read_text(errors="replace").strip()
    return aliases
