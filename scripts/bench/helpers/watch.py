"""Records the changes of a bridge's flows with `ovs-ofctl monitor`, independently of the daemon."""

import re
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

END = 0xE2D
"""The cookie of a flow that is added last. When the monitor reports it, all earlier events have arrived."""


@contextmanager
def watched(bridge: str, environment: Mapping[str, str]) -> Iterator[list[str]]:
    """Yield a list that, after the block, has a line for each flow that was added, deleted or changed in it.

    `environment` must have the OVS_RUNDIR of the bridge's switch.
    """
    events: list[str] = []
    argv = ["ovs-ofctl", "monitor", bridge, "watch:!initial"]
    with subprocess.Popen(
        argv, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as monitor:
        if monitor.stdout is None:
            raise RuntimeError("ovs-ofctl has no output")
        monitor.stdout.readline()  # After this reply, the switch reports every change.
        try:
            yield events
            _ofctl(environment, "add-flow", bridge, f"cookie={END:#x},table=253,actions=drop")
            for line in monitor.stdout:
                if f"cookie={END:#x}" in line:
                    break
                events += re.findall(r"event=\w+.*", line)
        finally:
            monitor.terminate()
    _ofctl(environment, "del-flows", bridge, f"cookie={END:#x}/-1")


def _ofctl(environment: Mapping[str, str], *arguments: str) -> None:
    subprocess.run(["ovs-ofctl", *arguments], env=environment, capture_output=True, check=True)
