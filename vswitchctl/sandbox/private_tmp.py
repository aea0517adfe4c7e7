"""Give a sandbox its own /tmp, in which the host's files appear as links.

Mininet, tmux and handouts use fixed names there, and Mininet's clean-up deletes by pattern. A link lets a
program use a file or a checkout in the host's /tmp, whereas `rm` removes only the link.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from contextlib import suppress
from fnmatch import fnmatch
from pathlib import Path
from typing import Final

from vswitchctl.drivers.syscalls import MS_BIND, mount
from vswitchctl.sandbox.files import HOST_FILES, keep_host_directory

TMP: Final = Path("/tmp")  # noqa: S108
X_SOCKETS: Final = TMP / ".X11-unix"

_PREFIX: Final = "vswitchctl-lab-"

_NOT_LINKED: Final = (f"{_PREFIX}*", "tmux-*", "vconn*", "vlogs*", "*.out", "*.log")
"""A lab would write through such a link. Mininet takes the last four for its own (mininet.clean)."""

_CONTROLLER_LOG: Final = "c[0-9].log"
"""Each run of Mininet writes this file, so it does not count as a result."""


def as_seen_inside(path: Path) -> Path:
    """Return the path at which a sandbox has one of the host's files."""
    return HOST_FILES / path.relative_to("/") if path.is_relative_to(TMP) else path


class PrivateTmp:
    """Covers /tmp with a new directory of the host's /tmp, so that its files can outlast the lab."""

    def __init__(self) -> None:
        self._host = keep_host_directory(TMP)
        self._directory = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=self._host))
        mount(str(self._directory), str(TMP), flags=MS_BIND)
        X_SOCKETS.mkdir()

    def link_host_files(self) -> None:
        """Link the files that the host has now, unless the lab has its own of the same name."""
        for directory in (TMP, X_SOCKETS):
            with suppress(OSError):  # The host has no X server, or the lab has deleted the directory.
                _link_entries(as_seen_inside(directory), directory)

    def release(self) -> Path | None:
        """Remove the directory. If a file in it has content, return its path on the host instead."""
        if not _has_content(self._directory):
            shutil.rmtree(self._directory, ignore_errors=True)
            return None
        shutil.rmtree(self._directory / X_SOCKETS.name, ignore_errors=True)
        for link in _list_links(self._directory):
            link.unlink()
        return TMP / self._directory.name


def _link_entries(source: Path, directory: Path) -> None:
    for link in _list_links(directory):
        if not os.access(link, os.F_OK):
            link.unlink()
    for entry in source.iterdir():
        is_usable = os.access(entry, os.R_OK) or os.access(entry, os.X_OK)
        if is_usable and not any(fnmatch(entry.name, pattern) for pattern in _NOT_LINKED):
            with suppress(FileExistsError):
                (directory / entry.name).symlink_to(entry)


def _list_links(directory: Path) -> list[Path]:
    """Return the links to the host's files."""
    links = [entry for entry in directory.iterdir() if entry.is_symlink()]
    return [link for link in links if link.readlink().is_relative_to(HOST_FILES)]


def _has_content(directory: Path) -> bool:
    for parent, _, names in os.walk(directory):
        for name in names:
            file = Path(parent, name)
            if not file.is_symlink() and not fnmatch(name, _CONTROLLER_LOG) and file.stat().st_size:
                return True
    return False
