"""Wrap inotify(7). The calls raise OSError on failure."""

import os
import struct
from collections.abc import Iterator
from pathlib import Path

from vswitchctl.drivers.syscalls import LIBC, check_result

# These flags are described in inotify(7).
IN_MODIFY = 0x2
IN_MOVED_FROM = 0x40
IN_MOVED_TO = 0x80
IN_CREATE = 0x100
IN_DELETE = 0x200
IN_NONBLOCK = os.O_NONBLOCK
IN_CLOEXEC = os.O_CLOEXEC

INOTIFY_EVENT = struct.Struct("iIII")
"""The header of an inotify event: watch descriptor, mask, cookie and the length of the name that follows."""


class Inotify:
    """Watches a directory with inotify(7), by default for created and deleted files."""

    def __init__(
        self, directory: Path, mask: int = IN_CREATE | IN_DELETE | IN_MOVED_FROM | IN_MOVED_TO
    ) -> None:
        self._descriptor = check_result(LIBC.inotify_init1(IN_NONBLOCK | IN_CLOEXEC), "inotify_init1")
        self.add(directory, mask)

    def add(self, path: Path, mask: int) -> None:
        """Watch a further file, whose events have no name. The watch ends when the file is deleted."""
        check_result(
            LIBC.inotify_add_watch(self._descriptor, os.fsencode(path), mask), f"inotify_add_watch {path}"
        )

    def fileno(self) -> int:
        return self._descriptor

    def names(self) -> Iterator[tuple[str, bool]]:
        """Yield the file name of each queued event, and whether the file was deleted."""
        try:
            data = os.read(self._descriptor, 65536)
        except BlockingIOError:
            return
        offset = 0
        while offset < len(data):
            _, mask, _, length = INOTIFY_EVENT.unpack_from(data, offset)
            name_start = offset + INOTIFY_EVENT.size
            name = data[name_start : name_start + length].rstrip(b"\0")
            offset = name_start + length
            yield os.fsdecode(name), bool(mask & (IN_DELETE | IN_MOVED_FROM))

    def close(self) -> None:
        os.close(self._descriptor)
