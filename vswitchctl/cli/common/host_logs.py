"""Read and follow a log that each daemon keeps for its own host, such as the events.

The command asks for the log of each host separately, and the connected daemon forwards the requests. Each log
therefore keeps its own position after a reconnection, and a host may run an older release.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import datetime
from functools import partial
from itertools import accumulate
from queue import Queue
from threading import Thread
from typing import Final

import typer

from vswitchctl.api_client.client import Client
from vswitchctl.api_client.reconnect import Reconnect
from vswitchctl.cli.common import context
from vswitchctl.cli.common.absence import describe_absence
from vswitchctl.cli.common.output import note_line, print_json, print_record, warn_of_missing_hosts
from vswitchctl.errors import NotFound, RetryableError
from vswitchctl.model.views.acls import AclLogLine
from vswitchctl.model.views.events import EventView
from vswitchctl.model.views.health import HealthView
from vswitchctl.model.views.objects import InterfaceView
from vswitchctl.model.views.tokens import CallerView
from vswitchctl.runtime.time_scale import scaled

CONNECTED_HOST: Final = "."
"""The API's alias for the host whose daemon receives the request."""

MAX_CONCURRENT_READS: Final = 8
MAX_WAITING_ENTRIES: Final = 1000
"""If the output is this far behind, the command stops reading, so that its memory stays bounded."""

NEW_HOST_INTERVAL: Final = scaled(30.0)
"""A command that follows the logs looks for new hosts at this interval, in seconds."""


class HostLogs[Entry: (EventView, AclLogLine)]:
    """The logs of all hosts, or of the host that --host selects. Each entry is returned with its host."""

    def __init__(self, ctx: typer.Context, read: Callable[[Client], Sequence[Entry]]) -> None:
        """Read the stored entries of each host with `read`, and record the hosts that do not reply."""
        invocation = context.invocation(ctx)
        self._daemon = context.daemon_at(ctx)
        self._missing = invocation.missing
        self._absent = invocation.absent
        self._selected = invocation.host
        self._read: Callable[[Client], Sequence[Entry]] = read
        self._arrivals: Queue[tuple[str, Entry] | Exception] = Queue(MAX_WAITING_ENTRIES)
        self._hosts = self._find_hosts(self._missing)
        replying = sorted(self._hosts - self._missing.keys())
        with ThreadPoolExecutor(MAX_CONCURRENT_READS) as threads:
            replies = {host: threads.submit(self._read_host, host) for host in replying}
        self._stored: dict[str, Sequence[Entry]] = {}
        for host, reply in replies.items():
            try:
                self._stored[host] = reply.result()
            except RetryableError as error:
                if len(self._hosts) == 1:
                    raise
                self._missing[host] = error.message

    def label(self, host: str) -> str:
        """Return the column that names the host in a line of output, or '' if there is only one host."""
        if len(self._hosts) <= 1:
            return ""
        width = max(map(len, self._hosts))
        return f"{host:<{width}} "

    def stored(self) -> list[tuple[str, Entry]]:
        """Return the entries of all hosts in the order of time. The entries of one host keep their order."""
        timed: list[tuple[datetime, str, Entry]] = []
        for host, entries in self._stored.items():
            # A clock can step back, and the note about lost events is dated now but comes first.
            # Each entry is therefore sorted by the earliest time among itself and all later entries.
            times = list(accumulate((entry.time for entry in reversed(entries)), min))
            times.reverse()
            for when, entry in zip(times, entries, strict=True):
                timed.append((when, self._name(host), entry))
        return [(host, entry) for _, host, entry in sorted(timed, key=lambda item: item[0])]

    def follow(self, stream: Callable[[Client, Reconnect], Iterable[Entry]]) -> Iterator[tuple[str, Entry]]:
        """Yield the stored entries, and then each new one. `stream` yields both kinds for one host."""
        yield from self.stored()
        warn_of_missing_hosts(self._missing)
        self._missing.clear()
        if self._absent:
            note_line(f"{describe_absence(self._absent)}, so only the other hosts are followed for now")
        for host in self._hosts:
            self._start(partial(self._follow_host, stream, host))
        if self._selected is None and CONNECTED_HOST not in self._hosts:
            self._start(partial(self._follow_new_hosts, stream))
        while True:
            arrival = self._arrivals.get()
            if isinstance(arrival, Exception):
                raise arrival
            yield arrival

    def _start(self, work: Callable[[], None]) -> None:
        def run() -> None:
            try:
                work()
            except Exception as error:  # noqa: BLE001 - the main thread raises the error
                self._arrivals.put(error)

        Thread(target=run, daemon=True).start()

    def _follow_host(self, stream: Callable[[Client, Reconnect], Iterable[Entry]], host: str) -> None:
        # The stream repeats the stored entries, which `follow` has already yielded.
        printed = {_identity(entry) for entry in self._stored.pop(host, ())}
        reconnect = Reconnect(note_line, f"host {host}") if self.label(host) else Reconnect(note_line)
        reconnect.reached()
        try:
            with Client(self._daemon, host) as client:
                for entry in stream(client, reconnect):
                    if printed and _identity(entry) in printed:
                        printed.remove(_identity(entry))
                    else:
                        self._arrivals.put((self._name(host), entry))
        except NotFound as error:
            if len(self._hosts) == 1:
                raise
            note_line(f"host {host} has left the site: {error.message}")
            self._hosts = self._hosts - {host}

    def _follow_new_hosts(self, stream: Callable[[Client, Reconnect], Iterable[Entry]]) -> None:
        while True:
            time.sleep(NEW_HOST_INTERVAL)
            with suppress(RetryableError):  # The streams report that the daemon is unreachable.
                for host in self._find_hosts({}) - self._hosts - {CONNECTED_HOST}:
                    self._hosts = self._hosts | {host}
                    self._start(partial(self._follow_host, stream, host))

    def _find_hosts(self, missing: dict[str, str]) -> set[str]:
        if self._selected is not None:
            return {self._selected}
        with Client(self._daemon, None, missing, absent=self._absent) as client:
            if client.one("GET", "/caller", CallerView).tenant:  # A tenant cannot list the hosts.
                hosts = {view.host for view in client.list("/interfaces", InterfaceView)}
            else:
                # Unlike the list of hosts, this list needs neither the database nor Open vSwitch.
                hosts = {view.host for view in client.list("/health", HealthView, kind="host")} | set(missing)
        # A standalone daemon reports the name "", and `missing` has "*" if the hosts could not be listed.
        named_hosts = hosts - {"", "*"}
        return named_hosts or {CONNECTED_HOST}

    def _read_host(self, host: str) -> Sequence[Entry]:
        with Client(self._daemon, host) as client:
            return self._read(client)

    @staticmethod
    def _name(host: str) -> str:
        return "" if host == CONNECTED_HOST else host


def print_as_data[Entry: (EventView, AclLogLine)](
    entries: Iterable[tuple[str, Entry]], *, is_stream: bool
) -> None:
    """Print the entries with their hosts as one document, or as a stream that has a record for each."""
    records = ({**dict(entry), "host": host} for host, entry in entries)
    if is_stream:
        for record in records:
            print_record(record)
    else:
        print_json(list(records))


def _identity(entry: EventView | AclLogLine) -> str:
    """Identify an entry without its time, because each reader gets a new note about lost events."""
    return entry.model_dump_json(exclude={"time"})
