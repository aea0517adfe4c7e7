"""Ports by which the host itself uses uplinks, read without netlink: commands have to start fast."""

from __future__ import annotations

from pathlib import Path

from vswitchctl.model.state.host_device import host_port
from vswitchctl.model.state.resources import parse_alias


def moved_devices() -> list[str]:
    """Devices that this host uses a port of ours for, by sysfs: for commands that run without the daemon."""
    devices = Path("/sys/class/net")
    marks = {path.parent.name: path.read_text() for path in devices.glob("*/ifalias")}
    return [name for name in sorted(marks) if parse_alias(marks.get(host_port(name), "").strip()) is not None]
