"""Name the systemd services of libvirt on this host: libvirtd, or the modular daemons."""

from pathlib import Path
from typing import Final

ROOT: Final = Path("/")

_SIGNS_OF_MODULAR_DAEMONS: Final = ("run/libvirt/virtqemud-sock", "etc/systemd/system/*.wants/virtqemud.*")
"""These files exist if virtqemud is running or enabled. Fedora can have both kinds of daemons installed."""


def restart_command() -> str:
    """Return the command that starts or restarts libvirt, which then also looks for new hooks."""
    signs = (path for pattern in _SIGNS_OF_MODULAR_DAEMONS for path in ROOT.glob(pattern))
    is_modular = any(signs)
    return f"systemctl restart {'virtnetworkd virtqemud' if is_modular else 'libvirtd'}"
