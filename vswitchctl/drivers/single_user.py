"""Let programs that give up root run in a user namespace that has no other user.

tcpdump, dnsmasq and many servers exit if they cannot change their user, and tcpdump has no option against it.
A seccomp filter therefore makes these calls succeed without an effect.
"""

import ctypes
import os
from typing import Final

from vswitchctl.errors import UserError

_CALLS: Final = (
    *("setuid", "setreuid", "setresuid", "setgid", "setregid", "setresgid", "setgroups"),
    *("chown", "fchown", "lchown", "fchownat"),
)

# These numbers are from seccomp.h of libseccomp.
_ALLOW: Final = 0x7FFF0000
_RETURN_ZERO: Final = 0x00050000  # SCMP_ACT_ERRNO(0)
_OTHER_ARCHITECTURES: Final = 2  # SCMP_FLTATR_ACT_BADARCH
_UNKNOWN_CALL: Final = -1


def ignore_user_changes() -> None:
    """Install the filter for this thread and its descendants."""
    try:
        library = ctypes.CDLL("libseccomp.so.2")
    except OSError as error:
        raise UserError(
            f"a lab without root needs libseccomp: {error}", "ask an administrator to install that library"
        ) from error
    library.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(library.seccomp_init(_ALLOW))
    try:
        _check(library.seccomp_attr_set(rules, _OTHER_ARCHITECTURES, _ALLOW))
        for call in _CALLS:
            for name in (call, f"{call}32"):
                number = library.seccomp_syscall_resolve_name(name.encode())
                if number != _UNKNOWN_CALL:
                    _check(library.seccomp_rule_add_array(rules, _RETURN_ZERO, number, 0, None))
        _check(library.seccomp_load(rules))
    finally:
        library.seccomp_release(rules)


def _check(result: int) -> None:
    if result < 0:
        raise UserError(
            f"cannot install the seccomp filter that a lab without root needs: {os.strerror(-result)}",
            "use a kernel with CONFIG_SECCOMP_FILTER",
        )
