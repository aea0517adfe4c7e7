"""Makes up assertions about an applied example, and compares each verdict with real packets.

- If `never` holds, no probe of the whole experiment may contradict it. Otherwise its example must arrive.
- If `always` holds, real sockets must connect. Otherwise its example must get no reply.
"""

import random
import socket
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from ipaddress import ip_address
from itertools import permutations
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import pytest
import yaml

from tests.support.api.rest import rest
from tests.support.isolation.generator import TOPOLOGY_NAME, interface_name
from tests.support.isolation.listeners import station_place
from tests.support.isolation.model import PROBE_PORTS, Address, Station
from tests.support.isolation.oracle import Arrival
from tests.support.isolation.packets import DHCP_SERVER_PORT, Packet, link_local
from tests.support.isolation.probes import IPV4_BROADCAST, own_tags
from tests.support.traffic.frames import BROADCAST
from tests.support.waiting import PATIENCE
from vswitchctl.reachability.addresses import address_text
from vswitchctl.reachability.check import decide_assertions
from vswitchctl.reachability.outcome import Example, Outcome
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.load import load_text

if TYPE_CHECKING:
    from tests.support.isolation.check import _Experiment

NEVER_ASSERTIONS, ALWAYS_ASSERTIONS = 40, 12
SILENCE = scaled(0.2)

_SERVICES = ({"protocol": "udp", "ports": PROBE_PORTS[0]}, {"protocol": "udp", "ports": PROBE_PORTS[1]})
_CONNECTIONS = (*_SERVICES, {"protocol": "tcp", "ports": PROBE_PORTS[0]})
_PACKETS = (*_CONNECTIONS, {"protocol": "tcp"}, {"protocol": "icmp"}, {"protocol": "icmpv6"}, {})


class Decided(NamedTuple):
    """An assertion with the stations that the test expects it to select."""

    keys: dict
    senders: list[Station]
    receivers: list[Station]
    outcome: Outcome

    def __str__(self) -> str:
        return f"{self.keys} {self.outcome.status} {self.outcome.explain({})}"


class RandomAssertions:
    def __init__(self, experiment: _Experiment, file: Path) -> None:
        self.experiment, self.example, self.file = experiment, experiment.example, file
        self.random = random.Random(self.example.seed)
        self.declared = [one for one in self.example.stations if one.kind in ("endpoint", "bridged")]
        self.holding: dict[str, list[dict]] = {"never": [], "always": []}
        self.counts = Counter[str]()

    def _file_with(self, expect: dict) -> str:
        return self.file.read_text() + yaml.safe_dump({"expect": expect})

    def _decide(self, kind: str, drawn: list[tuple[dict, list[Station], list[Station]]]) -> Iterator[Decided]:
        topology = load_text(self._file_with({kind: [keys for keys, _, _ in drawn]})).require()
        for one, outcome in zip(drawn, decide_assertions(topology).values(), strict=True):
            self.counts[f"{kind} {outcome.status}"] += 1
            self.holding[kind] += [one[0]] if outcome.status == "holds" else []
            yield Decided(*one, outcome)

    def _selector(self, station: Station) -> tuple[object, list[Station]]:
        """Return one of the selectors that include a station, with all stations that it selects."""
        everyone, network = self.example.stations, station.network
        if station.kind == "external":
            return "outside", [one for one in everyone if one.kind == "external"]
        by_interface = {"interface": interface_name(station)}, [station]
        by_network = {"network": network.name}, self.example.members(network)
        by_tenant = (
            {"tenant": network.tenant},
            [one for one in everyone if one.network.tenant == network.tenant],
        )
        return self.random.choice((by_interface, by_interface, by_interface, by_network, by_tenant))

    def _pair(self, stations: list[Station]) -> tuple[Station, Station]:
        """Choose two stations, preferably ones that have a path and ACLs."""
        pairs = [(a, b) for a, b in permutations(stations, 2) if a.namespace != b.namespace]
        weights = [
            (1 + 4 * bool(a.rules or b.rules))
            * (
                20
                if a.network is b.network
                or (a.network.router or a.network)
                in (b.network.router, b.network.router and b.network.router.outside)
                else 1
            )
            for a, b in pairs
        ]
        return self.random.choices(pairs, weights)[0]

    def check_always(self) -> None:
        """Call this before any station forges addresses, because the sockets rely on address resolution."""
        drawn = []
        for _ in range(ALWAYS_ASSERTIONS):
            a, b = self._pair(self.declared)
            ends = {"from": {"interface": interface_name(a)}, "to": {"interface": interface_name(b)}}
            drawn.append((ends | self.random.choice(_CONNECTIONS), [a], [b]))
        for decided in self._decide("always", drawn):
            (a,), (b,), example = decided.senders, decided.receivers, decided.outcome.example
            if decided.outcome.status == "holds":
                for source, target in zip(a.addresses, b.addresses, strict=False):
                    destinations = [target, *self._outer_addresses(b, target)]
                    assert self._connects(decided, source, target, destinations, PATIENCE), (
                        f"no connection: {decided}"
                    )
            else:
                source, destination = _addresses_of(example)
                target = next(one for one in b.addresses if one.version == source.version)
                assert not self._connects(decided, source, target, [destination], SILENCE), (
                    f"connected: {decided}"
                )

    def _outer_addresses(self, station: Station, like: Address) -> list[Address]:
        translations = station.network.router.translations if station.network.router else ()
        return list({one.address for one in translations if one.target is station and like.version == 4})

    def _connects(
        self, decided: Decided, source: Address, target: Address, destinations: list[Address], seconds: float
    ) -> bool:
        """Check whether a request to one of the destinations reaches the receiver, and its reply returns."""
        port, is_tcp = decided.keys["ports"], decided.keys["protocol"] == "tcp"
        for _ in range(max(1, round(seconds / SILENCE / len(destinations)))):
            for destination in destinations:
                with ExitStack() as sockets:
                    server = sockets.enter_context(self._socket(decided.receivers[0], target, port, is_tcp))
                    client = sockets.enter_context(self._socket(decided.senders[0], source, 0, is_tcp))
                    if _exchanges(client, server, (str(destination), port)):
                        return True
        return False

    def _socket(self, station: Station, address: Address, port: int, is_tcp: bool) -> socket.socket:
        """Open a socket that follows its node's routes, as `always` assumes. It is bound to no device."""
        family = socket.AF_INET if address.version == 4 else socket.AF_INET6
        kind = socket.SOCK_STREAM if is_tcp else socket.SOCK_DGRAM
        opened = self.experiment.world.namespace_of(station).call(lambda: socket.socket(family, kind))
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        opened.settimeout(SILENCE)
        opened.bind((str(address), port))
        return opened

    def check_never(self) -> None:
        stations = [one for one in self.example.stations if one.kind != "sensor"]
        drawn = []
        for _ in range(NEVER_ASSERTIONS):
            (sources, senders), (targets, receivers) = map(self._selector, self._pair(stations))
            drawn.append(
                ({"from": sources, "to": targets, **self.random.choice(_PACKETS)}, senders, receivers)
            )
        verdicts = list(self._decide("never", drawn))
        for decided in verdicts:
            if decided.outcome.status == "holds":
                self._attack(decided)
            elif decided.outcome.status == "broken":
                self._send_example(decided.outcome.example)
        for station in stations:
            self.experiment.deliver(self.experiment.broadcast_control(station))
        for decided in (one for one in verdicts if one.outcome.status == "holds"):
            for arrival in self.experiment.listeners.arrivals:
                assert not self._contradicts(arrival, decided), f"{decided}, but this arrived: {arrival}"
        self._apply(next(one for one in verdicts if one.outcome.status == "broken"))
        print(f"The verdicts on assertions agree with the packets: {dict(self.counts)}")

    def _mac_towards(self, sender: Station, receiver: Station) -> str | None:
        return (
            receiver.mac
            if sender.network is receiver.network
            else self.experiment.gateway_macs.get(sender.network)
        )

    def _attack(self, decided: Decided) -> None:
        """Send the asserted traffic from own, forged and link-local addresses, also through NAT."""
        protocols = [decided.keys["protocol"]] if "protocol" in decided.keys else ["udp", "tcp"]
        pairs = [
            (a, b) for a in decided.senders for b in decided.receivers if a is not b and a.kind != "sensor"
        ]
        for a, b in self.random.sample(pairs, min(len(pairs), 4)):
            neighbour = self.random.choice(self.example.members(b.network))
            for source in (*a.addresses, *neighbour.addresses, link_local(a.mac)):
                outer = self._outer_addresses(b, source)
                for destination in (*b.addresses, link_local(b.mac), *outer):
                    mac = (
                        self.experiment.gateway_macs.get(a.network)
                        if destination in outer
                        else self._mac_towards(a, b)
                    )
                    for protocol in protocols if mac and source.version == destination.version else ():
                        port = (
                            decided.keys.get("ports", PROBE_PORTS[0]) if protocol in ("udp", "tcp") else None
                        )
                        if protocol != {4: "icmpv6", 6: "icmp"}[source.version]:
                            self.experiment.send(
                                a, Packet(a.mac, mac, protocol, source, destination, port, own_tags(a))
                            )
            self.experiment.upcalls.wait()

    def _contradicts(self, arrival: Arrival, decided: Decided) -> bool:
        sender, receiver = self.experiment.probes[arrival.number].sender, arrival.place.station
        if (
            sender not in decided.senders
            or receiver not in decided.receivers
            or sender.namespace == receiver.namespace
        ):
            return False
        packet = arrival.headers[0]
        if (
            packet.protocol not in ("udp", "tcp", "icmp", "icmpv6")
            or packet.port == DHCP_SERVER_PORT
            or packet.tags != own_tags(receiver)
        ):
            return False
        is_multicast = packet.destination.is_multicast or packet.destination == IPV4_BROADCAST
        is_addressed = packet.destination in (*receiver.addresses, link_local(receiver.mac))
        return (
            (is_addressed or (is_multicast and packet.protocol != "tcp"))
            and not (sender.kind == receiver.kind == "external" and sender.network is receiver.network)
            and decided.keys.get("protocol", packet.protocol) == packet.protocol
            and decided.keys.get("ports", packet.port) == packet.port
        )

    def _station(self, described) -> Station | None:
        """Return the station behind an end of an example. Nobody listens behind some uplinks."""
        if described.port.is_uplink:
            behind = (one for one in self.example.stations if one.kind == "external")
            return next((one for one in behind if one.network.name == described.port.network), None)
        return next(one for one in self.example.stations if interface_name(one) == described.name)

    def _send_example(self, example: Example) -> None:
        sender, receiver = self._station(example.sender), self._station(example.receiver)
        if sender is None or receiver is None or example.is_relayed:
            self.counts["examples that need the outside"] += 1
            return
        source, destination = _addresses_of(example)
        if self._has_affinity(receiver, destination, example.packet.port):
            self.counts["examples that need the other targets to fail"] += 1
            return
        mac = (
            self.experiment.gateway_macs[sender.network]
            if example.arrives_as
            else self._mac_towards(sender, receiver)
        )
        is_multicast = destination.is_multicast or destination == IPV4_BROADCAST
        protocol = {1: "icmp", 6: "tcp", 17: "udp", 58: "icmpv6"}[example.packet.protocol]
        port = example.packet.port if example.packet.has_port else None
        packet = Packet(
            sender.mac,
            BROADCAST if is_multicast else mac,
            protocol,
            source,
            destination,
            port,
            own_tags(sender),
        )
        if receiver.network.router and sender.network is not receiver.network:
            _, target, _ = example.arrives_as or (0, example.destination, 0)
            self._claim(receiver, ip_address(address_text(target)))
        self.experiment.deliver((sender, packet, {station_place(receiver)}))

    def _claim(self, station: Station, address: Address) -> None:
        """Let a station stand in for the undeclared machine of an example, by asking for its gateway."""
        for subnet, gateway in zip(station.network.subnets, station.network.gateways, strict=True):
            if address in subnet and address not in station.addresses:
                protocol = "arp" if address.version == 4 else "neighbour solicitation"
                request = Packet(station.mac, BROADCAST, protocol, address, gateway, None, own_tags(station))
                self.experiment.send(station, request)

    def _has_affinity(self, receiver: Station, address: Address, port: int) -> bool:
        """Check for a port forward that may send every connection of a client to another target."""
        return receiver.is_checked and any(
            (router["nat"], forward["port"], forward.get("affinity")) == (str(address), port, "client")
            for router in self.example.document["routers"].values()
            for forward in router.get("forwards", ())
        )

    def _apply(self, broken: Decided) -> None:
        """Check that the daemon reaches the same verdicts, and stores only the assertions that hold."""
        host = next(iter(self.experiment.world.hosts.values()))
        file = self.file.with_name("asserted.yaml")
        file.write_text(self._file_with({"never": [broken.keys]}))
        with pytest.raises(AssertionError, match=r"expect\.never\[0\]: the assertion .* is broken"):
            host.cli("apply", str(file), "--yes")
        file.write_text(self._file_with(self.holding))
        host.cli("apply", str(file), "--yes")
        with rest(host.api_socket) as http:
            results = http.get(f"/topologies/{TOPOLOGY_NAME}:verify?limit=1").json()["assertions"]
        assert [result["status"] for result in results] == ["holds"] * sum(map(len, self.holding.values()))


def _addresses_of(example: Example) -> tuple[Address, Address]:
    return ip_address(address_text(example.source)), ip_address(address_text(example.destination))


def _exchanges(client: socket.socket, server: socket.socket, destination: tuple[str, int]) -> bool:
    try:
        if client.type == socket.SOCK_STREAM:
            server.listen()
            client.connect(destination)
            server.accept()[0].close()
        else:
            client.sendto(b"request", destination)
            server.sendto(b"reply", server.recvfrom(100)[1])
            client.recv(100)
    except OSError:
        return False
    return True
