"""Judge the interruptions of a plan by TCP connections that stay open during the change."""

import socket
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import cycle

from tests.support.differential.addresses import PORTS
from tests.support.differential.draft import Document
from tests.support.differential.layout import Place, list_places
from tests.support.differential.packets import QUIET_SECONDS, Packet
from tests.support.differential.sockets import Sockets
from tests.support.differential.tally import Tally
from vswitchctl.runtime.time_scale import scaled

_SOURCE_PORTS = cycle(range(33000, 40000))
"""Each connection has its own source port, by which it is recognized on both sides of NAT."""

_PATIENCE = 3
"""A connection that the plan lets survive may pause for this many seconds."""


@dataclass
class _Connection:
    packet: Packet
    client: socket.socket
    server: Place | None = None
    has_echo: bool = False


class OpenConnections(Sockets):
    """Opens a connection for each packet that gets an answer at once."""

    def connect(self, document: Document, packets: Sequence[Packet]) -> None:
        self._connections: dict[int, _Connection] = {}
        with Sockets() as listeners:
            for place in list_places(document):
                for listener in listeners.open(place, "tcp", PORTS):
                    listener.listen(400)
                    listeners.watch(listener, partial(self._accept, listener, place))
            for place in list_places(document):
                self._dial(place, [packet for packet in packets if packet.source == place])
                listeners.handle_events(0)
            listeners.handle_events(scaled(QUIET_SECONDS))
        for port, connection in list(self._connections.items()):
            if connection.server is None:
                connection.client.close()
                del self._connections[port]
            else:
                self.watch(connection.client, partial(self._read_echo, connection))
        self._exchange(self._connections.values())
        self._connections = {port: one for port, one in self._connections.items() if one.has_echo}

    def judge(self, interruptions: Sequence[Document], tally: Tally) -> None:
        """Require that the plan has announced each cut, and that each certain cut has happened."""
        forecasts = {port: _forecast(port, one, interruptions) for port, one in self._connections.items()}
        self._exchange([self._connections[port] for port, said in forecasts.items() if said == "survives"])
        for port, connection in self._connections.items():
            tally.counts["cut connections"] += not connection.has_echo
            if forecasts[port] == "may be cut":
                tally.leave_undecided("interruptions")
            else:
                is_right = connection.has_echo == (forecasts[port] == "survives")
                complaint = f"the connection of {connection.packet} to {connection.server} {forecasts[port]}"
                tally.judge("interruptions", is_right, f"wrongly says that {complaint}")

    def _dial(self, place: Place, packets: Sequence[Packet]) -> None:
        ports = [next(_SOURCE_PORTS) for _ in packets]
        for packet, port, client in zip(packets, ports, self.open(place, "tcp", ports), strict=True):
            self._connections[port] = _Connection(packet, client)
            client.connect_ex((packet.destination, packet.port))

    def _accept(self, listener: socket.socket, place: Place) -> None:
        server, client = listener.accept()
        self.enter_context(server)
        self.watch(server, partial(self._echo, server))
        connection = self._connections.get(client[1])
        if connection and connection.packet.source.namespace != place.namespace:
            connection.server = place

    def _echo(self, server: socket.socket) -> None:
        with suppress(OSError):  # The connection may have been reset.
            if data := server.recv(10):
                server.send(data)
                return
        self.ignore(server)

    def _read_echo(self, connection: _Connection) -> None:
        with suppress(OSError):  # The connection may have been reset.
            if connection.client.recv(10):
                connection.has_echo = True
                return
        self.ignore(connection.client)

    def _exchange(self, awaited: Iterable[_Connection]) -> None:
        """Send a byte on all connections, and wait for the echoes of some."""
        for connection in self._connections.values():
            connection.has_echo = False
            with suppress(OSError):  # The connection may have been reset, or may have lost its address.
                connection.client.send(b"?")
        deadline = time.monotonic() + scaled(_PATIENCE)
        self.handle_events(scaled(QUIET_SECONDS))
        while not all(one.has_echo for one in awaited) and time.monotonic() < deadline:
            self.handle_events(scaled(QUIET_SECONDS))


def _is_same(listed: Document, port: int, connection: _Connection) -> bool:
    """Recognize a connection, even if the plan sees only its part before or behind an outside router."""
    destinations = (connection.packet.destination, connection.server.address)
    return (
        listed["protocol"] == "tcp"
        and listed["source_port"] == port
        and listed["destination"] in destinations
    )


def _forecast(port: int, connection: _Connection, interruptions: Sequence[Document]) -> str:
    ends = {f"{place.namespace}:eth0" for place in (connection.packet.source, connection.server)}
    forecast = "survives"
    for entry in interruptions:
        is_listed = any(_is_same(listed, port, connection) for listed in entry["connections"])
        if is_listed and entry["kind"] == "connections":
            return "is cut"
        is_about_ends = not entry["endpoints"] or not ends.isdisjoint(entry["endpoints"])
        may_cut = entry["kind"] in ("unknown", "unplugged", "recreated", "renumbered")
        if is_listed or (may_cut and is_about_ends and not entry["connections"]):
            forecast = "may be cut"
    return forecast
