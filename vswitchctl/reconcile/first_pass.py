"""Let a diagnosis wait until a daemon that has just started knows its bridges and ports."""

import time
from typing import Final

from vswitchctl.errors import Unreachable
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass
from vswitchctl.runtime.time_scale import scaled

TIMEOUT: Final = scaled(25.0)


def wait_for_first_pass(loop: LoopHandle) -> Pass:
    """Return the last reconcile pass as soon as there is one. Raises Unreachable if it takes too long."""
    deadline = time.monotonic() + TIMEOUT
    snapshot = loop.snapshot()
    while snapshot.last_pass.number == 0:
        remaining = deadline - time.monotonic()
        if remaining <= 0 or snapshot.hang is not None or loop.stopping:
            raise Unreachable(
                f"the daemon of host {loop.host} has not read its bridges since it started",
                "try again when 'vswitchctl status' shows that the host is in sync",
            )
        snapshot = loop.wait(snapshot, remaining)
    return snapshot.last_pass
