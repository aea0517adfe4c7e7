"""Give a sandbox its own /tmp, in which the host's files appear too.

Mininet, tmux and handouts use fixed names there, and Mininet's clean-up deletes by pattern.

Each user has the ID 0 in a sandbox, so names such as `/tmp/tmux-0` would collide, as would Mininet's logs.
Init therefore mounts a new directory of the host's `/tmp` over it, and deletes that at the end unless a file
in it has content. A tmpfs would lose a student's results.

The host's entries appear as bind mounts, because an overlay would keep edits from reaching the host. A mount
holds on to a file that the host has replaced, so init watches the host's `/tmp` and mounts the new file. Only
sockets and the like are links.
"""

import os
import shutil
import tempfile
from fnmatch import fnmatch
from pathlib import Path
from typing import Final

from vswitchctl.drivers.syscalls import MS_BIND, mount
from vswitchctl.sandbox.files import HOST_FILES, keep_host_directory
from vswitchctl.sandbox.host_entries import HostEntries

TMP: Final = Path("/tmp")  # noqa: S108
X_SOCKETS: Final = TMP / ".X11-unix"

_PREFIX: Final = "vswitchctl-lab-"

_LEFT_OUT: Final = (f"{_PREFIX}*", X_SOCKETS.name, "tmux-*", "vconn*", "vlogs*", "*.out", "*.log")
"""A lab needs its own files of these names. Mininet overwrites and deletes the last four (mininet.clean)."""

_CONTROLLER_LOG: Final = "c[0-9].log"
"""Each run of Mininet writes this file, so it does not count as a result."""


def as_seen_inside(path: Path) -> Path:
    """Return the path at which a sandbox has one of the host's files."""
    return HOST_FILES / path.relative_to("/") if path.is_relative_to(TMP) else path


class PrivateTmp:
    """Covers /tmp with a new directory of the host's /tmp, so that its files can outlast the lab."""

    def __init__(self) -> None:
        self._host = keep_host_directory(TMP)
        self._files = HostEntries(self._host, TMP, _LEFT_OUT)
        self._files.watch()
        self._sockets = HostEntries(as_seen_inside(X_SOCKETS), X_SOCKETS)
        self._directory = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=self._host))
        mount(str(self._directory), str(TMP), flags=MS_BIND)
        X_SOCKETS.mkdir()

    def show_host_files(self) -> None:
        """Show the files that the host has now, unless the lab has its own of the same name."""
        self._files.refresh()
        self._sockets.refresh()

    def release(self) -> Path | None:
        """Remove the directory. If a file in it has content, return its path on the host instead.

        The host's files are mounted below /tmp only, so the directory's other path never leads into them.
        """
        self._files.withdraw()
        self._sockets.withdraw()
        shutil.rmtree(self._directory / X_SOCKETS.name, ignore_errors=True)
        if _has_content(self._directory):
            return TMP / self._directory.name
        shutil.rmtree(self._directory, ignore_errors=True)
        return None


def _has_content(directory: Path) -> bool:
    for parent, _, names in os.walk(directory):
        for name in names:
            file = Path(parent, name)
            if not file.is_symlink() and not fnmatch(name, _CONTROLLER_LOG) and file.stat().st_size:
                return True
    return False
