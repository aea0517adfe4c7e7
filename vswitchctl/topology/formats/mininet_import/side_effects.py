"""Keeps an ordinary script from acting on other programs. It is not a sandbox, and can be evaded."""

import os
import subprocess
import sys
from collections.abc import Callable
from typing import Final

from vswitchctl.topology.formats.mininet_import.journal import Journal
from vswitchctl.topology.formats.mininet_import.processes import RecordedProcess

_PROCESS_EVENTS: Final = frozenset(
    {"os.exec", "os.fork", "os.forkpty", "os.posix_spawn", "os.kill", "os.killpg"}
)
"""The other ways to start or stop a process, from Python's table of audit events."""


def record_programs(journal: Journal, has_network: Callable[[], bool]) -> None:
    """Replace the functions that start programs, before anything imports them by name."""

    class Popen(RecordedProcess):
        def __init__(self, args: object, *_: object, **options: object) -> None:
            super().__init__(journal, "", args, options)

    def audit(event: str, arguments: tuple[object, ...]) -> None:
        if event in _PROCESS_EVENTS:
            journal.unknown(f"calls {event}")
            raise PermissionError("the import starts and stops no processes")
        # A script would otherwise send its flows to the REST API of a running controller.
        if event in ("socket.connect", "socket.sendto") and has_network():
            journal.unknown(f"connects to {arguments[1]}")
            raise ConnectionRefusedError("the import opens no connections")

    vars(subprocess).update(Popen=Popen)
    vars(os).update(system=lambda command: Popen(command).wait())
    vars(os).update(getuid=lambda: 0, geteuid=lambda: 0)  # Mininet and many scripts insist on root.
    sys.addaudithook(audit)
