"""Call a function when the files of a folder change."""

import os
import select
import threading
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from vswitchctl.drivers.inotify import Inotify


class FolderWatch:
    """A thread that passes the name of each file with one of the inotify events to `on_change`."""

    def __init__(self, folder: Path, events: int, on_change: Callable[[str], None]) -> None:
        """Start to watch. Raises OSError."""
        self._events = Inotify(folder, events)
        self._on_change = on_change
        self._stop_read, self._stop_write = os.pipe()
        self._listener = threading.Thread(target=self._listen, name=f"watch {folder}", daemon=True)
        self._listener.start()

    def add_file(self, file: Path, events: int) -> None:
        """Also report these events of one file, under the name '', until it is replaced. Raises OSError."""
        self._events.add(file, events)

    def close(self) -> None:
        os.close(self._stop_write)
        self._listener.join()
        os.close(self._stop_read)

    def _listen(self) -> None:
        poll = select.poll()
        poll.register(self._events, select.POLLIN)
        poll.register(self._stop_read, select.POLLIN)
        with closing(self._events):
            while self._stop_read not in dict(poll.poll()):
                for name, _ in self._events.names():
                    self._on_change(name)
