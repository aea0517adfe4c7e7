"""Check that vswitchctl's libvirt hook scripts are installed and can run, and keep the daemon's own copy.

The hooks keep VM traffic away from the host's IP stack while the daemon is not running.
"""

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from vswitchctl import durable
from vswitchctl.distribution import locate_program
from vswitchctl.drivers.libvirt.reload import reload_libvirt
from vswitchctl.drivers.own_hook import delete_own_hook
from vswitchctl.errors import ApplyError
from vswitchctl.model.state.libvirt_hooks import (
    HELD_NICS,
    OWN_HOOK,
    SELINUX_BOOLEAN,
    SELINUX_REMEDY,
    HookFailure,
    HookState,
)

HOOKS: Final = ("/etc/libvirt/hooks/network.d/vswitchctl", "/etc/libvirt/hooks/qemu.d/vswitchctl")

HOOK_SOURCE: Final = Path(__file__).parents[2] / "etc/libvirt-hook"

FAILURE_FILES: Final = tuple(
    Path(f"/run/libvirt/vswitchctl-{kind}-hook.failed") for kind in ("network", "qemu")
)
"""A hook writes its error into its file, and empties the file when it succeeds again."""

SELINUX_FS: Final = Path("/sys/fs/selinux")

_ALLOW_WRITE: Final = f"make {OWN_HOOK.parent} a writable directory"

_QEMU_STATE: Final = Path("/var/lib/libvirt/qemu")


def read_hook_state() -> HookState:
    installed = tuple(path for path in HOOKS if os.access(path, os.X_OK))
    return HookState(
        installed=(*installed, str(OWN_HOOK)) if os.access(OWN_HOOK, os.X_OK) else installed,
        missing=tuple(path for path in HOOKS if path not in installed),
        is_denied_by_selinux=_is_denied_by_selinux(),
        lacks_tc=locate_program("tc") is None,
        failures=tuple(_read_failures()),
    )


def serves_system_vms(uris: Iterable[str]) -> bool:
    """Check for a connection to the system's libvirt. The VMs of a user's session run other hooks."""
    return any("/system" in uri for uri in uris)


def has_qemu_driver() -> bool:
    """Check whether libvirt can start VMs on this host, even if it does not run now."""
    return _QEMU_STATE.is_dir()


def can_hold_nics() -> bool:
    return _has_system_hook() or os.access(OWN_HOOK, os.X_OK)


def _has_system_hook() -> bool:
    return os.access(HOOKS[1], os.X_OK)


def find_hook_obstacle() -> ApplyError | None:
    """Return why no hook can hold a NIC, even after `install_own_hook`."""
    if locate_program("bridge") is None:
        return ApplyError("the program bridge is missing", "install iproute2")
    if can_hold_nics():
        return None
    if _enforces_selinux():
        # libvirt starts no VM if it may not run a hook, so that risk is the administrator's decision.
        return ApplyError(
            "SELinux may forbid libvirt to run one", f"{SELINUX_REMEDY}, and run: vswitchctl service install"
        )
    directory = next(parent for parent in OWN_HOOK.parents if parent.exists())
    if not directory.is_dir() or not os.access(directory, os.W_OK):
        return ApplyError(f"cannot create a file in {directory}", _ALLOW_WRITE)
    return None


def install_own_hook() -> bool:
    """Install or update the copy if it is needed, and return whether it was written. Raises ApplyError."""
    if obstacle := find_hook_obstacle():
        raise obstacle
    try:
        if _has_system_hook():
            delete_own_hook()
            return False
        script = HOOK_SOURCE.read_bytes()
        if can_hold_nics() and OWN_HOOK.read_bytes() == script:
            return False
        durable.make_directory(OWN_HOOK.parent, 0o755)
        durable.write(OWN_HOOK, script, 0o755)
        reload_libvirt()
    except OSError as error:
        raise ApplyError(f"cannot install {OWN_HOOK}: {error.strerror}", _ALLOW_WRITE) from error
    return True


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


def _enforces_selinux() -> bool:
    try:
        return (SELINUX_FS / "enforce").read_text().startswith("1")
    except FileNotFoundError, PermissionError:
        return False


def _is_denied_by_selinux() -> bool:
    """Return whether SELinux enforces a policy that has the boolean for hooks, and the boolean is off."""
    try:
        # The file has the current and the pending value (sel_read_bool in security/selinux/selinuxfs.c).
        return _enforces_selinux() and (SELINUX_FS / "booleans" / SELINUX_BOOLEAN).read_text().startswith("0")
    except FileNotFoundError, PermissionError:  # A confined user may not read the booleans.
        return False
