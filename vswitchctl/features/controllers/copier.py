"""Copy bytes between pairs of sockets, in a process that outlives the daemon.

`relay.py` runs this file as a script, and sends it the pairs on its standard input. The process ends by
itself once that socket and all pairs are closed, so nothing has to supervise or stop it.
"""

import os
import socket
from contextlib import suppress
from threading import Thread
from typing import Final

CHUNK_BYTES: Final = 65536


def _copy(source: socket.socket, destination: socket.socket) -> None:
    with suppress(OSError):  # Both peers notice the end of the connection, and report it themselves.
        while data := source.recv(CHUNK_BYTES):
            destination.sendall(data)
    with suppress(OSError):
        destination.shutdown(socket.SHUT_RDWR)  # This also ends the copy in the other direction.


def _join(descriptors: list[int]) -> None:
    with socket.socket(fileno=descriptors[0]) as first, socket.socket(fileno=descriptors[1]) as second:
        backwards = Thread(target=_copy, args=(second, first))
        backwards.start()
        _copy(first, second)
        backwards.join()


def main() -> None:
    if os.fork():  # The daemon then need not wait for the process.
        return
    with socket.socket(fileno=0) as daemon:
        while descriptors := socket.recv_fds(daemon, 1, maxfds=2)[1]:
            Thread(target=_join, args=(descriptors,)).start()


if __name__ == "__main__":
    main()
