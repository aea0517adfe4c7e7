"""Enlarge the one socket through which the userspace datapath sends the frames of all its ports.

A frame counts against that socket's buffer for as long as it waits in a device's queue. The default buffer
holds about 90 frames, so one overloaded link would stop all others, and no queue would grow any longer.
Open vSwitch has no setting for the size, and creates the socket only for its first frame (af_packet_sock in
lib/netdev-linux.c), so this module changes a copy of its descriptor.
"""

import os
import socket
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from vswitchctl.drivers.capabilities import read_capabilities
from vswitchctl.drivers.socket_buffers import set_buffer
from vswitchctl.drivers.syscalls import pidfd_getfd, pidfd_open

WANTED_BYTES: Final = 64 << 20
"""Linux doubles the size (socket(7)), which then holds about 58,000 full frames."""

SUFFICIENT_BYTES: Final = 4 << 20
"""Newer kernels allow this by default. It holds three full queues of Mininet's default length."""

_CAP_SYS_PTRACE: Final = 19  # From linux/capability.h.


def may_enlarge() -> bool:
    """A sandbox has the capability that pidfd_getfd(2) needs, whereas the service's unit leaves it out."""
    return bool(read_capabilities() & (1 << _CAP_SYS_PTRACE))


def read_limit() -> int:
    """Return net.core.wmem_max, which older kernels show only in the host's first network namespace."""
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, WANTED_BYTES)
        return probe.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) // 2


def enlarge(pid: int) -> bool:
    """Return False if the switch has not sent a frame yet. Raises OSError."""
    senders = _list_sending_sockets(pid)
    if not senders:
        return False
    with ExitStack() as stack:
        process = pidfd_open(pid)
        stack.callback(os.close, process)
        for link in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(FileNotFoundError):  # The switch has just closed another file.
                if str(link.readlink()) in senders:
                    copy = stack.enter_context(socket.socket(fileno=pidfd_getfd(process, int(link.name))))
                    set_buffer(copy, socket.SO_SNDBUF, WANTED_BYTES)
                    return True
    return False


def _list_sending_sockets(pid: int) -> set[str]:
    """Return the packet sockets in the process's network that have neither a protocol nor a device."""
    senders = set()
    for line in Path(f"/proc/{pid}/net/packet").read_text().splitlines()[1:]:
        _, _, _, protocol, device, *_, inode = line.split()  # See packet_seq_show in net/packet/af_packet.c.
        if protocol == "0000" and device == "0":
            senders.add(f"socket:[{inode}]")
    return senders
