"""Read how the host's network configuration treats the port of a shared NIC."""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

import yaml

NETPLAN: Final = ("/lib/netplan", "/etc/netplan", "/run/netplan")
"""A file hides those with the same name in the earlier directories (netplan-generate(8))."""

CONFIGURATION: Final = (
    *("/etc/network", "/run/network/interfaces.d", *NETPLAN),
    *("/etc/systemd/network", "/run/systemd/network"),
    *("/usr/local/lib/systemd/network", "/usr/lib/systemd/network"),
    *("/etc/NetworkManager", "/usr/lib/NetworkManager/system-connections"),
    *("/etc/sysconfig/network", "/etc/sysconfig/network-scripts", "/etc/dhcpcd.conf", "/etc/rc.local"),
)
"""The files and directories in which the script `host-network` looks for the name of a port."""

_PHYSICAL_KEYS: Final = frozenset({"macaddress", "driver"})
"""netplan matches the permanent MAC address, which a veth lacks (append_match_section in networkd.c)."""


def is_configured(port: str, paths: Iterable[str] = CONFIGURATION) -> bool:
    """Check whether a line of the host's network configuration, other than a comment, names a device."""
    line = re.compile(rf"^(?![ \t]*[#;]).*(?<!\w){re.escape(port)}(?!\w)", re.MULTILINE)
    for path in map(Path, paths):
        for file in (path, *path.rglob("*")):
            with suppress(OSError):  # This is a directory, or the host uses another network manager.
                if line.search(file.read_text(errors="replace")):
                    return True
    return False


def find_misnaming_file(port: str, directories: Iterable[str] = NETPLAN) -> Path | None:
    """Return a file of netplan that gives the port's name or its settings to the physical NIC."""
    files: dict[str, Path] = {}
    for directory in directories:
        files |= {file.name: file for file in Path(directory).glob("*.yaml")}
    for _, file in sorted(files.items()):
        for name, settings in _read_ethernets(file):
            match = settings.get("match")
            is_physical = isinstance(match, dict) and not _PHYSICAL_KEYS.isdisjoint(match)
            if settings.get("set-name") == port or (name == port and is_physical):
                return file
    return None


def _read_ethernets(file: Path) -> Iterator[tuple[object, dict[object, object]]]:
    try:
        ethernets = yaml.safe_load(file.read_bytes())["network"]["ethernets"].items()
    except OSError, ValueError, yaml.YAMLError, LookupError, TypeError, AttributeError:
        return  # The file has no such section, or netplan refuses it too.
    yield from ((name, settings) for name, settings in ethernets if isinstance(settings, dict))
