"""Send broadcasts from a network namespace, and print what it hears: `broadcasts.py COUNT EXPECTED SECONDS`.

It prints 'ready' once it listens, and sends when a line comes. Each line after that is a sender and the
number of its frame: a frame that arrived twice is there twice. It ends a second after as many as are expected
have come, or after SECONDS.
"""

import os
import socket
import sys
import time

ETHER_TYPE = 0x88B5
"""For local experiments: IEEE 802."""

AFTERWARDS = 1.0
"""Seconds for what should not come: frames that arrive again."""


def main() -> None:
    count, expected, seconds = int(sys.argv[1]), int(sys.argv[2]), float(sys.argv[3])
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETHER_TYPE)) as wire:
        wire.bind(("eth0", ETHER_TYPE))
        wire.settimeout(0.2)
        print("ready", flush=True)
        sys.stdin.readline()
        own = wire.getsockname()[4]
        head = b"\xff" * 6 + own + ETHER_TYPE.to_bytes(2, "big")
        for number in range(count):
            wire.send(head + f"{os.getpid()}-{number} ".encode().ljust(46, b"\0"))
        heard, end = 0, time.monotonic() + (seconds if expected else AFTERWARDS)
        while time.monotonic() < end:
            try:
                frame, (_, _, kind, *_) = wire.recvfrom(100)
            except TimeoutError:
                continue
            if kind != socket.PACKET_OUTGOING:
                print(frame[6:12].hex(":"), frame[14:].split()[0].decode())
                heard += 1
                if heard == expected:
                    end = time.monotonic() + AFTERWARDS


if __name__ == "__main__":
    main()
