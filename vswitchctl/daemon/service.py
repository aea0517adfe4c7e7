"""The daemon as a service of systemd: find, start and stop it."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from vswitchctl.errors import UserError
from vswitchctl.time_scale import scaled

UNIT: Final = "vswitchctl.service"

BOOTED: Final = Path("/run/systemd/system")
"""A directory that exists where systemd is the init system: sd_booted(3)."""

COMMAND_SECONDS: Final = scaled(400.0)
"""Timeout of systemctl: above TimeoutStartSec= of the unit."""


class Service:
    """The unit, as systemd knows it."""

    def __init__(self) -> None:
        self._state = _state()

    @property
    def installed(self) -> bool:
        """Whether systemd runs this host, and has the unit."""
        return self._state.get("LoadState") == "loaded"

    @property
    def running(self) -> bool:
        """Whether it has a process, or is about to have one again."""
        return self._state.get("ActiveState", "inactive") not in ("inactive", "failed")

    def start(self) -> None:
        """Start it; returns once the daemon answers. Raises UserError."""
        self._call("start")

    def restart(self) -> None:
        """Restart it, or start it; returns once the daemon answers. Raises UserError."""
        self._call("restart")

    def stop(self) -> None:
        """Stop it until it is started, or the host boots. Raises UserError."""
        self._call("stop")

    def _call(self, verb: str) -> None:
        done = _systemctl(verb, UNIT)
        if done.returncode:
            problem = done.stderr.strip().splitlines() or ["systemctl gave no reason"]
            raise UserError(
                f"cannot {verb} the vswitchctl service: {problem[0]}",
                "to read the log of the service, run: journalctl -u vswitchctl -n 20",
            )


def _state() -> Mapping[str, str]:
    if not _boots_this_host():
        return {}
    text = _systemctl("show", UNIT, "--property=LoadState,ActiveState").stdout
    return dict(line.split("=", 1) for line in text.splitlines() if "=" in line)


def _boots_this_host() -> bool:
    """Whether systemd is process 1, and runs its services in this network namespace.

    A command in another one, as of a container or a test, means the daemon there.
    """
    if not BOOTED.is_dir() or shutil.which("systemctl") is None:
        return False
    try:
        first = Path("/proc/1")
        return (first / "comm").read_text() == "systemd\n" and (first / "ns/net").samefile(
            "/proc/self/ns/net"
        )
    except OSError:
        return False


def _systemctl(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["systemctl", *arguments],  # noqa: S607 (found in the PATH of root)
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=COMMAND_SECONDS,
        check=False,
    )
