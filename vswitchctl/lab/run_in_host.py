"""Run a command on a lab host, and exit with the command's exit code.

Usage: `python -m vswitchctl.lab.run_in_host DIRECTORY COMMAND...`.
"""

import os
import shutil
import signal
import sys
from collections.abc import Mapping
from pathlib import Path
from types import FrameType
from typing import Final

from vswitchctl.errors import VswitchctlError
from vswitchctl.lab.machine import Machine

NOT_FOUND: Final = 127
"""The exit code for a command that does not exist, as in sh(1)."""

_IGNORED_SIGNALS: Final = (signal.SIGINT, signal.SIGQUIT)
"""These signals are ignored while the command runs, as in system(3).

The terminal also sends the signals to the command, which decides how to handle them.
"""

_FORWARDED_SIGNALS: Final = (signal.SIGTERM, signal.SIGHUP)


def run_inside(machine: Machine, arguments: list[str], environment: Mapping[str, str]) -> int:
    """Run a command on a lab host and return its exit code.

    The command inherits the standard streams, and also the working directory if that directory exists on the
    lab host. If a signal kills the command, the exit code is 128 plus the signal number.

    The calling process must have only one thread. Raises UserError.
    """
    working_directory = Path.cwd()
    machine.enter()
    try:
        os.chdir(working_directory)
    except OSError:
        os.chdir("/")
    for number in _IGNORED_SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    program = shutil.which(arguments[0], path=environment.get("PATH"))
    if program is None:
        print(f"{machine.name}: {arguments[0]}: command not found", file=sys.stderr)
        return NOT_FOUND
    pid = os.posix_spawn(program, arguments, environment, setsigdef=_IGNORED_SIGNALS)

    def hand_on(number: int, _: FrameType | None) -> None:
        os.kill(pid, number)

    for number in _FORWARDED_SIGNALS:
        signal.signal(number, hand_on)
    _, wait_status = os.waitpid(pid, 0)
    code = os.waitstatus_to_exitcode(wait_status)  # A negative code is the negated number of a signal.
    return code if code >= 0 else 128 - code


def main() -> None:
    try:
        sys.exit(run_inside(Machine(Path(sys.argv[1])), sys.argv[2:], os.environ))
    except VswitchctlError as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
