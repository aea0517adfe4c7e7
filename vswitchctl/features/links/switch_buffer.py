"""Give the userspace datapath a send buffer that the queue of one link cannot fill."""

import time
from typing import Final

from vswitchctl.drivers import send_buffer
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import ApplyError
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.reconcile.workers import PassWorker, query
from vswitchctl.runtime import sandbox

_SHORTEST_PAUSE: Final = 0.02
_LONGEST_PAUSE: Final = 1.0


class SwitchBuffer(PassWorker):
    """Looks for the switch's socket until it exists, and most often just after the first bridge appears."""

    def __init__(self, loop: LoopHandle, appctl: Unixctl) -> None:
        def find_userspace_switch(_: LoopHandle, snapshot: Snapshot) -> int | None:
            return appctl.process_id() if _has_userspace_bridge(snapshot) else None

        self._switch = query(find_userspace_switch)
        self.reads = (self._switch,)
        super().__init__("send buffer of the switch", self._enlarge, loop)
        self._pid: int | None = None
        self._since = 0.0

    def _enlarge(self) -> float | None:
        pid = self._read_inputs().fact(self._switch)
        if pid != self._pid:
            self._pid = pid
            self._since = time.monotonic()
        try:
            if pid is None or send_buffer.enlarge(pid):
                return None
        except FileNotFoundError, ProcessLookupError:  # The switch is restarting.
            return _LONGEST_PAUSE
        except OSError as error:
            raise ApplyError(f"cannot enlarge the send buffer of ovs-vswitchd: {error}") from error
        waited = time.monotonic() - self._since
        return min(max(_SHORTEST_PAUSE, waited / 20), _LONGEST_PAUSE)


def _has_userspace_bridge(snapshot: Snapshot) -> bool:
    last_pass = snapshot.last_pass
    if sandbox.is_inside():  # Mininet's bridges count too.
        return last_pass.ovs is not None and bool(last_pass.ovs.names)
    return any(bridge.datapath_type == "netdev" for bridge in last_pass.desired.ovs.bridges.values())
