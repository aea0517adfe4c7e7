"""Check whether the kernel has a module, without loading it."""

import subprocess
from functools import cache
from pathlib import Path

from vswitchctl.runtime.time_scale import scaled

MODPROBE_TIMEOUT = scaled(10)


@cache
def has_module(module: str, root: Path = Path("/")) -> bool:
    """Return whether a module is loaded or loadable. `root` is the directory that contains /proc and /sys."""
    return (root / "sys/module" / module).is_dir() or _is_loadable(module, root)


def _is_loadable(module: str, root: Path) -> bool:
    """Check with a dry run of modprobe(8) whether the kernel could load the module."""
    sysctls = root / "proc/sys/kernel"
    try:
        is_locked = (sysctls / "modules_disabled").read_text().strip() == "1"
        command = [(sysctls / "modprobe").read_text().strip(), "--use-blacklist", "--show-depends", module]
        plan = subprocess.run(command, capture_output=True, text=True, timeout=MODPROBE_TIMEOUT, check=True)
    except OSError, subprocess.SubprocessError:
        return False  # Treat the kernel module as missing if modprobe fails.
    # A blacklisted kernel module cannot be loaded, and modprobe prints nothing for it.
    # An 'install' line means that modprobe would run a custom command and not load the module.
    steps = plan.stdout.splitlines()
    usable_steps = ("builtin",) if is_locked else ("builtin", "insmod")
    return bool(steps) and steps[-1].startswith(usable_steps)
