"""The connections of a site: from each host's guest to the outside, and to the guest of the next host."""

import time
from collections.abc import Collection, Iterable
from typing import NamedTuple

from tests.support.lab.nat_site import SERVER
from tests.support.routine.layout import Path
from tests.support.routine.streams import Connection, Pings, Stream, open_stream
from tests.support.single_failures.sites import TemplateSite
from tests.support.soak.sockets import listening_socket
from vswitchctl.features.nat.traffic_notices import COPY_INTERVAL
from vswitchctl.runtime.time_scale import scaled

OUTSIDE = "outside"

SILENCE = scaled(1.0)
"""A way counts as cut if none of the packets of this many seconds has been answered."""


class Way(NamedTuple):
    """The host of the client, and the host of the server or `OUTSIDE`."""

    client: str
    server: str

    def __str__(self) -> str:
        return f"{self.client}>{self.server}"


def connect_outside(site: TemplateSite, host: str) -> Connection:
    with listening_socket(site.site.namespace("router"), 0) as listener:
        return Connection(site.guest(host), (SERVER, listener.getsockname()[1]), listener)


class Traffic:
    """Each way has an idle TCP connection, and twenty packets a second that measure the interruptions."""

    def __init__(self, site: TemplateSite) -> None:
        self._site = site
        self.streams: dict[Way, Stream] = {}
        self._copied_at: dict[Way, float] = {}
        hosts = site.hosts
        self.ways = [Way(host, OUTSIDE) for host in hosts]
        if len(hosts) > 1:
            self.ways += map(Way, hosts, [*hosts[1:], hosts[0]], strict=False)

    def open_missing(self) -> None:
        # A standby host that has no connections yet waits for a notice, which takes one more round.
        rounds = 1 if self.streams else 2
        for way in self.ways:
            if way not in self.streams:
                self.streams[way] = self._open(way)
                self._copied_at[way] = time.monotonic() + rounds * COPY_INTERVAL + SILENCE

    def wait_for_copies(self, ways: Iterable[Way]) -> None:
        """Wait until the standby host has the connections, because only then do they survive a failover."""
        for way in ways:
            time.sleep(max(0.0, self._copied_at[way] - time.monotonic()))

    def _open(self, way: Way) -> Stream:
        site = self._site
        client = site.guest(way.client)
        if way.server == OUTSIDE:
            path = Path(*way, SERVER, 7000 + self.ways.index(way))
            return open_stream(path, client, site.site.namespace("router"))
        address = site.addresses[way.server]
        with listening_socket(site.guest(way.server), 80) as listener:  # The template's ACL allows this port.
            return Stream(Connection(client, (address, 80), listener), Pings(client, address))

    def working(self) -> set[Way]:
        since = time.monotonic() - SILENCE
        return {way for way, stream in self.streams.items() if stream.has_answer_since(since)}

    def wait_for(self, ways: Collection[Way], seconds: float) -> None:
        """Wait until the ways have carried new packets, but at most for some seconds."""
        began = time.monotonic()
        for way in ways:
            self.streams[way].is_answered_within(max(SILENCE, began + seconds - time.monotonic()))

    def take_gaps(self) -> dict[Way, float]:
        """Return the longest interruption of each way since the last call. It is infinite if it lasts."""
        working = self.working()
        gaps = {way: stream.take_longest_gap() for way, stream in self.streams.items()}
        return {way: gap if way in working else float("inf") for way, gap in gaps.items()}

    def close(self, ways: Iterable[Way]) -> None:
        for way in list(ways):
            self.streams.pop(way).close()
