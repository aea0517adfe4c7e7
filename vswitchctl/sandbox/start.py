"""Start the switch and the daemon of a sandbox in the background, so that its shell appears at once.

The commands that need them wait with `wait_for_start`: vswitchctl, the Python client, and the programs of
Open vSwitch, through which Mininet waits too.
"""

import fcntl
import os
import shlex
import subprocess
import sys

from vswitchctl.runtime.sandbox import START_ERRORS, START_LOCK, STARTED, STARTER_VARIABLE


def start_in_background() -> None:
    """Begin the start unless another session has, and hand the lock to the process that performs it."""
    with START_LOCK.open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return
        if STARTED.exists():
            return
        up = shlex.join([sys.executable, "-P", "-m", "vswitchctl.cli.main", "up"])
        # The fork makes init the parent. A child of this process, which is outside the PID namespace, would
        # keep the sandbox from ending until it is reaped.
        command = ["setsid", "--fork", "sh", "-c", f"{up} && touch {STARTED}"]
        with START_ERRORS.open("w") as errors:
            subprocess.run(
                command,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=errors,
                env={**os.environ, STARTER_VARIABLE: "1"},
                pass_fds=[lock.fileno()],
                check=True,
            )
