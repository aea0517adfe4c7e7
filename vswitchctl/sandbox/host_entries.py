"""Show the entries of one of the host's directories in a directory of the sandbox.

A file or directory is a bind mount, because `cp -r`, `mv` and `tar` would take a link instead of its content.
"""

import os
import stat
from collections.abc import Iterable
from contextlib import suppress
from fnmatch import fnmatch
from pathlib import Path
from threading import Lock
from typing import Final

from vswitchctl.drivers.folder_watch import FolderWatch
from vswitchctl.drivers.inotify import IN_CREATE, IN_DELETE, IN_MOVED_FROM, IN_MOVED_TO
from vswitchctl.drivers.syscalls import MNT_DETACH, MS_BIND, MS_REC, mount, unmount

MAX_ENTRIES: Final = 2000
"""Any user can fill /tmp, and each mount slows the start of the sandbox and of every host in it."""


class HostEntries:
    """The lab's own file always has precedence over the host's file of the same name."""

    def __init__(self, source: Path, directory: Path, left_out: Iterable[str] = ()) -> None:
        self._source = source
        self._directory = directory
        self._left_out = tuple(left_out)
        self._chosen: set[str] = set()
        self._mounts: set[str] = set()
        self._links: dict[str, Path] = {}
        self._lock = Lock()

    def watch(self) -> None:
        """Follow the entries that the host replaces or deletes, because a mount would keep the old file."""
        FolderWatch(self._source, IN_CREATE | IN_DELETE | IN_MOVED_FROM | IN_MOVED_TO, self._follow)

    def refresh(self) -> None:
        """Show the entries that the host has now."""
        with self._lock:
            earlier = self._chosen
            self._chosen = set(self._choose())
            for name in earlier | self._chosen:
                self._update(name)

    def withdraw(self) -> None:
        """Leave only the lab's own files in the directory."""
        with self._lock:
            self._chosen = set()
            for name in (*self._mounts, *self._links):
                self._update(name)

    def _follow(self, name: str) -> None:
        with self._lock:
            if name in self._chosen:
                self._update(name)

    def _choose(self) -> list[str]:
        """Return the names of the usable entries. If there are too many, prefer the user's and the newest."""
        ranks = {}
        with suppress(OSError):  # The host lacks the directory.
            for entry in os.scandir(self._source):
                if self._is_wanted(entry):
                    with suppress(FileNotFoundError):
                        status = entry.stat(follow_symlinks=False)
                        ranks[entry.name] = (status.st_uid != os.geteuid(), -status.st_mtime)
        return sorted(ranks, key=ranks.__getitem__)[:MAX_ENTRIES]

    def _is_wanted(self, entry: os.DirEntry[str]) -> bool:
        if any(fnmatch(entry.name, pattern) for pattern in self._left_out):
            return False
        return entry.is_symlink() or os.access(entry, os.R_OK) or os.access(entry, os.X_OK)

    def _update(self, name: str) -> None:
        if name in self._chosen and self._is_current(name):
            return
        with suppress(OSError):  # The lab has deleted or replaced the entry.
            self._hide(name)
        if name in self._chosen:
            with suppress(OSError):  # The lab has its own file, or the host's is gone.
                self._show(name)

    def _is_current(self, name: str) -> bool:
        try:
            return os.path.samestat((self._source / name).stat(), (self._directory / name).stat())
        except OSError:
            return False

    def _show(self, name: str) -> None:
        original = self._source / name
        shown = self._directory / name
        mode = original.lstat().st_mode
        if stat.S_ISDIR(mode):
            shown.mkdir()
        elif stat.S_ISREG(mode):
            shown.touch(exist_ok=False)
        else:  # A link stays a link. A socket has no content, and its next server must be able to delete it.
            target = original.readlink() if stat.S_ISLNK(mode) else original
            shown.symlink_to(target)
            self._links[name] = target
            return
        try:
            mount(str(original), str(shown), flags=MS_BIND | MS_REC)
        except OSError:
            _remove_if_empty(shown)
            raise
        self._mounts.add(name)

    def _hide(self, name: str) -> None:
        shown = self._directory / name
        if name in self._mounts:
            self._mounts.remove(name)
            unmount(str(shown), flags=MNT_DETACH)
            _remove_if_empty(shown)
        elif name in self._links:
            target = self._links.pop(name)
            if shown.readlink() == target:
                shown.unlink()


def _remove_if_empty(mount_point: Path) -> None:
    """Keep what a program has written from an older mount namespace, which lacks the mount."""
    if mount_point.is_dir():
        mount_point.rmdir()
    elif not mount_point.stat().st_size:
        mount_point.unlink()
