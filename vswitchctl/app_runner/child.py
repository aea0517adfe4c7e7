"""Run `vswitchctl app run` for the Python client, and read the lines that `readiness.py` reports."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterable

from vswitchctl.drivers.child_process import Children
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.runtime.time_scale import scaled

READY_VARIABLE = "APP_RUN_READY_FD"
STARTED = "started"


class ChildApp:
    def __init__(self, arguments: list[str], children: Children) -> None:
        """Start the apps, and wait until they listen."""
        ours, theirs = socket.socketpair()
        with ours, theirs:
            ours.settimeout(scaled(60.0))
            self._lines = children.enter_context(ours.makefile())
            environment = {**os.environ, READY_VARIABLE: str(theirs.fileno())}
            command = ["vswitchctl.cli.main", "app", "run", *arguments]
            children.start(command, env=environment, pass_fds=[theirs.fileno()])
        self._wait_for({STARTED})

    def wait_for_bridges(self, dpids: Iterable[str]) -> None:
        with self._lines:
            self._wait_for(set(dpids))

    def _wait_for(self, missing: set[str]) -> None:
        remedy = "read its messages on standard error"
        while missing:
            try:
                line = self._lines.readline()
            except TimeoutError:
                raise Unreachable("the app has not connected to all its bridges in time", remedy) from None
            if not line:
                raise UserError("the app has ended before it was ready", remedy)
            missing.discard(line.strip())
