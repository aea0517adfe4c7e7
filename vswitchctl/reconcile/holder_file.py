"""Save the holders of numbers, so that a restarted daemon can tell whose state is on the switch.

The flows cannot tell this, because two tenants get identical flows if they use the same names.

A holder is the network, interface or router that uses a number, such as a conntrack zone.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.model.state.holders import Holder

HOLDERS_DIRECTORY: Final = "holders"
"""The files are in the run directory, because the state that they describe does not survive a reboot."""

Entry = tuple[Any, Holder]
"""A number and its holder. The number may be any value that JSON can store."""


class HolderFile:
    """A file that lists numbers with their holders. Without a directory, nothing is saved."""

    def __init__(self, directory: Path | None = None, name: str = "") -> None:
        consequence = (
            "a restarted daemon may overlook that an interface or network has passed to another tenant"
        )
        self._file = None
        if directory is not None:
            self._file = SavedModel(directory / f"{name}.json", list[Entry], consequence)

    def read(self) -> list[Entry]:
        """Return the saved entries. The list is empty if the file is missing or damaged."""
        if self._file is None:
            return []
        return self._file.read() or []

    def write(self, entries: Iterable[Entry]) -> None:
        """Replace the saved entries. A failure is only logged, so that a full disk stops no change."""
        if self._file is not None:
            self._file.save(list(entries))
