"""Turns the commands of hosts that a topology cannot express into a shell script."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from vswitchctl.topology.formats.mininet_import.recording import Command

_HEADER: Final = (
    "#!/bin/sh",
    "# These commands ran on the hosts of a Mininet script. Run them as root after 'vswitchctl apply'.",
    "# Each has a shell of its own, and the script's pauses are left out.",
    "# If 'vswitchctl up' has started a private Open vSwitch, set OVS_RUNDIR as for its other tools.",
)


def write_script(commands: Sequence[Command], names: Mapping[str, str], controlled: Iterable[str]) -> str:
    """Return a script that runs the commands in the namespaces `names`.

    It waits for the controllers of the bridges `controlled` where the Mininet script started its switches.
    """
    early = [command for command in commands if not command.is_after_start]
    late = [command for command in commands if command.is_after_start]
    lines = [*_HEADER]
    lines += (_line(command, names) for command in early)
    if late:
        lines += (f"ovs-vsctl wait-until controller {bridge} is_connected=true" for bridge in controlled)
    lines += (_line(command, names) for command in late)
    return "\n".join(lines) + "\n"


def _line(command: Command, names: Mapping[str, str]) -> str:
    line = shlex.join(["ip", "netns", "exec", names[command.node], "bash", "-c", command.text.strip()])
    return f"{line} &" if command.is_in_background else line
