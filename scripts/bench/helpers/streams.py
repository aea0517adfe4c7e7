"""Send a line every 200 ms on the latest connection of each kind that a VM has opened.

The program listens on TCP port 5000 and UDP port 5001, over IPv4 and IPv6. It then prints 'ready', and runs
until SIGTERM.
"""

import socket
import time
from contextlib import suppress
from typing import Any

from vswitchctl.drivers.ethtool import set_tx_checksum

INTERVAL = 0.2
LINE = b"a line\n"


def listener(family: socket.AddressFamily, kind: socket.SocketKind, port: int) -> socket.socket:
    found = socket.socket(family, kind)
    found.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    if family == socket.AF_INET6:
        found.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
    found.bind(("", port))
    if kind == socket.SOCK_STREAM:
        found.listen()
    found.setblocking(False)
    return found


class Tcp:
    def __init__(self, family: socket.AddressFamily) -> None:
        self._listener = listener(family, socket.SOCK_STREAM, 5000)
        self._open: socket.socket | None = None

    def turn(self) -> None:
        """Replace the connection if a new one has arrived, and send a line unless it is blocked."""
        try:
            opened, _ = self._listener.accept()
        except BlockingIOError:
            pass
        else:
            if self._open is not None:
                self._open.close()
            opened.setblocking(False)
            self._open = opened
        if self._open is not None:
            try:
                self._open.send(LINE)
            except BlockingIOError:
                pass
            except OSError:
                self._open.close()
                self._open = None


class Udp:
    def __init__(self, family: socket.AddressFamily) -> None:
        self._socket = listener(family, socket.SOCK_DGRAM, 5001)
        self._to: Any = None

    def turn(self) -> None:
        with suppress(BlockingIOError):
            _, self._to = self._socket.recvfrom(2048)
        if self._to is not None:
            self._socket.sendto(LINE, self._to)


def main() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as device:
        set_tx_checksum(device.fileno(), "eth0", on=False)  # The userspace datapath adds no checksums.
    ends = [kind(family) for kind in (Tcp, Udp) for family in (socket.AF_INET, socket.AF_INET6)]
    print("ready", flush=True)
    while True:
        for end in ends:
            end.turn()
        time.sleep(INTERVAL)


if __name__ == "__main__":
    main()
