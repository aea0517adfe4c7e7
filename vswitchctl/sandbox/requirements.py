"""Say what a host lacks for a sandbox, and what its administrator must do."""

import os
import sys
from pathlib import Path
from typing import Final

from vswitchctl.drivers import send_buffer
from vswitchctl.errors import UserError

PACKAGED_INIT: Final = Path(sys.prefix, "bin/sandbox-init")
"""Only the package has this program, to which its AppArmor profile is attached."""

PROFILE: Final = "/usr/share/vswitchctl/apparmor/vswitchctl-sandbox"

_TUN: Final = "/dev/net/tun"
_APPARMOR: Final = "kernel.apparmor_restrict_unprivileged_userns"


def require_tun() -> None:
    try:
        os.close(os.open(_TUN, os.O_RDWR))
    except OSError as error:
        raise UserError(
            f"a sandbox needs {_TUN} for its bridges, but cannot open it: {error.strerror}",
            f"ask an administrator to run 'modprobe tun; chmod 666 {_TUN}', or to give the container that "
            "device",
        ) from error


def explain_short_buffer() -> str:
    """Return a warning if one full queue would drop the packets of a whole lab, and otherwise ''."""
    if send_buffer.read_limit() >= send_buffer.SUFFICIENT_BYTES:
        return ""
    remedy = _sysctl_remedy(f"net.core.wmem_max={send_buffer.WANTED_BYTES}")
    return f"warning: on this server, an overloaded link can drop the packets of the whole lab; {remedy}\n"


def explain_refusal(error: OSError) -> UserError:
    """Name the setting because of which the kernel has refused the namespaces or the rights in them."""
    if _read_sysctl("kernel.unprivileged_userns_clone") == "0":
        return UserError(
            "this host forbids the user namespaces that a sandbox needs",
            _sysctl_remedy("kernel.unprivileged_userns_clone=1"),
        )
    for kind in ("user", "net", "mnt", "pid", "ipc", "uts"):
        limit = f"user.max_{kind}_namespaces"
        if _read_sysctl(limit) == "0":
            return UserError(
                f"this host forbids the {kind} namespaces that a sandbox needs",
                _sysctl_remedy(f"{limit}=10000"),
            )
    if isinstance(error, PermissionError) and _read_sysctl(_APPARMOR) == "1":
        return UserError("AppArmor forbids the user namespaces that a sandbox needs", _apparmor_remedy())
    return UserError(
        f"the kernel refuses to set up the namespaces of a sandbox: {error}",
        "ask an administrator to check the limits in /proc/sys/user, and that no container, chroot or "
        "security policy keeps you from creating user namespaces and mounting /proc and /sys in them",
    )


def _apparmor_remedy() -> str:
    if PACKAGED_INIT.exists():
        return f"ask an administrator to run: cp {PROFILE} /etc/apparmor.d/ && systemctl reload apparmor"
    for_all = _sysctl_remedy(f"{_APPARMOR}=0")
    return f"use the Debian package, which has a profile. To allow them for all programs instead, {for_all}"


def _sysctl_remedy(setting: str) -> str:
    return f"ask an administrator to run 'sysctl {setting}', and to save that setting in /etc/sysctl.d"


def _read_sysctl(name: str) -> str:
    try:
        return Path("/proc/sys", *name.split(".")).read_text().strip()
    except OSError:  # Only some distributions have the setting.
        return ""
