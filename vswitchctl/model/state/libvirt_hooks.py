"""The state of the libvirt hooks that protect the host while the daemon is not running."""

from dataclasses import dataclass
from pathlib import Path
from typing import Final

HELD_NICS: Final = Path("/var/lib/libvirt/vswitchctl")
"""This folder has a file for each topology whose NICs the hook must hold back."""

OWN_HOOK: Final = Path("/etc/libvirt/hooks/qemu.d/vswitchctl-hold")
"""The daemon owns this copy. Its name differs, so that the package never takes it for an edited file."""

SELINUX_BOOLEAN: Final = "virt_hooks_unconfined"
"""Fedora's policy lets virtnetworkd run a hook only with this boolean (policy/modules/contrib/virt.te)."""

SELINUX_REMEDY: Final = f"allow libvirt to run hooks with 'setsebool -P {SELINUX_BOOLEAN} on'"


@dataclass(frozen=True, slots=True)
class HookFailure:
    """The error of a hook's last attempt to add a filter, and the file in which the hook has left it."""

    file: str
    message: str


@dataclass(frozen=True, slots=True)
class HookState:
    """The paths of the hooks, and the reasons why they cannot work. A hook must be executable to count."""

    installed: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    is_denied_by_selinux: bool = False
    lacks_tc: bool = False
    failures: tuple[HookFailure, ...] = ()
