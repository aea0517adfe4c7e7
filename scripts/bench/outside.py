"""In the namespace outside: a line every 200 ms by what others opened, and by one to a port forward.

outside.py ADDRESS PORT     where the port forward is. Serves TCP port 5000

Prints 'ready' once it listens, and goes on until SIGTERM.
"""

from __future__ import annotations

import socket
import sys
import time

from streams import INTERVAL, LINE, listener

from vswitchctl.drivers.netlink.kernel import set_tx_checksum


def forwarded(address: str, port: int) -> socket.socket:
    """A connection into the site, perhaps on its way: see `sent`."""
    opened = socket.socket()
    opened.setblocking(False)
    opened.connect_ex((address, port))
    return opened


def sent(to: socket.socket) -> bool:
    """Whether the connection is there or on its way; where it is stuck, the line waits."""
    try:
        to.send(LINE)
    except BlockingIOError:
        pass
    except OSError:
        to.close()
        return False
    return True


def main(address: str, port: int) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as device:
        set_tx_checksum(device.fileno(), "eth0", on=False)  # the userspace datapath does not make it good
    server = listener(socket.AF_INET, socket.SOCK_STREAM, 5000)
    into = forwarded(address, port)
    connections: list[socket.socket] = []
    print("ready", flush=True)
    while True:
        try:
            connections.append(server.accept()[0])
            connections[-1].setblocking(False)
        except BlockingIOError:
            pass
        connections = [one for one in connections if sent(one)]
        if not sent(into):
            into = forwarded(address, port)
        time.sleep(INTERVAL)


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
