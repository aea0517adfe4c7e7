"""Find, start and stop the systemd service that runs the daemon."""

import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from vswitchctl.errors import UserError
from vswitchctl.runtime.time_scale import scaled

UNIT: Final = "vswitchctl.service"

BOOTED: Final = Path("/run/systemd/system")
"""A directory that exists only if systemd is the init system. See sd_booted(3)."""

SYSTEMCTL_TIMEOUT: Final = scaled(400.0)
"""The timeout in seconds for a systemctl command. The value exceeds the unit's TimeoutStartSec=."""


class Service:
    """The systemd unit of the daemon. The unit's state is read once, when this object is created."""

    def __init__(self) -> None:
        self._state = _state()

    @property
    def installed(self) -> bool:
        """Return whether systemd manages this host and has loaded the vswitchctl unit."""
        return self._state.get("LoadState") == "loaded"

    @property
    def running(self) -> bool:
        """Return whether the service has a running process or is about to be restarted."""
        return self._state.get("ActiveState", "inactive") not in ("inactive", "failed")

    @property
    def pid(self) -> int:
        """Return the process ID of the daemon, or 0 if it does not run."""
        return int(self._state.get("MainPID", 0))

    def start(self) -> None:
        """Start the service, and wait until the daemon is ready. Raise UserError on failure."""
        self._call("start")

    def restart(self) -> None:
        """Restart or start the service, and wait until the daemon is ready. Raise UserError on failure."""
        self._call("restart")

    def stop(self) -> None:
        """Stop the service without disabling its start at boot. Raise UserError on failure."""
        self._call("stop")

    def _call(self, verb: str) -> None:
        result = _systemctl(verb, UNIT)
        if result.returncode:
            raise UserError(
                f"cannot {verb} the vswitchctl service: {_problem(result)}",
                "to read the log of the service, run: journalctl -u vswitchctl -n 20",
            )


def call_systemctl(*arguments: str) -> None:
    """Run a systemctl command that does not start or stop the daemon. Raise UserError on failure."""
    result = _systemctl(*arguments)
    if result.returncode:
        raise UserError(
            f"'systemctl {' '.join(arguments)}' failed: {_problem(result)}",
            "correct the cause, and repeat this command",
        )


def _problem(result: subprocess.CompletedProcess[str]) -> str:
    return result.stderr.strip().partition("\n")[0] or "systemctl gave no reason"


def _state() -> Mapping[str, str]:
    if not is_managed_by_systemd():
        return {}
    text = _systemctl("show", UNIT, "--property=LoadState,ActiveState,MainPID").stdout
    return dict(line.split("=", 1) for line in text.splitlines() if "=" in line)


def is_managed_by_systemd() -> bool:
    """Return whether systemd is process 1 and runs in the current network namespace.

    This check keeps a command in a container or a test from controlling the host's service.
    """
    if not BOOTED.is_dir() or shutil.which("systemctl") is None:
        return False
    try:
        init = Path("/proc/1")
        return (init / "comm").read_text() == "systemd\n" and (init / "ns/net").samefile("/proc/self/ns/net")
    except OSError:
        return False


def _systemctl(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["systemctl", *arguments],  # noqa: S607 (found in the PATH of root)
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=SYSTEMCTL_TIMEOUT,
        check=False,
    )
