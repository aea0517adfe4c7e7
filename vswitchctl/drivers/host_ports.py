"""Find the physical uplink NICs that also carry the host's own traffic.

The module uses sysfs instead of netlink, so that CLI commands start quickly.
"""

from contextlib import suppress
from pathlib import Path

from vswitchctl.model.entity_id import Section
from vswitchctl.model.identifiers import split_end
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


def plugged_vms() -> list[str]:
    """Return the node names of the running VMs whose TAP devices vswitchctl has plugged."""
    names = set[str]()
    for device, alias in _read_aliases().items():
        owner = parse_alias(alias.partition(" ")[0])
        if owner is not None and Section.LINKS.has(owner.entity) and _is_open_tap(device):
            ends = Section.LINKS.name_of(owner.entity).split("--")  # The link of the NIC is named 'END--END'.
            names.update(split_end(end).node for end in ends if ":" in end)
    return sorted(names)


def _is_open_tap(device: str) -> bool:
    """A TAP device has a carrier only while a process has it open (tun_attach in drivers/net/tun.c)."""
    folder = Path("/sys/class/net", device)
    with suppress(OSError):  # The device is down, or has just been deleted.
        return (folder / "tun_flags").exists() and (folder / "carrier").read_text().strip() == "1"
    return False


def _read_ownership() -> dict[str, bool]:
    return {name: parse_alias(alias) is not None for name, alias in _read_aliases().items()}


def _read_aliases() -> dict[str, str]:
    aliases = {}
    for path in Path("/sys/class/net").glob("*/ifalias"):
        with suppress(OSError):  # The device has just been deleted.
            aliases[path.parent.name] = path.read_text(errors="replace").strip()
    return aliases
