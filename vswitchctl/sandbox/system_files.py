"""Give a sandbox its own copies of the directories to which handouts and their servers write as root.

It gets the readable part of /etc in a tmpfs, and empty directories for logs and leases. An overlay would not
do, because it refuses to change a file whose owner the user namespace does not know.
"""

import os
import shutil
import stat
from contextlib import suppress
from pathlib import Path
from typing import Final

from vswitchctl.drivers.syscalls import MS_BIND, MS_REC, mount
from vswitchctl.sandbox.files import keep_host_directory

_RESOLV_CONF: Final = Path("/etc/resolv.conf")

_EMPTIED: Final = ("/var/log", "/var/lib/dhcp", "/var/lib/frr", "/var/lib/misc")
"""The host's logs and leases do not concern a lab. dnsmasq keeps its leases in the last directory."""

_LEASE_FILES: Final = ("/var/lib/dhcp/dhcpd.leases", "/var/lib/dhcp/dhcpd6.leases")
"""The server does not start without its file: dhcpd.leases(5)."""


def copy_system_files() -> None:
    _copy_entries(_cover("/etc"), "/etc")
    if _RESOLV_CONF.is_symlink() or not _RESOLV_CONF.exists():  # dhclient and `exec` need a file of the lab.
        _RESOLV_CONF.unlink(missing_ok=True)
        _RESOLV_CONF.touch()
    for directory in _EMPTIED:
        if Path(directory).is_dir():
            _copy_directories(_cover(directory), directory)
    for file in map(Path, _LEASE_FILES):
        if file.parent.is_dir():
            file.touch()


def _cover(directory: str) -> str:
    """Mount an empty tmpfs, and return the new path of the host's directory."""
    original = keep_host_directory(Path(directory))
    mount("tmpfs", directory, "tmpfs", "mode=755")
    return str(original)


def _copy_entries(source: str, target: str) -> None:
    """Copy what the user may read. The paths are strings, because Path would double the time."""
    for entry in os.scandir(source):
        with suppress(PermissionError, FileNotFoundError):
            _copy_entry(entry, f"{target}/{entry.name}")


def _copy_entry(entry: os.DirEntry[str], copy: str) -> None:
    if entry.is_symlink():
        os.symlink(os.readlink(entry), copy)  # noqa: PTH115, PTH211
    elif entry.is_file():
        shutil.copyfile(entry, copy)
        os.chmod(copy, stat.S_IMODE(entry.stat().st_mode))  # noqa: PTH101
    elif entry.is_dir():
        os.mkdir(copy, stat.S_IMODE(entry.stat().st_mode))  # noqa: PTH102
        if os.access(entry, os.R_OK):
            _copy_entries(entry.path, copy)
        elif os.access(entry, os.X_OK):  # The user may open files in it, but cannot list them.
            mount(entry.path, copy, flags=MS_BIND | MS_REC)


def _copy_directories(source: str, target: str) -> None:
    """Create the directories in which packages expect to write, such as /var/log/nginx."""
    for parent, names, _ in os.walk(source):
        for name in names:
            Path(target, Path(parent).relative_to(source), name).mkdir()
