"""Check that vswitchctl's libvirt hook scripts are installed.

The hooks keep VM traffic away from the host's IP stack while the daemon is not running.
"""

from __future__ import annotations

import os
from typing import Final

HOOKS: Final = ("/etc/libvirt/hooks/network.d/vswitchctl", "/etc/libvirt/hooks/qemu.d/vswitchctl")


def missing_hooks() -> list[str]:
    """Return the paths of the hooks that do not exist or are not executable."""
    return [path for path in HOOKS if not os.access(path, os.X_OK)]
