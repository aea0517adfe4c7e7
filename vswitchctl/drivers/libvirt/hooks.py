"""Check that vswitchctl's libvirt hook scripts are installed, and that they can run.

The hooks keep VM traffic away from the host's IP stack while the daemon is not running.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from vswitchctl import durable
from vswitchctl.distribution import locate_program
from vswitchctl.model.state.libvirt_hooks import HELD_NICS, SELINUX_BOOLEAN, HookFailure, HookState

HOOKS: Final = ("/etc/libvirt/hooks/network.d/vswitchctl", "/etc/libvirt/hooks/qemu.d/vswitchctl")

HOOK_SOURCE: Final = Path(__file__).parents[2] / "etc/libvirt-hook"

FAILURE_FILES: Final = tuple(
    Path(f"/run/libvirt/vswitchctl-{kind}-hook.failed") for kind in ("network", "qemu")
)
"""A hook writes its error into its file, and empties the file when it succeeds again."""

SELINUX_FS: Final = Path("/sys/fs/selinux")


def read_hook_state() -> HookState:
    installed = tuple(path for path in HOOKS if os.access(path, os.X_OK))
    return HookState(
        installed=installed,
        missing=tuple(path for path in HOOKS if path not in installed),
        is_denied_by_selinux=_is_denied_by_selinux(),
        lacks_tc=locate_program("tc") is None,
        failures=tuple(_read_failures()),
    )


def read_held_nics() -> dict[str, str]:
    """Return the text of each topology's file. Raises OSError."""
    return {file.stem: file.read_text() for file in HELD_NICS.glob("*.held")}


def write_held_nics(topology: str, text: str | None) -> None:
    """Replace a topology's file so that it survives a power cut, or delete it. Raises OSError."""
    file = HELD_NICS / f"{topology}.held"
    if text is not None:
        durable.make_directory(HELD_NICS, 0o755)
        durable.write(file, text.encode(), 0o644)
        return
    durable.delete(file)
    with suppress(OSError):  # Another topology still has a file.
        HELD_NICS.rmdir()


def _read_failures() -> Iterator[HookFailure]:
    for file in FAILURE_FILES:
        with suppress(FileNotFoundError, PermissionError):
            words = file.read_text(errors="replace").split()
            if words:
                yield HookFailure(str(file), " ".join(words))


def _is_denied_by_selinux() -> bool:
    """Return whether SELinux enforces a policy that has the boolean for hooks, and the boolean is off."""
    try:
        is_enforcing = (SELINUX_FS / "enforce").read_text().startswith("1")
        # The file has the current and the pending value (sel_read_bool in security/selinux/selinuxfs.c).
        return is_enforcing and (SELINUX_FS / "booleans" / SELINUX_BOOLEAN).read_text().startswith("0")
    except FileNotFoundError, PermissionError:  # A confined user may not read the booleans.
        return False
