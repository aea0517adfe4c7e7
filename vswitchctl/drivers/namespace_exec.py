"""Run a program in a named network namespace. The module's arguments are NAMESPACE COMMAND..."""

from __future__ import annotations

import os
import signal
import sys
from pathlib import Path
from typing import NoReturn

from vswitchctl.drivers.netns import enter
from vswitchctl.drivers.syscalls import CLONE_NEWNS, MS_BIND, MS_REC, MS_SLAVE, mount, unshare
from vswitchctl.errors import UserError


def become(namespace: str, command: list[str]) -> NoReturn:
    """Replace this process with a program, which sees /sys and /etc as ip-netns(8) describes."""
    enter(namespace)
    unshare(CLONE_NEWNS)
    mount("", "/", flags=MS_SLAVE | MS_REC)
    mount(namespace, "/sys", "sysfs")
    for file in Path("/etc/netns", namespace).glob("*"):
        mount(str(file), f"/etc/{file.name}", flags=MS_BIND)
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, which the program would inherit.
        signal.signal(number, signal.SIG_DFL)
    # env(1) reports a program that cannot be run, with the exit codes of a shell.
    os.execv("/usr/bin/env", ["env", "--", *command])  # noqa: S606


if __name__ == "__main__":
    try:
        become(sys.argv[1], sys.argv[2:])
    except (UserError, OSError) as error:
        sys.exit(f"error: {error}")
