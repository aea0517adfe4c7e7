"""The guests' peer, a program in its namespace: it talks to them all the while, and notes what it hears.

peer.py GUEST...    addresses that nobody may open a connection to

Whoever opens a connection to PORT, by TCP or UDP, hears a numbered line every 10 ms as long as it goes on.
UDP has no end, so a new connection replaces the last one from that address. Lines for closed sockets would
fill the TAP's queue while a guest is paused.
To each line on the standard input it answers with one of JSON:

sent: lines that every connection has been sent at least
opened: connections that a GUEST let in
heard: of the kernel's packet generator in a guest, by source MAC and IP address: [packets, how many of them
       came more than once]
at: the time in seconds

'flood ADDRESS' has it send 2 Mbit/s there from ANSWERED, 'flood' no more, and 'forget' forget what it heard.
"""

import json
import select
import socket
import sys
import threading
import time
from collections import defaultdict
from contextlib import suppress

PORT, DENIED, ANSWERED = 5000, 80, 7000

INTERVAL, KNOCK_INTERVAL, KNOCK_SECONDS = 0.01, 0.2, 2.0

GENERATED = bytes.fromhex("be9be955")
"""pgh_magic, net/core/pktgen.c."""

PAYLOAD = 14 + 20 + 8
"""Where it begins in a frame of UDP over IPv4."""


class Streams(threading.Thread):
    """Of numbered lines."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.sent = 0
        self._tcp = socket.create_server(("::", PORT), family=socket.AF_INET6, dualstack_ipv6=True)
        self._udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
        self._udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        self._udp.bind(("::", PORT))

    def run(self) -> None:
        connections, askers = list[socket.socket](), dict[str, tuple[str, int]]()
        while True:
            for ready in select.select([self._tcp, self._udp], [], [], 0)[0]:
                if ready is self._tcp:
                    connections.append(self._tcp.accept()[0])
                else:
                    asker = self._udp.recvfrom(2048)[1]
                    askers[asker[0]] = asker
            line = f"{self.sent}\n".encode()
            for connection in list(connections):
                try:
                    connection.sendall(line)
                except OSError:  # it is over; who had it open notices
                    connections.remove(connection)
            for asker in askers.values():
                with suppress(OSError):  # an ICMP error of an earlier one
                    self._udp.sendto(line, asker)
            self.sent += 1
            time.sleep(INTERVAL)


class Knocks(threading.Thread):
    """New connections, again and again; of UDP only the guest can tell whether one came in."""

    def __init__(self, guests: list[str]) -> None:
        super().__init__(daemon=True)
        self.opened = 0
        self._guests = guests

    def run(self) -> None:
        waiting = dict[socket.socket, float]()
        while True:
            for guest in self._guests:
                family = socket.AF_INET6 if ":" in guest else socket.AF_INET
                with socket.socket(family, socket.SOCK_DGRAM) as one:
                    one.sendto(b"uninvited\n", (guest, DENIED))
                knock = socket.socket(family, socket.SOCK_STREAM)
                knock.setblocking(False)
                knock.connect_ex((guest, DENIED))
                waiting[knock] = time.monotonic() + KNOCK_SECONDS
            time.sleep(KNOCK_INTERVAL)
            answered = select.select([], list(waiting), [], 0)[1]
            for knock, end in list(waiting.items()):
                if knock in answered:
                    self.opened += not knock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                if knock in answered or end < time.monotonic():
                    knock.close()
                    del waiting[knock]


class Ear(threading.Thread):
    """What comes in by the wire, whoever it is for."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.heard = defaultdict[str, dict[int, int]](lambda: defaultdict(int))
        self._wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x0800))
        self._wire.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 24)

    def run(self) -> None:
        while True:
            frame = self._wire.recv(2048)
            if frame[PAYLOAD : PAYLOAD + 4] == GENERATED:
                source = f"{frame[6:12].hex(':')} {socket.inet_ntoa(frame[26:30])}"
                self.heard[source][int.from_bytes(frame[PAYLOAD + 4 : PAYLOAD + 8], "big")] += 1

    def view(self) -> dict[str, list[int]]:
        return {
            source: [len(numbers), sum(times > 1 for times in list(numbers.values()))]
            for source, numbers in list(self.heard.items())
        }


class Flood(threading.Thread):
    """Of datagrams, to `address` where that is not ''."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.address = ""
        self._udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._udp.bind(("", ANSWERED))

    def run(self) -> None:
        while True:
            for _ in range(5 if self.address else 0):
                with suppress(OSError):  # nobody listens there, and it is told
                    self._udp.sendto(bytes(958), (self.address, ANSWERED))
            time.sleep(0.02)


def main(guests: list[str]) -> None:
    streams, knocks, ear, flood = Streams(), Knocks(guests), Ear(), Flood()
    for thread in (streams, knocks, ear, flood):
        thread.start()
    for line in sys.stdin:
        verb, _, address = line.strip().partition(" ")
        if verb == "flood":
            flood.address = address
        elif verb == "forget":
            ear.heard.clear()
        said = {"sent": streams.sent, "opened": knocks.opened, "heard": ear.view(), "at": time.monotonic()}
        print(json.dumps(said), flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
