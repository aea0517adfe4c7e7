"""Save the holders of numbers, so that a restarted daemon can tell whose state is on the switch.

The flows cannot tell this, because two tenants get identical flows if they use the same names.

A holder is the network, interface or router that uses a number, such as a conntrack zone.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Any, Final

from vswitchctl.drivers.full_disk import RetriedWrite
from vswitchctl.model.state.holders import Holder
from vswitchctl.model.state.owner import Owner
from vswitchctl.pki.private_file import write_private

LOG = logging.getLogger(__name__)

HOLDERS_DIRECTORY: Final = "holders"
"""The files are in the run directory, because the state that they describe does not survive a reboot."""

Entry = tuple[Any, Holder]
"""A number and its holder. The number may be any value that JSON can store."""


def _parse_holder(fields: list[Any]) -> Holder:
    """Restore a holder, whose tuples JSON has turned into lists."""
    owner, tenant, network, domain, subnets = fields
    return Holder(Owner(*owner), tenant, network, domain, tuple(tuple(subnet) for subnet in subnets))


class HolderFile:
    """A file that lists numbers with their holders. Without a directory, nothing is saved."""

    def __init__(self, directory: Path | None = None, name: str = "") -> None:
        self._path = None if directory is None else directory / f"{name}.json"
        self._write = RetriedWrite(
            self._path, "a restart of the daemon may flush the connections of the wrong interfaces"
        )

    def read(self) -> list[Entry]:
        """Return the saved entries. The list is empty if the file is missing or damaged."""
        if self._path is None:
            return []
        try:
            rows = json.loads(self._path.read_bytes())
            return [(number, _parse_holder(fields)) for number, fields in rows]
        except FileNotFoundError:
            return []
        except (OSError, ValueError, TypeError) as error:
            LOG.warning(
                "cannot read the file %s, so the daemon assumes that no interface or network has passed to "
                "another tenant while it was stopped: %s",
                self._path, error,
            )  # fmt: skip
            return []

    def write(self, entries: Iterable[Entry]) -> None:
        """Replace the saved entries. A failure is only logged, so that a full disk stops no change."""
        if self._path is None:
            return
        rows = list(entries)
        if rows:
            self._write(partial(write_private, self._path, json.dumps(rows).encode()))
        else:
            self._write(partial(self._path.unlink, missing_ok=True))
