"""Checks that a round does not interrupt the traffic between three endpoints that no step edits."""

import itertools
import math
import select
import threading
import time
from collections.abc import Mapping
from contextlib import ExitStack
from typing import NamedTuple

from tests.support.soak.hosts import Host
from tests.support.soak.journal import Journal
from tests.support.soak.sockets import echo_replies, icmp_socket, listening_socket, open_socket, send_echo
from tests.support.waiting import PATIENCE
from vswitchctl.runtime.time_scale import scaled

INTERVAL = 0.05
REPLY_TIMEOUT = scaled(1.0)
PORT = 7


class _Target(NamedTuple):
    name: str
    host: str
    address: str
    longest_gap: int
    """So many consecutive pings may be lost."""


# The userspace datapath loses a few packets of a tunnel when a device comes or goes.
_TARGETS = (_Target("calm3", "hv1", "10.1.0.13", 0), _Target("calm2", "hv2", "10.2.0.12", 4))


class Witness:
    """Pings the targets from calm1, and keeps a TCP connection to each of them open."""

    def __init__(self, hosts: Mapping[str, Host], journal: Journal) -> None:
        self._hosts, self._journal = hosts, journal
        self._resources = ExitStack()
        self._excused_since = -math.inf
        self._unanswered: dict[tuple[int, int], float] = {}
        self._thread: threading.Thread | None = None
        self._stopped = threading.Event()

    def start(self) -> None:
        source = self._hosts["hv1"].namespace("calm1")
        self._icmp = self._resources.enter_context(icmp_socket(source))
        self._connections = [self._connect(source, target) for target in _TARGETS]
        self._excused_since, self._unanswered = math.inf, {}
        self._stopped.clear()
        self._thread = threading.Thread(target=self._ping)
        self._thread.start()

    def excuse(self) -> None:
        """Accept any loss from now until the next start, because a step breaks the path of the traffic."""
        self._excused_since = min(self._excused_since, time.monotonic() - REPLY_TIMEOUT)

    def check(self) -> None:
        """Stop the traffic, and judge it."""
        if self._thread is None:
            return
        self._stop_pings()
        while self._lost() and select.select([self._icmp], [], [], REPLY_TIMEOUT)[0]:
            self._read_replies()
        lost = self._lost()
        self._journal.count("checks", "lost pings of untouched endpoints", len(lost))
        for number, target in enumerate(_TARGETS):
            for (_, first), sent in lost.items():
                is_gap = all((number, first + offset) in lost for offset in range(target.longest_gap + 1))
                assert not is_gap, f"pings to {target.name} were lost {time.monotonic() - sent:.1f} s ago"
        for client, server in self._connections if self._excused_since == math.inf else ():
            server.send(b"x")  # The target's ACL accepts no new connection in this direction.
            assert client.recv(1) == b"x", "an open TCP connection between untouched endpoints has ended"
        self.close()

    def close(self) -> None:
        self._stop_pings()
        self._resources.close()

    def _connect(self, source, target: _Target):
        client = self._resources.enter_context(open_socket(source))
        with listening_socket(self._hosts[target.host].namespace(target.name), PORT) as listener:
            for end in (client, listener):
                end.settimeout(PATIENCE)
            client.connect((target.address, PORT))
            return client, self._resources.enter_context(listener.accept()[0])

    def _ping(self) -> None:
        for sequence in itertools.count():
            for number, target in enumerate(_TARGETS):
                self._unanswered[number, sequence] = time.monotonic()
                send_echo(self._icmp, target.address, number, sequence)
            self._journal.count("checks", "pings of untouched endpoints", len(_TARGETS))
            if self._stopped.wait(INTERVAL):
                return
            self._read_replies()

    def _read_replies(self) -> None:
        for ping in echo_replies(self._icmp):
            self._unanswered.pop(ping, None)

    def _lost(self) -> dict[tuple[int, int], float]:
        return {ping: sent for ping, sent in self._unanswered.items() if sent < self._excused_since}

    def _stop_pings(self) -> None:
        self._stopped.set()
        if self._thread is not None:
            self._thread.join()
            self._thread = None
