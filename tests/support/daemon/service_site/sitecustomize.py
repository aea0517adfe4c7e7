"""Put the daemon under the limits of its systemd unit, and leave every other Python process alone.

Python imports this module at its start if the directory is on PYTHONPATH. `../service_limits.py`
arranges that, and passes the limits in an environment variable. The daemon's children inherit the limits, as
they do under systemd.
"""

import os
import sys

PR_SET_SECCOMP, PR_CAPBSET_DROP, PR_SET_NO_NEW_PRIVS = 22, 24, 38  # linux/prctl.h
SECCOMP_MODE_FILTER = 2  # linux/seccomp.h
CAPABILITY_VERSION_3 = 0x20080522  # linux/capability.h
BPF_INSTRUCTION_SIZE = 8  # struct sock_filter in linux/filter.h


def is_daemon(arguments: list[str]) -> bool:
    """Check whether a Python command line is that of `vswitchctl run`, as a module or as a script."""
    for index, argument in enumerate(arguments[:3]):
        if argument.rpartition("/")[2] in ("vswitchctl", "vswitchctl.cli.main"):
            return arguments[index + 1 : index + 2] == ["run"]
    return False


def confine(encoded_limits: str) -> None:
    """Apply the limits to this process, which has no other thread yet."""
    import ctypes
    import json
    import resource
    import struct

    limits = json.loads(encoded_limits)
    libc = ctypes.CDLL(None, use_errno=True)

    def check(result: int, step: str) -> None:
        if result != 0:
            raise OSError(f"{step}: {os.strerror(ctypes.get_errno())}")

    def prctl(option: int, first: int, second: int = 0) -> int:
        return libc.prctl(option, *(ctypes.c_ulong(value) for value in (first, second, 0, 0)))

    os.umask(limits["umask"])
    # A container may forbid raising the hard limit.
    open_files = min(limits["open_files"], resource.getrlimit(resource.RLIMIT_NOFILE)[1])
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))

    for number in limits["dropped_capabilities"]:
        check(prctl(PR_CAPBSET_DROP, number), "dropping a capability")
    # The bounding set takes effect only at the next execve(2), so the present sets are reduced, too.
    header = ctypes.create_string_buffer(struct.pack("Ii", CAPABILITY_VERSION_3, 0))
    sets = (ctypes.c_uint32 * 3 * 2)()
    check(libc.capget(header, sets), "capget")
    for number in limits["dropped_capabilities"]:
        for kind in range(3):
            sets[number // 32][kind] &= ~(1 << number % 32)
    check(libc.capset(header, sets), "capset")

    if limits["no_new_privileges"]:
        check(prctl(PR_SET_NO_NEW_PRIVS, 1), "setting no_new_privs")
    for text in limits["filters"]:
        code = bytes.fromhex(text)
        instructions = ctypes.create_string_buffer(code)
        fields = struct.pack("HP", len(code) // BPF_INSTRUCTION_SIZE, ctypes.addressof(instructions))
        program = ctypes.create_string_buffer(fields)  # struct sock_fprog
        check(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, ctypes.addressof(program)), "loading a filter")


if is_daemon(sys.orig_argv):
    try:
        confine(os.environ["TEST_SERVICE_LIMITS"])
    except Exception as error:  # noqa: BLE001 (Python would print the error and run the daemon unconfined)
        print(f"cannot apply the limits of the unit: {error!r}", file=sys.stderr, flush=True)
        os._exit(1)
