"""Run ovs-vsctl so that its new bridges and ports work in a sandbox. The arguments are its command line.

A bridge gets the userspace datapath, which needs no kernel module. That datapath forwards a frame as it is,
so the senders must complete their checksums (docs/design/datapaths.md).
"""

import os
import socket
import sys
from collections.abc import Iterator
from contextlib import suppress
from itertools import groupby
from pathlib import Path

from vswitchctl.drivers.ethtool import set_tx_checksum


def with_userspace_datapath(arguments: list[str]) -> list[str]:
    """Add a command after each 'add-br NAME'. A fake bridge, which has further arguments, has no datapath."""
    result = []
    for _, group in groupby(arguments, key=lambda word: word == "--"):
        command = list(group)
        result += command
        match [word for word in command if not word.startswith("-")]:
            case [*_, "add-br", bridge]:
                result += ["--", "set", "Bridge", bridge, "datapath_type=netdev"]
    return result


def complete_checksums() -> None:
    """Turn off the offload in all of the sandbox's namespaces, because a port's other end can be in any."""
    own = Path("/proc/1/ns/net").stat().st_ino
    for namespace in _open_namespaces():
        with suppress(OSError):  # A file in /run/netns can outlast its namespace.
            os.setns(namespace, os.CLONE_NEWNET)
            _turn_off_offloads(spare_managed=os.fstat(namespace).st_ino == own)


def _turn_off_offloads(*, spare_managed: bool) -> None:
    with socket.socket() as control:
        for _, device in socket.if_nameindex():
            with suppress(OSError):  # The device is gone, or has no offload.
                if device != "lo" and not (spare_managed and _has_owner(device)):
                    set_tx_checksum(control.fileno(), device, on=False)


def _open_namespaces() -> Iterator[int]:
    seen = set()
    for path in [*Path("/proc").glob("[0-9]*/ns/net"), *Path("/run/netns").glob("*")]:
        with suppress(OSError), path.open("rb") as namespace:  # A process can end at any time.
            identity = os.fstat(namespace.fileno()).st_ino
            if identity not in seen:
                seen.add(identity)
                yield namespace.fileno()


def _has_owner(device: str) -> bool:
    """Return whether a device has an alias, with which the daemon marks those that it manages itself."""
    return bool(Path("/sys/class/net", device, "ifalias").read_text())


if __name__ == "__main__":
    program = sys.argv[1]
    child = os.posix_spawn(program, [program, *with_userspace_datapath(sys.argv[2:])], os.environ)
    _, status = os.waitpid(child, 0)
    complete_checksums()
    sys.exit(os.waitstatus_to_exitcode(status))
