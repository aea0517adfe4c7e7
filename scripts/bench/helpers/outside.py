"""Send a line every 200 ms from outside the site, on accepted connections and through a port forward.

The arguments are the address and the port of the forward. The program prints 'ready' when it listens on TCP
port 5000, and runs until SIGTERM.
"""

import socket
import sys
import time

from scripts.bench.helpers.streams import INTERVAL, LINE, listener
from vswitchctl.drivers.ethtool import set_tx_checksum


def forwarded(address: str, port: int) -> socket.socket:
    """Start a connection into the site, without waiting until it is established."""
    opened = socket.socket()
    opened.setblocking(False)
    opened.connect_ex((address, port))
    return opened


def sent(to: socket.socket) -> bool:
    """Send a line if possible, and return whether the connection is open or still opening."""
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
        set_tx_checksum(device.fileno(), "eth0", on=False)  # The userspace datapath adds no checksums.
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
