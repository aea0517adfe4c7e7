"""Keep what a host knows about the members without the database: its saved record, and newer addresses."""

import math
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from pydantic import IPvAnyAddress, ValidationError

from vswitchctl.cluster.daemons.ports import find_closed_ports, member_sockets
from vswitchctl.cluster.database.records import ClusterRecord
from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.errors import Conflict, UserError

PROBE_INTERVAL: Final = 1.0
"""The result of a probe is reused for this many seconds, so that requests cannot flood the members."""

Hints = Mapping[str, IPvAnyAddress]
"""Maps the names of members to addresses that are newer than those in the saved record.

A hint needs no trust, because a host checks the identity of the member that replies at the address.
"""


class KnownMembers:
    """Reads and writes the files in `directory`. The methods are thread-safe, and may raise OSError."""

    def __init__(self, directory: Path) -> None:
        self.record_file = directory / "cluster.json"
        self._hints_file = SavedModel(
            directory / "addresses.json",
            dict[str, IPvAnyAddress],
            "a moved member must announce itself again",
        )
        self._hints_lock = threading.Lock()
        self._probe_lock = threading.Lock()
        self._probed_at = -math.inf
        self._closed_ports: dict[str, tuple[int, ...]] = {}

    def record(self) -> ClusterRecord | None:
        """Return the cluster record that this host has applied last. Raises UserError."""
        try:
            text = self.record_file.read_text()
            return ClusterRecord.model_validate_json(text) if text else None
        except FileNotFoundError:
            return None
        except ValidationError as error:
            raise UserError(f"the file {self.record_file} is damaged", "delete the file") from error

    def hints(self) -> Hints:
        return self._hints_file.load() or {}

    def hints_stamp(self) -> int:
        """Return a number that changes whenever the hints are saved."""
        with suppress(OSError):
            return self._hints_file.path.stat().st_mtime_ns
        return 0

    def save_hints(self, hints: Hints) -> None:
        self._hints_file.store(dict(hints))

    def accept_announcement(self, sender: str, address: IPvAnyAddress) -> None:
        """Save the address that a member has announced for itself. Raises Conflict for other senders."""
        record = self.record()
        if record is None or sender not in record.members:
            raise Conflict(
                "only a member of this host's cluster can announce its address",
                "to change the address of a host, run on that host: vswitchctl cluster set-address ADDRESS",
            )
        with self._hints_lock:
            self.save_hints({**self.hints(), sender: address})

    def closed_ports(self, host: str) -> dict[str, tuple[int, ...]]:
        """Return the ports of each other member that this host, whose name is `host`, cannot reach."""
        with self._probe_lock:
            if time.monotonic() - self._probed_at >= PROBE_INTERVAL:
                record = self.record()
                members = record.members if record else {}
                sockets = {
                    name: member_sockets(member.location, from_member=host in members)
                    for name, member in members.items()
                    if name != host
                }
                self._closed_ports = find_closed_ports(sockets)
                self._probed_at = time.monotonic()
            return self._closed_ports
