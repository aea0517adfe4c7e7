"""Count the work of a datapath for real TCP packets, from the statistics of the datapath and of its flows.

Each time a packet enters the datapath or is recirculated, it either matches one datapath flow or causes an
upcall (ovs_dp_process_packet in net/openvswitch/datapath.c). A flow's packet counter therefore also tells how
often its actions ran. The counts do not depend on the machine's speed, nor on who wrote the OpenFlow flows.
"""

import json
import re
import socket
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.support.commands import run
from tests.support.traffic.tcp_path import TcpPath, close_from_server, tcp_path
from vswitchctl.drivers.netns import NETNS_DIR, run_in_namespace
from vswitchctl.runtime.time_scale import scaled

EXCHANGES, CONNECTIONS = 200, 50

_FLOW = re.compile(r"^(.*), packets:(\d+), .*actions:(.*)$", re.MULTILINE)


class Work(NamedTuple):
    """The average work for a packet. A `ct` action counts as a conntrack lookup, also if it commits."""

    recirculations: float
    lookups: float


class Counts(NamedTuple):
    """The work of a datapath for the TCP connections between one client and one server.

    - `request` and `reply` are for one packet of an open connection.
    - `handshake` is the sum for the three packets that open a connection.
    - `packet_upcalls` is the number of upcalls for one packet of an open connection.
    - `first_upcalls` is for a whole connection that finds no datapath flows, and `next_upcalls` is the
      average for the following ones.
    """

    request: Work
    reply: Work
    handshake: Work
    packet_upcalls: float
    first_upcalls: int
    next_upcalls: float


class Statistics(NamedTuple):
    """The upcalls of a datapath, and the packets of its IPv4 flows by their match and actions."""

    upcalls: int
    packets: Counter[tuple[str, str]]

    def work(self, selected: Callable[[str], bool] = bool, packets: int = 1) -> Work:
        """Return the work for this many packets, in the flows whose match is selected."""
        received = recirculations = lookups = 0
        for (match, actions), count in self.packets.items():
            if selected(match):
                received += count * ("recirc_id(0)" in match)
                recirculations += count * len(re.findall(r"\brecirc\(", actions))
                lookups += count * len(re.findall(r"\bct\b", actions))
        return Work(*(round(total * packets / received, 2) for total in (recirculations, lookups)))


class Datapath:
    """The only datapath of an ovs-vswitchd. `appctl` runs ovs-appctl for it and returns the output."""

    def __init__(self, appctl: Callable[..., str]) -> None:
        self._appctl = appctl

    def statistics(self) -> Statistics:
        upcalls = sum(map(int, re.findall(r"missed:(\d+)", self._appctl("dpctl/show"))))
        flows = _FLOW.findall(self._appctl("dpctl/dump-flows", "--names"))
        packets = {(match, actions): int(count) for match, count, actions in flows if "(0x0800)" in match}
        return Statistics(upcalls, Counter(packets))

    def since(self, before: Statistics) -> Statistics:
        now = self.statistics()
        return Statistics(now.upcalls - before.upcalls, now.packets - before.packets)

    def count(self, client: str, server: str, address: str) -> Counts:
        """Send TCP traffic between two namespaces, and return the work that it causes.

        The endpoints of the datapath must send nothing else meanwhile. See `silence`.
        """
        with tcp_path(NETNS_DIR / client, NETNS_DIR / server, address) as path:
            _whole_connections(path, 1)
            for namespace in (client, server):
                _keep_neighbours(namespace)
            self._appctl("revalidator/purge")
            before = self.statistics()
            _whole_connections(path, 1, pause=scaled(0.01))
            first = self.since(before)
            before = self.statistics()
            _whole_connections(path, CONNECTIONS)
            following = self.since(before)
            before = self.statistics()
            with _open_connections(path, CONNECTIONS) as connections:
                handshakes = self.since(before)
                _exchange(*connections[0], 5)
                before = self.statistics()
                _exchange(*connections[0], EXCHANGES)
                established = self.since(before)
        from_client = f"in_port({_switch_port(client)})"
        return Counts(
            request=established.work(lambda match: from_client in match),
            reply=established.work(lambda match: from_client not in match),
            handshake=handshakes.work(packets=3),
            packet_upcalls=established.upcalls / (2 * EXCHANGES),
            first_upcalls=first.upcalls,
            next_upcalls=following.upcalls / CONNECTIONS,
        )


def silence(namespaces: Iterable[str]) -> None:
    """Turn off IPv6, whose router solicitations and MLD reports would cause upcalls at random times."""
    for namespace in namespaces:
        run_in_namespace(namespace, lambda: Path("/proc/sys/net/ipv6/conf/all/disable_ipv6").write_text("1"))


def _keep_neighbours(namespace: str) -> None:
    """Make the ARP entries permanent, so that Linux does not refresh them during a count."""
    for entry in json.loads(run("ip", "-n", namespace, "-j", "-4", "neighbour")):
        permanent = entry["dst"], "lladdr", entry["lladdr"], "dev", entry["dev"], "nud", "permanent"
        run("ip", "-n", namespace, "neighbour", "replace", *permanent)


def _switch_port(namespace: str) -> str:
    """Return the name of the other end of the namespace's veth pair."""
    (device,) = json.loads(run("ip", "-n", namespace, "-j", "link", "show", "eth0"))
    return socket.if_indextoname(device["link_index"])


def _exchange(client: socket.socket, server: socket.socket, count: int, pause: float = 0) -> None:
    for _ in range(count):
        for sender, receiver in ((client, server), (server, client)):
            sender.send(b"x")
            receiver.recv(1)
            time.sleep(pause)


def _whole_connections(path: TcpPath, count: int, pause: float = 0) -> None:
    """Open connections, send a request and a reply, and close them.

    A pause lets each bare ACK pass before the next segment, because both could otherwise miss the same flow.
    """
    for client, server in path.connections(count):
        _exchange(client, server, 1, pause)
        close_from_server(client, server)
    time.sleep(scaled(0.02))  # No socket is left that could wait for the last ACK.


@contextmanager
def _open_connections(path: TcpPath, count: int) -> Iterator[list[tuple[socket.socket, socket.socket]]]:
    connections = list(path.connections(count))
    try:
        yield connections
    finally:
        for client, server in connections:
            close_from_server(client, server)
