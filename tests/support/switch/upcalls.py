"""Watch the packets that the kernel datapath hands to ovs-vswitchd because it has no flow for them.

A test that expects silence sends a barrier behind its probes. On the kernel datapath, a barrier that has a
flow overtakes the probes. The test could then miss a probe that is still queued, or that a full queue has
dropped. The userspace datapath has no such queues.
"""

import contextlib
from pathlib import Path

from tests.support.datapaths import MODULE
from tests.support.waiting import until

NETLINK_GENERIC = "16"  # linux/netlink.h


class Upcalls:
    """The queues of every ovs-vswitchd that runs now."""

    def __init__(self) -> None:
        processes = Path("/proc").glob("[0-9]*") if MODULE.exists() else ()
        self._switches = [process for process in processes if _name(process) == "ovs-vswitchd"]
        threads = (thread for switch in self._switches for thread in (switch / "task").iterdir())
        self._handlers = [thread for thread in threads if _name(thread).startswith("handler")]
        self._earlier_drops = self._total("Drops")

    def wait(self) -> None:
        """Wait until ovs-vswitchd has forwarded or dropped every queued packet."""

        def is_idle() -> bool:
            # A handler can queue its packet again, so the queues are also read after the threads.
            return not self._total("Rmem") and all(map(_sleeps, self._handlers)) and not self._total("Rmem")

        until(is_idle, "ovs-vswitchd has handled the packets")

    def dropped(self) -> int:
        return self._total("Drops") - self._earlier_drops

    def _total(self, column: str) -> int:
        """Add up a column for the generic netlink sockets (net/netlink/af_netlink.c)."""
        total = 0
        for switch in self._switches:
            header, *lines = (switch / "net/netlink").read_text().splitlines()
            rows = (dict(zip(header.split(), line.split(), strict=True)) for line in lines)
            total += sum(int(row[column]) for row in rows if row["Eth"] == NETLINK_GENERIC)
        return total


def _name(task: Path) -> str:
    """Return the name of a process or thread, or '' if it has ended."""
    state, name = _status(task)
    return "" if state == "Z" else name


def _sleeps(task: Path) -> bool:
    return _status(task)[0] in "SZ"


def _status(task: Path) -> tuple[str, str]:
    """Return the state and the name of a task, as in proc_pid_stat(5). A missing task counts as a zombie."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        before, _, after = (task / "stat").read_text().rpartition(") ")
        return after[0], before.partition("(")[2]
    return "Z", ""
