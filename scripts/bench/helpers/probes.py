"""Send a numbered ping every millisecond to the address in the argument, until SIGTERM.

The program prints 'ready' after the first reply, and {"sent": [time], "answers": [[number, time]]} at the
end. Times are nanoseconds since 1970. The kernel stamps the replies, so a delay of this process is left out.
"""

import json
import select
import signal
import socket
import struct
import sys
import time

INTERVAL = 1_000_000
ECHO = 8
ANSWER = 0
"""These ICMP types are defined in RFC 792."""
OURS = 0x7673
WAITING = 2**24
"""The size of the receive buffer. It is large because a resumed VM sends hundreds of replies at once."""
SO_RCVBUFFORCE = 33
"""This option from asm-generic/socket.h ignores the machine's limit for a buffer."""
HEADER = struct.Struct(">BBHHH")
STAMP = struct.Struct("qq")
"""The struct timespec that SO_TIMESTAMPNS delivers. See socket(7)."""
SO_TIMESTAMPNS = 35


def question(number: int) -> bytes:
    low = number & 0xFFFF
    high = number >> 16
    total = (ECHO << 8) + OURS + low + high
    total = (total & 0xFFFF) + (total >> 16)
    total = (total & 0xFFFF) + (total >> 16)
    return HEADER.pack(ECHO, 0, ~total & 0xFFFF, OURS, low) + struct.pack(">H", high)


def main(address: str) -> None:
    ended: list[int] = []
    signal.signal(signal.SIGTERM, lambda *_: ended.append(1))
    sent: list[int] = []
    answers: list[tuple[int, int]] = []
    with socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP) as wire:
        wire.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        wire.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, WAITING)
        wire.setblocking(False)
        wire.connect((address, 0))
        due = time.time_ns()
        while not ended:
            now = time.time_ns()
            if now >= due:
                wire.send(question(len(sent)))
                sent.append(now)
                due = max(due + INTERVAL, now)
            if select.select([wire], [], [], max(0, due - time.time_ns()) / 1e9)[0]:
                packet, ancillary, _, _ = wire.recvmsg(128, 64)
                kind, _, _, whose, low = HEADER.unpack_from(packet, 20)
                if (kind, whose) == (ANSWER, OURS):
                    seconds, rest = STAMP.unpack(ancillary[0][2])
                    answers.append((low | packet[28] << 24 | packet[29] << 16, seconds * 10**9 + rest))
                    if len(answers) == 1:
                        print("ready", flush=True)
    print(json.dumps({"sent": sent, "answers": answers}))


if __name__ == "__main__":
    main(sys.argv[1])
