"""Hold the files of one host within a size limit, and describe what they lack."""

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from vswitchctl.diagnostics.doctor.bundle.redaction import redact

MAX_REASON_LENGTH: Final = 500


@dataclass
class TextFile:
    """A file of whole lines. When it shrinks, it loses its first lines if `keeps_end`, or else its last."""

    keeps_end: bool
    is_cut: bool = False
    withheld: int = 0
    size: int = 0
    lines: deque[bytes] = field(default_factory=deque)

    def append(self, line: str) -> None:
        encoded = f"{line}\n".encode(errors="replace")
        self.lines.append(encoded)
        self.size += len(encoded)

    def shrink(self, max_bytes: int) -> None:
        while self.size > max_bytes:
            line = self.lines.popleft() if self.keeps_end else self.lines.pop()
            self.size -= len(line)
            self.is_cut = True


class Folder:
    """The files below the path `prefix`. `missing` says for each absent file why it is absent."""

    def __init__(self, prefix: str, max_bytes: int) -> None:
        self.files: dict[str, TextFile] = {}
        self.missing: dict[str, str] = {}
        self._prefix = prefix
        self._max_bytes = max_bytes

    def add(self, name: str, lines: Iterable[str]) -> None:
        """Add the first lines that fit, and read no further."""
        file = TextFile(keeps_end=False)
        for line in lines:
            file.append(line)
            if file.size > self._max_bytes:
                break
        self.files[self._prefix + name] = file

    def add_latest(self, name: str, lines: Iterable[str], *, is_cut: bool = False, withheld: int = 0) -> None:
        """Add the last lines that fit."""
        file = TextFile(keeps_end=True, is_cut=is_cut, withheld=withheld)
        for line in lines:
            file.append(line)
            file.shrink(self._max_bytes)
        self.files[self._prefix + name] = file

    def note_missing(self, name: str, reason: str) -> None:
        self.missing[self._prefix + name] = redact(reason)[:MAX_REASON_LENGTH]

    def trim(self) -> None:
        """Cut the largest files to an equal size, so that all files together fit."""
        remaining = self._max_bytes
        smallest_first = sorted(self.files.values(), key=lambda file: file.size)
        for done, file in enumerate(smallest_first):
            file.shrink(remaining // (len(smallest_first) - done))
            remaining -= file.size
