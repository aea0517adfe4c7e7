"""Warnings in the logs of running labs, for the report of a failed test: a lab's disks go with it."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress

from vswitchctl.errors import VswitchctlError
from vswitchctl.lab.lab import LABS
from vswitchctl.lab.machine import Machine

LOGS = ("daemon.log", "ovs/ovs-vswitchd.log")

WARNING = re.compile(r"^\S+ \S+ (?:WARNING|ERROR|CRITICAL) .*|^.*\|(?:WARN|ERR|EMER)\|.*", re.M)
"""A line of vswitchctl or of Open vSwitch."""

LINES = 8


def last_warnings() -> Iterator[tuple[str, str]]:
    """Title and text for each log that has any."""
    for directory in sorted(LABS.glob("*/hosts/*")):
        for log in LOGS:
            with suppress(OSError, VswitchctlError):  # the host is off
                text = Machine(directory).path(f"/var/lib/vswitchctl/{log}").read_text(errors="replace")
                if lines := WARNING.findall(text)[-LINES:]:
                    yield f"Last warnings in {log} of {directory.name}", "\n".join(lines)
