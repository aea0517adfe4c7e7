"""Detect missing kernel modules for NAT helpers, such as the FTP helper.

The kernel datapath drops a packet if it cannot load the helper that the packet needs (see ovs_ct_add_helper
in Linux's net/openvswitch/conntrack.c).
"""

from __future__ import annotations

import subprocess
from functools import cache
from pathlib import Path

from vswitchctl.model.document.nat import HELPERS
from vswitchctl.runtime.time_scale import scaled

MODPROBE_TIMEOUT = scaled(10)


@cache
def missing_helper_modules(root: Path = Path("/")) -> frozenset[str]:
    """Return the kernel modules of NAT helpers that are neither loaded nor loadable.

    `root` is the directory that contains /proc and /sys.
    """
    missing = set()
    for helper in HELPERS:
        for module in helper.modules:
            is_loaded = (root / "sys/module" / module).is_dir()
            if not is_loaded and not _is_loadable(module, root):
                missing.add(module)
    return frozenset(missing)


def _is_loadable(module: str, root: Path) -> bool:
    """Check with a dry run of modprobe(8) whether the kernel could load the module."""
    sysctls = root / "proc/sys/kernel"
    try:
        is_locked = (sysctls / "modules_disabled").read_text().strip() == "1"
        command = [(sysctls / "modprobe").read_text().strip(), "--use-blacklist", "--show-depends", module]
        plan = subprocess.run(command, capture_output=True, text=True, timeout=MODPROBE_TIMEOUT, check=True)
    except (OSError, subprocess.SubprocessError):
        return False  # Treat the kernel module as missing if modprobe fails.
    # A blacklisted kernel module cannot be loaded, and modprobe prints nothing for it.
    # An 'install' line means that modprobe would run a custom command and not load the module.
    steps = plan.stdout.splitlines()
    usable_steps = ("builtin",) if is_locked else ("builtin", "insmod")
    return bool(steps) and steps[-1].startswith(usable_steps)
