"""Keep a copy of one of vswitchctl's tables that `flush ruleset` does not delete.

The kernel lets only the owning socket change a table with an owner, and deletes the table with that socket.
An idle shell, the *holder*, therefore keeps the socket open. See `features/through_host/__init__.py`.
"""

import os
import signal
import socket
import subprocess
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Final

from pyroute2.netlink import NETLINK_NETFILTER

from vswitchctl.drivers.netlink.nftables import read_generation
from vswitchctl.drivers.netlink.nftables_copy import copy_table, find_owned_tables
from vswitchctl.drivers.processes.pidfile import end_process
from vswitchctl.drivers.through_host.table import TABLES, Table
from vswitchctl.errors import ApplyError

HOLDER: Final = ("/bin/sh", "-c", "read line", "vswitchctl-hold-table")

RELEASE: Final = signal.SIGUSR1
"""A running daemon does not replace a holder that this signal has ended, so that a downgrade finds none."""


def copy_name(table: str, pid: int) -> str:
    """Return the name of a holder's table, which ends with a space.

    A ruleset that was saved with `nft list ruleset` contains the copy, and the kernel would refuse the whole
    file for changing it. nft reads the name back without the space, and so creates another table, which
    ends with that nft.
    """
    return f"{table}-held-{pid} "


def release_copies(originals: Collection[str] = TABLES, kept: int | None = None) -> None:
    """End the holders of these tables' copies, except the one with the PID `kept`. Raises ApplyError."""
    tables = {}
    with suppress(OSError, ApplyError):  # The kernel has no nftables, or the caller is not root.
        tables = find_owned_tables()
    for name, pid in tables.items():
        if pid == kept or all(name != copy_name(original, pid) for original in originals):
            continue
        if _is_holder(pid):
            with suppress(ProcessLookupError):
                os.kill(pid, RELEASE)
            end_process(pid, 0)
        if name in find_owned_tables():
            raise ApplyError(
                f"cannot end the process that holds the nftables table {name.strip()}",
                f"end the process {HOLDER[-1]}, which may run in another PID namespace",
            )


def _is_holder(pid: int) -> bool:
    try:
        arguments = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    except FileNotFoundError, ProcessLookupError:
        return False
    return HOLDER[-1].encode() in arguments


class HeldCopy:
    """Keeps a copy of a table without the `omitted` chains. `refusal` says why there is none."""

    def __init__(self, table: Table, omitted: Collection[str]) -> None:
        self._table = table
        self._omitted = omitted
        self._holder: subprocess.Popen[bytes] | None = None
        self._contents = ""
        self.refusal = ""

    def is_due(self) -> bool:
        """Check whether the copy is missing or outdated, although the kernel has not refused it."""
        is_held = self._holder is not None and self._holder.poll() is None
        is_current = is_held and self._contents == self._table.contents
        return not is_current and not self.refusal

    def update(self) -> None:
        """Copy the table as it was last loaded, and only then release the earlier copies."""
        self.refusal = ""
        if not self.is_due():
            return
        if self._holder is not None and self._holder.returncode == -RELEASE:
            self.refusal = "it was released for a downgrade, and returns when the daemon restarts"
            return
        holder = None
        try:
            holder = self._hold()
        except (ApplyError, OSError) as error:
            if read_generation() != self._table.generation:
                return  # Another program has changed some rule meanwhile, so the copy stays due.
            self.refusal = f"the kernel has refused it: {error}"
        former = self._holder
        self._holder = holder
        self._contents = ""  # If a step below fails, the copy stays due.
        _end(former)
        release_copies([self._table.name], kept=holder.pid if holder else None)
        self._contents = self._table.contents

    def close(self) -> None:
        _end(self._holder)
        self._holder = None

    def _hold(self) -> subprocess.Popen[bytes]:
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER) as owner:
            holder = _start_holder(owner)
            try:
                # The kernel names the owner by its port, which thus leads a later daemon to the holder.
                owner.bind((holder.pid, 0))
                name = self._table.name
                copy_table(name, copy_name(name, holder.pid), self._omitted, self._table.generation, owner)
            except BaseException:
                _end(holder)
                raise
        return holder


def _start_holder(owner: socket.socket) -> subprocess.Popen[bytes]:
    """Start a shell that waits for ever, because it has both ends of the pipe from which it reads."""
    reading, writing = os.pipe()
    try:
        return subprocess.Popen(
            HOLDER,
            stdin=reading,
            stdout=writing,
            stderr=subprocess.DEVNULL,
            pass_fds=[owner.fileno()],
            cwd="/",
            env={},
            start_new_session=True,
        )
    finally:
        os.close(reading)
        os.close(writing)


def _end(holder: subprocess.Popen[bytes] | None) -> None:
    if holder is not None:
        holder.kill()
        holder.wait()
