"""Give a sandbox the host's files, except those through which daemons and apps find each other."""

import os
from pathlib import Path
from typing import Final

from vswitchctl.drivers.syscalls import MS_BIND, MS_REC, mount
from vswitchctl.runtime.sandbox import DIRECTORY

SPARE_HOME: Final = DIRECTORY / "home"
"""This directory exists if the user cannot write to a home directory, which an app needs for its socket."""

HOST_FILES: Final = Path("/run/host")
"""The host's directories that the sandbox replaces are below this one."""

_KEPT_IN_RUN: Final = ("user", "media")
"""These directories have files of the user."""

_HIDDEN: Final = ("/etc/vswitchctl", "/var/lib/vswitchctl", "/etc/netns")


def mount_private_files() -> None:
    """Set up a new mount namespace. Its user namespace is new too, so no mount propagates to the host."""
    mount("proc", "/proc", "proc")
    mount("sysfs", "/sys", "sysfs")
    _replace_run()
    for directory in _HIDDEN:
        if Path(directory).is_dir():
            mount("tmpfs", directory, "tmpfs", "mode=755")
    _hide_app_sockets()
    _hide_cluster_sockets()


def keep_host_directory(directory: Path) -> Path:
    """Return a path at which a directory stays visible after a mount has covered it."""
    kept = HOST_FILES / directory.relative_to("/")
    kept.mkdir(parents=True)
    mount(str(directory), str(kept), flags=MS_BIND | MS_REC)
    return kept


def _replace_run() -> None:
    host_run = os.open("/run", os.O_PATH)
    mount("tmpfs", "/run", "tmpfs", "mode=755")
    for name in _KEPT_IN_RUN:
        source = f"/proc/self/fd/{host_run}/{name}"
        if Path(source).is_dir():
            Path("/run", name).mkdir()
            mount(source, f"/run/{name}", flags=MS_BIND | MS_REC)
    os.close(host_run)
    DIRECTORY.mkdir()
    Path("/run/lock").mkdir()
    # Open vSwitch's programs look here, and ovs-testcontroller may start before the switch does.
    Path("/run/vswitchctl/ovs").mkdir(parents=True)
    Path("/run/openvswitch").symlink_to("vswitchctl/ovs")


def _hide_app_sockets() -> None:
    """Keep the apps of this sandbox apart from the user's other apps, which have the same default address."""
    try:
        directory = Path.home() / ".vswitchctl"
        directory.mkdir(mode=0o700, exist_ok=True)
    except OSError, RuntimeError:
        SPARE_HOME.mkdir()
    else:
        mount("tmpfs", str(directory), "tmpfs", "mode=700")


def _hide_cluster_sockets() -> None:
    """Protect the directory that Mininet's clean-up empties for its cluster edition (mininet.clean)."""
    directory = os.path.expanduser("~/.ssh/mn")  # noqa: PTH111 - Path raises an error if there is no home.
    if os.path.isdir(directory):  # noqa: PTH112
        mount("tmpfs", directory, "tmpfs", "mode=700")
