"""A lab whose hosts have both a physical LAN and an overlay, with traffic that crosses every part of it."""

import json
import select
import socket
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import combinations, count
from pathlib import Path
from typing import NamedTuple

from tests.support.installed.sockets import open_socket
from tests.support.lab.nat_site import SERVER, NatSite
from tests.support.migration.guests import INTENT
from tests.support.waiting import until_no_problems
from vswitchctl.features.lan.shared_routers import shared_routers
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.load import load

VLANS = {"outside": 100, "db": 102, "plain": 105}
"""The networks on the LAN. The heartbeats use `outside`, and `plain` has no router and so no election."""

SUBNETS = {"db": "10.2.0", "plain": "10.5.0", "inner": "10.6.0"}
"""The networks that have a guest on each host. Only the overlay carries `inner`."""

PORT = 7000

ROUND_TIME = scaled(0.1)
"""A request counts as lost after this many seconds."""

CALM_TIME = scaled(2.0)
"""Traffic has resumed once it has lost nothing for this long, which outlasts the detection of a failure."""

_HEAD = """
name: site
networks:
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1, mtu: 1450}
  plain: {subnets: 10.5.0.0/24, mtu: 1450}
  inner: {subnets: 10.6.0.0/24, mtu: 1450}
  outside: {subnets: 198.51.100.0/24, gateway: 198.51.100.10, mtu: 1450}
routers:
  edge:
    networks: [db]
    outside: outside
    nat: 198.51.100.10
    floating: {198.51.100.11: db-2}
    routes: [{to: default, via: 198.51.100.1}]
"""


def describe_site(host_count: int) -> str:
    """Return the topology. The guests of hv1 are on the bridge `leaf`, whose veth link has a detour."""
    hosts = []
    nodes = [
        f"rack: {{kind: lan, interface: eno2, trunk: {VLANS}}}",
        "mesh: {kind: overlay, encryption: none}",
        "leaf: {kind: bridge, host: hv1}",
        "spare: {kind: bridge, host: hv1}",
    ]
    links = ["- {ends: [br-1, leaf], kind: veth}", "- {ends: [br-1, spare]}", "- {ends: [spare, leaf]}"]
    for number in range(1, host_count + 1):
        hosts.append(f"hv{number}: {{address: 192.0.2.{number}/24, underlay: eth1}}")
        nodes.append(f"br-{number}: {{kind: bridge, host: hv{number}}}")
        links += [f"- {{ends: [br-{number}, rack]}}", f"- {{ends: [br-{number}, mesh]}}"]
        bridge = "leaf" if number == 1 else f"br-{number}"
        for network, subnet in SUBNETS.items():
            interfaces = f"{{eth0: {{network: {network}, ip: {subnet}.1{number}/24}}}}"
            nodes.append(
                f"{network}-{number}: {{kind: namespace, bridge: {bridge}, interfaces: {interfaces}}}"
            )
    text = _HEAD
    for section, lines in (("hosts", hosts), ("nodes", nodes), ("links", links)):
        text += "\n  ".join([f"{section}:", *lines]) + "\n"
    return text


class Station(NamedTuple):
    """A guest of a host, or a machine on the LAN if `host` is empty."""

    name: str
    host: str
    network: str
    address: str


class DetourSite(NatSite):
    def __init__(self, directory: Path, host_count: int) -> None:
        text = describe_site(host_count)
        draft = directory / "draft.yaml"
        draft.write_text(text)
        (router,) = shared_routers(load(draft).require())
        super().__init__(directory, text, [candidate.host for candidate in router.order])
        self.hosts = sorted(self.order)
        self.stations = [
            Station("router", "", "outside", SERVER),
            Station("printer", "", "plain", "10.5.0.9"),
        ]
        for network, subnet in SUBNETS.items():
            for host in self.hosts:
                self.stations.append(Station(f"{network}-{host[-1]}", host, network, f"{subnet}.1{host[-1]}"))

    def connect_router(self) -> None:
        self.site.start()
        self.site.machine("router", VLANS["outside"], "198.51.100.1/24", f"{SERVER}/32")
        self.site.machine("printer", VLANS["plain"], "10.5.0.9/24")

    def pairs(self) -> list[tuple[Station, Station]]:
        """Return each client and server that talk to each other. The client is always a guest."""
        pairs = []
        for server, client in combinations(self.stations, 2):
            if server.network == client.network or (server.name, client.network) == ("router", "db"):
                pairs.append((client, server))
        return pairs

    def failed_links(self, host: str = "hv1") -> set[tuple[str, str]]:
        """Return the rows by which hosts report that their own links have failed."""
        query = ["vswitchctl", {"op": "select", "table": "Failed_Tunnel", "where": []}]
        (result,) = json.loads(self.run(host, "ovsdb-client", "query", f"unix:{INTENT}", json.dumps(query)))
        return {(row["a"], row["b"]) for row in result["rows"] if " misses " not in row["b"]}

    def problems(self, host: str = "hv1") -> list[str]:
        """Return the root causes that `status` names."""
        status = json.loads(self.on(host, "vswitchctl", "status", "--json").stdout)
        return [problem["reason"] for problem in status["problems"]]

    def wait_for_problem(self, *words: str, host: str = "hv1") -> None:
        """Wait until `status` names exactly one problem, which has all of these words."""

        def differences() -> list[str]:
            problems = self.problems(host)
            is_named = len(problems) == 1 and all(word in problems[0] for word in words)
            return [] if is_named else problems or ["all is well"]

        until_no_problems(differences, f"status says {words}", scaled(20))

    @contextmanager
    def traffic(self) -> Iterator[Traffic]:
        with ExitStack() as stack:
            sockets = {}
            for station in self.stations:
                namespace = self.site.namespace(station.name)
                if station.host:
                    namespace = self.machine(station.host).path(f"/run/netns/{station.name}")
                opened = stack.enter_context(open_socket(namespace, socket.SOCK_DGRAM))
                opened.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
                opened.bind((SERVER if station.name == "router" else "", PORT))
                sockets[station] = opened
            yield Traffic(sockets, self.pairs())


class Traffic:
    """Sends datagrams between the stations of a site, and echoes them."""

    def __init__(self, sockets: dict[Station, socket.socket], pairs: list[tuple[Station, Station]]) -> None:
        self._sockets = sockets
        self._pairs = pairs
        self._rounds = count()

    def lost(self) -> set[str]:
        """Send a request for each pair, and name the pairs that get no reply."""
        number = next(self._rounds)
        waiting = {}
        for client, server in self._pairs:
            name = f"{client.name}>{server.name}"
            waiting[f"! {name} {number}".encode()] = name
            self._sockets[client].sendto(f"? {name} {number}".encode(), (server.address, PORT))
        for _, data in self._receive(ROUND_TIME):
            waiting.pop(data, None)
        return set(waiting.values())

    def measure_outage(self, began: float, limit: float) -> float:
        """Wait until nothing is lost any more, and return the seconds from `began` to the last loss."""
        last_loss = began
        while (now := time.monotonic()) < last_loss + CALM_TIME:
            lost = self.lost()
            if lost:
                last_loss = now
                assert now - began < limit, f"after {now - began:.1f} s, these lose packets: {sorted(lost)}"
        return last_loss - began

    def count_broadcasts(self) -> dict[str, int]:
        """Let each station send a broadcast, and count its copies at each other station of the network."""
        number = next(self._rounds)
        senders = [station for station in self._sockets if station.network in SUBNETS]
        for sender in senders:
            broadcast = f"{SUBNETS[sender.network]}.255", PORT
            self._sockets[sender].sendto(f"* {sender.name} {number}".encode(), broadcast)
        received = Counter(self._receive(5 * ROUND_TIME))
        copies = {}
        for sender in senders:
            for receiver in senders:
                if receiver != sender and receiver.network == sender.network:
                    key = receiver, f"* {sender.name} {number}".encode()
                    copies[f"{sender.name}>{receiver.name}"] = received[key]
        return copies

    def _receive(self, seconds: float) -> Iterator[tuple[Station, bytes]]:
        stations = {opened: station for station, opened in self._sockets.items()}
        deadline = time.monotonic() + seconds
        while (remaining := deadline - time.monotonic()) > 0:
            for opened in select.select(stations, [], [], remaining)[0]:
                data, sender = opened.recvfrom(100)
                if data.startswith(b"?"):
                    opened.sendto(b"!" + data[1:], sender)
                else:
                    yield stations[opened], data
