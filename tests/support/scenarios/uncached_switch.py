"""A userspace switch that caches no flows, so that a test can tell when a packet's journey is over."""

import json
import re
import socket
from contextlib import ExitStack

from tests.support.daemon.stack import Stack
from tests.support.waiting import until


class UncachedSwitch:
    def __init__(self, stack: Stack, cleanup: ExitStack) -> None:
        (self._control,) = stack.rundir.glob("ovs-vswitchd*.ctl")
        # A packet that hits the flow cache is counted late, so the cache stays empty.
        stack.vsctl("set", "Open_vSwitch", ".", "other_config:flow-limit=0")
        cleanup.callback(stack.vsctl, "remove", "Open_vSwitch", ".", "other_config", "flow-limit")
        until(lambda: "(limit 0)" in self.appctl("upcall/show"), "the switch caches no flows")
        self.appctl("revalidator/purge")

    def appctl(self, command: str, *arguments: str) -> str:
        """Use a new connection, because the switch reads its ports before it accepts one."""
        with socket.socket(socket.AF_UNIX) as control:
            control.connect(str(self._control))
            control.sendall(json.dumps({"id": 0, "method": command, "params": arguments}).encode())
            reply = b""
            while not reply.endswith(b"}"):
                data = control.recv(1 << 16)
                assert data, "the switch has ended"
                reply += data
        return json.loads(reply)["result"]

    def settle(self) -> None:
        """Wait until the switch receives no further copy."""
        seen: list[str] = []
        while len(seen) < 4 or seen[-1] != seen[-4]:
            (received,) = re.findall(r"packets received: (\d+)", self.appctl("dpif-netdev/pmd-stats-show"))
            seen.append(received)
