"""Lines that a program prints, read with a time limit: a timeout error says which lines came instead."""

import json
import queue
import threading
from collections.abc import Callable, Iterable
from typing import Any

from tests.support.waiting import PATIENCE


class Lines:
    """`next` gives each line once."""

    def __init__(self, printed: Iterable[str] | None) -> None:
        assert printed is not None
        self._waiting: queue.Queue[str] = queue.Queue()
        self._seen: list[str] = []
        threading.Thread(target=self._read, args=(printed,), daemon=True).start()

    def _read(self, printed: Iterable[str]) -> None:
        for line in printed:
            self._waiting.put(line)
        self._waiting.put("")  # the end

    def next(self, wanted: Callable[[str], bool], what: str) -> str:
        """The next line that is wanted; those before it are passed over."""
        while True:
            try:
                line = self._waiting.get(timeout=PATIENCE)
            except queue.Empty:
                line = ""
            came = "".join(self._seen[-40:])
            assert line, f"neither within {PATIENCE} s nor before its end: {what}\nthe last lines:\n{came}"
            self._seen.append(line)
            if wanted(line):
                return line

    def next_view(
        self, what: str, wanted: Callable[[dict[str, Any]], bool] = lambda _: True
    ) -> dict[str, Any]:
        """The same of lines of JSON."""
        view: dict[str, Any] = json.loads(self.next(lambda line: wanted(json.loads(line)), what))
        return view
