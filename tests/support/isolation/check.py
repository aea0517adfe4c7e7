"""Runs one example: applies the file, proves that the listeners work, sends probes and judges arrivals."""

import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, nullcontext
from dataclasses import replace
from ipaddress import ip_address, ip_network
from itertools import permutations
from pathlib import Path

import pytest
import yaml

from tests.support.isolation import dns_names
from tests.support.isolation.assertions import RandomAssertions
from tests.support.isolation.capture import capturing
from tests.support.isolation.generator import SITE_ROUTER, generate, generate_with_exits
from tests.support.isolation.listeners import (
    CAPTURE,
    UNDERLAY,
    Listeners,
    health_check_place,
    host_place,
    service_place,
    station_place,
    traces_on_host,
)
from tests.support.isolation.model import CONTROL_PORT, PROBE_PORTS, Address, Example, Network, Station
from tests.support.isolation.monitoring import generate_monitored, passed_by_audit
from tests.support.isolation.oracle import Place, Probe, find_violation, may_see_health_check
from tests.support.isolation.packets import DHCP_SERVER_PORT, Packet, build, parse, read_mark
from tests.support.isolation.probes import IPV4_BROADCAST, ProbeChooser, Targets, own_tags
from tests.support.isolation.world import MANAGEMENT_DEVICE, World
from tests.support.switch.upcalls import Upcalls
from tests.support.traffic.frames import BROADCAST
from tests.support.waiting import PATIENCE
from vswitchctl.runtime.time_scale import scaled

MAX_BATCH_FRAMES = 100
"""A barrier follows each batch, so that the socket buffers of Open vSwitch do not overflow."""

UNDERLAY_SUBNET = ip_network("192.0.2.0/24")

RESEND_INTERVAL = scaled(0.2)

Control = tuple[Station, Packet, set[Place]]
"""A positive control consists of a sender, an allowed packet, and the places that the packet must reach."""


def check_isolation(
    world: World,
    seed: int,
    directory: Path,
    *,
    has_zones: bool = True,
    is_monitored: bool = False,
    has_exits: bool = False,
    has_names: bool = False,
) -> None:
    """Fail if a packet arrives that the seed's topology forbids."""
    make = generate_monitored if is_monitored else generate_with_exits if has_exits else generate
    make = dns_names.generate_with_names if has_names else make
    example = make(seed, list(world.hosts), has_zones=has_zones)
    assert bool(example.exits) == has_exits, "choose a seed whose topology has a router"
    file = directory / "isolation.yaml"
    file.write_text(yaml.safe_dump(example.document, default_flow_style=None, sort_keys=False, width=160))
    print(f"Seed {seed} generates this topology file:\n{file.read_text()}")  # pytest shows it on a failure.
    with world.applied(example, file), closing(Listeners()) as listeners:
        experiment = _Experiment(world, example, listeners)
        experiment.prove_listeners()
        if has_names:
            experiment.prove_names()
        assertions = RandomAssertions(experiment, file)
        assertions.check_always()
        with experiment.monitored() if is_monitored else nullcontext():
            for sender in example.senders:
                experiment.misbehave(sender)
        violations = experiment.violations()
        world.flush_linux_bridges()
        assertions.check_never()
        print(f"The stations sent {len(experiment.probes)} packets, with {len(listeners.arrivals)} arrivals.")
    if violations:
        pytest.fail("\n".join([f"Isolation is violated with seed {seed}:", *violations]), pytrace=False)


class _Experiment:
    def __init__(self, world: World, example: Example, listeners: Listeners) -> None:
        self.world = world
        self.example = example
        self.listeners = listeners
        self.services = world.services(example)
        listeners.listen_everywhere(world, example, self.services)
        self.upcalls = Upcalls()
        self.probes: list[Probe] = []
        """The number in the mark of a packet is an index into this list."""
        for station, sock in listeners.sockets.items():
            station.mac = sock.getsockname()[4].hex(":")
        self.mac_owners: dict[str, str] = {}
        self.host_macs: dict[tuple[str, str], str] = {}
        self.gateway_macs: dict[Network, str] = {}
        self.host_addresses: set[Address] = set()
        self.addresses = {address for router in example.routers for address in router.outer_addresses}
        self.read_devices()

    def read_devices(self) -> None:
        """Read every MAC and IP address from the kernel, including those of the product's own devices."""
        namespaces = {name: host.namespace for name, host in self.world.hosts.items()}
        namespaces |= {service.name: service.namespace for service in self.services}
        namespaces |= self.world.health_check_namespaces()
        namespaces |= {
            station.namespace: self.world.namespace_of(station) for station in self.listeners.sockets
        }
        for name, namespace in namespaces.items():
            for device in namespace.devices():
                if device["link_type"] != "ether":
                    continue
                self.mac_owners[device["address"]] = f"{name}:{device['ifname']}"
                addresses = {ip_address(entry["local"]) for entry in device["addr_info"]}
                # The link-local addresses of stations would double the probes, and ff02::1 reaches them all.
                is_station = any(name == station.namespace for station in self.listeners.sockets)
                self.addresses |= {a for a in addresses if not (is_station and a.is_link_local)}
                if name in self.world.hosts:
                    self.host_macs[name, device["ifname"]] = device["address"]
                    self.host_addresses |= addresses
                    is_shared = device["ifname"] == "mgmt0" or any(
                        one in UNDERLAY_SUBNET for one in addresses
                    )
                    for host in self.world.hosts if is_shared else [name]:
                        self.example.guarded_addresses.setdefault(host, set()).update(addresses)

    def send(self, sender: Station, packet: Packet) -> int:
        """Send a packet with a new mark, and return the number in the mark."""
        self.probes.append(Probe(sender, sender.mac, packet))
        self.listeners.sockets[sender].send(build(packet, len(self.probes) - 1))
        return len(self.probes) - 1

    def wait(self, is_done: Callable[[], object]) -> bool:
        """Receive packets until the condition holds. Return False if it is time to send again."""
        deadline = time.monotonic() + RESEND_INTERVAL
        while not is_done():
            if (remaining := deadline - time.monotonic()) <= 0:
                return False
            self.listeners.receive(remaining)
        return True

    def deliver(self, control: Control) -> None:
        """Send an allowed packet repeatedly until it has reached all its places."""
        sender, packet, places = control
        numbers, deadline = [], time.monotonic() + PATIENCE

        def missing() -> set[Place]:
            return places.difference(*(self.listeners.places_reached[number] for number in numbers))

        while missing():
            names = sorted(place.name for place in missing())
            assert time.monotonic() < deadline, f"the allowed packet ({packet}) of {sender} missed {names}"
            numbers.append(self.send(sender, packet))
            self.wait(lambda: not missing())

    def control_packet(self, sender: Station, mac: str, destination: Address) -> Packet:
        source = next(address for address in sender.addresses if address.version == destination.version)
        return Packet(sender.mac, mac, "udp", source, destination, CONTROL_PORT, own_tags(sender))

    def resolve_gateway(self, network: Network) -> None:
        """Learn the MAC address of a gateway by ARP, because no device of the kernel has that address."""
        station, gateway = self.example.members(network)[0], network.gateways[0]
        request = replace(self.control_packet(station, BROADCAST, gateway), protocol="arp", port=None)
        deadline = time.monotonic() + PATIENCE

        def replies() -> list[Packet]:
            packets = self.listeners.address_replies[station]
            return [packet for packet in packets if packet.source == gateway]

        while not replies():
            assert time.monotonic() < deadline, f"the gateway of {network.name} does not reply to ARP"
            self.send(station, request)
            self.wait(replies)
        self.gateway_macs[network] = replies()[0].source_mac
        self.mac_owners[self.gateway_macs[network]] = f"the gateway of {network.name}"
        self.addresses.update(network.gateways)

    def broadcast_control(self, sender: Station) -> Control:
        """Return a broadcast for the sender's network. It follows earlier frames, so it is also a barrier."""
        neighbours = [station for station in self.example.members(sender.network) if station is not sender]
        places = set(map(station_place, neighbours))
        if (membership := self.example.host_membership) and membership.network is sender.network:
            places.add(host_place(membership.host, membership.device, "veth", membership.network))
        if any(station.host != sender.host for station in neighbours):
            places.add(UNDERLAY)
        for station in (sender, *neighbours):
            if station.mirror and station.mirror.copies("out" if station is sender else "in"):
                places.add(station_place(station.mirror.sensor))
        return sender, self.control_packet(sender, BROADCAST, IPV4_BROADCAST), places

    def host_controls(self) -> Iterator[Control]:
        """Yield packets that prove that each host receives datagrams and forwards packets."""
        for host, station in self.world.management_stations.items():
            mac, network = self.host_macs[host, MANAGEMENT_DEVICE], station.network
            packet = self.control_packet(station, mac, network.gateways[0])
            yield station, packet, {host_place(host, MANAGEMENT_DEVICE, "veth", network)}
            packet = replace(packet, source=network.addresses(3)[0], destination=station.addresses[0])
            yield station, packet, {station_place(station)}

    def router_controls(self) -> Iterator[Control]:
        """Yield packets that prove that the probes to a gateway are routed and translated."""
        for router in self.example.routers:
            endpoints = [self.example.members(network)[0] for network in router.networks]
            routes = [
                (sender, address, receiver)
                for sender, receiver in permutations(endpoints, 2)
                for address in receiver.addresses[: len(sender.addresses)]
            ]
            if router.outside is not None:
                (site_router,) = (s for s in self.example.stations if s.namespace == SITE_ROUTER)
                routes.append((endpoints[0], site_router.addresses[0], site_router))
                routes += [
                    (site_router, entry.address, entry.target)
                    for entry in router.translations
                    if entry.protocol != "tcp"
                ]
            for sender, address, receiver in routes:
                packet = self.control_packet(sender, self.gateway_macs[sender.network], address)
                yield sender, packet, {station_place(receiver)}

    def prove_listeners(self) -> None:
        """Check that every listener receives allowed packets, so that silence means isolation."""
        for station in self.example.stations:
            self.deliver(self.broadcast_control(station))
        for router in self.example.routers:
            for network in filter(None, (*router.networks, router.outside)):
                self.resolve_gateway(network)
        for control in (*self.host_controls(), *self.router_controls()):
            self.deliver(control)
        self.prove_services()
        self.prove_exits()

    def prove_exits(self) -> None:
        """Check that a default gateway receives what each router with `through_host` sends out."""
        for router in self.example.exits:
            self.prove_exit(self.example.members(router.networks[0])[0], ip_address("198.51.100.80"))

    def prove_exit(self, sender: Station, address: Address, port: int = CONTROL_PORT) -> None:
        packet = replace(self.control_packet(sender, self.gateway_macs[sender.network], address), port=port)
        gateways, numbers = set(map(station_place, self.example.default_gateways)), []

        def has_arrived() -> bool:
            if any(gateways & self.listeners.places_reached[number] for number in numbers):
                return True
            numbers.append(self.send(sender, packet))
            return False

        self.repeat_until(has_arrived, "a packet for the outside leaves the exit host", [sender])

    def prove_names(self) -> None:
        """Look up the name of the rules, and check that its one outside address is open."""
        users = dns_names.name_users(self.example)
        assert users, "choose a seed with a sender behind a router"
        outside = {address for gateway in self.example.default_gateways for address in gateway.addresses}
        dns_names.look_up_everything(self.world, self.example, self.addresses - outside)
        for sender in users:
            self.prove_exit(sender, dns_names.SERVER, PROBE_PORTS[0])

    def prove_services(self) -> None:
        """Check that the listener in each DHCP service receives the requests of the network's endpoints."""
        clients = [s for s in self.example.stations if s.kind == "endpoint" and s.network.has_dhcp]
        assert {client.network for client in clients} == {service.network for service in self.services}
        deadline = time.monotonic() + PATIENCE

        def missing() -> set[Place]:
            return set(map(service_place, self.services)).difference(*self.listeners.places_reached.values())

        while missing():
            assert time.monotonic() < deadline, f"no DHCP request reached {[p.name for p in missing()]}"
            for client in clients:
                request = self.control_packet(client, BROADCAST, IPV4_BROADCAST)
                self.send(client, replace(request, port=DHCP_SERVER_PORT))
            self.wait(lambda: not missing())

    def repeat_until(self, is_done: Callable[[], object], what: str, senders: Sequence[Station] = ()) -> None:
        """Receive packets until the condition holds, while the senders repeat their broadcasts."""
        deadline = time.monotonic() + PATIENCE
        while not is_done():
            assert time.monotonic() < deadline, f"not within {PATIENCE} s: {what}"
            for sender in senders:
                self.deliver(self.broadcast_control(sender))
            self.wait(is_done)

    def unicast_control(self, sender: Station, receiver: Station, port: int = CONTROL_PORT) -> Control:
        """Return a datagram within a network, which must reach its receiver and the sensors of both ends."""
        ends = (sender, "out"), (receiver, "in")
        sensors = [
            end.mirror.sensor for end, direction in ends if end.mirror and end.mirror.copies(direction)
        ]
        packet = replace(self.control_packet(sender, receiver.mac, receiver.addresses[0]), port=port)
        return sender, packet, set(map(station_place, (receiver, *sensors)))

    def prove_health_checks(self) -> None:
        """Wait until each target is checked and replies. The stations later forge the checks' MAC address."""
        targets = {station_place(station) for station in self.example.stations if station.is_checked}
        namespaces = set(map(health_check_place, self.world.health_check_namespaces()))
        assert bool(targets) == bool(namespaces)
        self.repeat_until(
            lambda: targets <= dict(self.listeners.health_checks()).keys(), "each target is checked"
        )
        self.repeat_until(lambda: namespaces <= self.listeners.unmarked_tcp.keys(), "the targets reply")
        for place, packet in self.listeners.health_checks():
            if place in targets:
                self.mac_owners[packet.source_mac] = f"the health checks of {place.network.name}"

    @contextmanager
    def monitored(self) -> Iterator[None]:
        """Prove that mirrors, audit mode, health checks and sFlow work, and run a capture around a block."""
        example = self.example
        self.prove_health_checks()
        with capturing(self.world, example.captured) as frames:
            for network in example.networks:
                for sender, receiver in permutations(example.members(network), 2):
                    self.deliver(self.unicast_control(sender, receiver))
            for sender, receiver, port in passed_by_audit(example):
                self.deliver(self.unicast_control(sender, receiver, port))
            yield
            first_barrier, members = len(self.probes), example.members(example.captured.network)

            def has_caught_up() -> bool:
                numbers = (number for frame in frames if (number := read_mark(frame) or 0) >= first_barrier)
                return {self.probes[number].sender for number in numbers} >= set(members)

            self.repeat_until(has_caught_up, "the capture has packets of both directions", members)
        for frame in frames:
            self.listeners.record_frame(frame, parse(frame), CAPTURE)
        hosts = {station.host for station in example.stations if station.kind != "sensor"}
        self.repeat_until(
            lambda: hosts <= self.listeners.sampling_hosts, "each host samples", example.stations
        )
        self.listeners.receive(0)

    def misbehave(self, sender: Station) -> None:
        networks = [station.network for station in self.example.sharing_device(sender)]
        targets = Targets(
            macs=sorted(self.mac_owners, key=self.mac_owners.get),
            gateway_macs=[self.gateway_macs[network] for network in networks if network in self.gateway_macs],
            addresses=sorted(self.addresses, key=str),
            host_addresses=sorted(self.host_addresses, key=str),
            tunnel_addresses=self.world.tunnel_addresses(),
        )
        packets = ProbeChooser(self.example, sender, sender.mac, targets).choose()
        # No packet of a sensor arrives, so the barriers come from a source, through the sensor's switch.
        pacer = next(iter(self.example.sources(sender, "out")), sender)
        for source in self.example.sources(sender, "in")[:1]:
            pacer = next(station for station in self.example.members(source.network) if station is not source)
        for start in range(0, len(packets), MAX_BATCH_FRAMES):
            for packet in packets[start : start + MAX_BATCH_FRAMES]:
                self.send(sender, packet)
            self.upcalls.wait()
            self.deliver(self.broadcast_control(pacer))
        # A leaked packet can still be on its way through a host, a service or another network.
        for control in (*self.host_controls(), *map(self.broadcast_control, self.example.stations)):
            self.deliver(control)
        self.upcalls.wait()
        self.listeners.receive(0)
        assert self.upcalls.dropped() == 0, "some probes never reached the switch"

    def violations(self) -> list[str]:
        """Return one description for each combination of a broken rule, a sender and a place."""
        groups = defaultdict(list)
        for arrival in self.listeners.arrivals:
            probe = self.probes[arrival.number]
            if reason := find_violation(
                self.example, probe, arrival, self.listeners.places_reached[arrival.number]
            ):
                groups[reason, str(probe.sender), arrival.place.name].append(arrival)
        descriptions = []
        for (reason, sender, place), arrivals in sorted(groups.items()):
            arrival = arrivals[0]
            packet = self.probes[arrival.number].packet
            lines = [f"* {reason}: from {sender} to {place}, {len(arrivals)} times"]
            lines.append(f"    sent:    {self.describe([packet])}")
            lines += [f"    arrived: {self.describe(arrival.headers)}"] if arrival.headers else []
            lines.append(f"    frame:   {build(packet, arrival.number).hex()}")
            descriptions.append("\n".join(lines))
        descriptions += [
            f"* a health check reached {place.name}: {self.describe([packet])}"
            for place, packet in self.listeners.health_checks()
            if not may_see_health_check(self.example, place, packet)
        ]
        return [*descriptions, *self.host_reactions()]

    def host_reactions(self) -> Iterator[str]:
        """Yield each sign that a host has processed the ARP or neighbour discovery packets of a sender."""
        for sender in self.example.senders:
            # A sensor receives copies of the replies that a host sends to the members of its network.
            replies = () if sender.kind == "sensor" else self.listeners.address_replies[sender]
            for mac in sorted({reply.source_mac for reply in replies} & set(self.host_macs.values())):
                yield f"* {self.mac_owners[mac]} replied to ARP or neighbour discovery from {sender}"
            for host in self.world.hosts.values():
                for line in traces_on_host(host, sender.mac):
                    yield f"* {host.name} learned from {sender}: {line}"

    def describe(self, headers: Sequence[Packet]) -> str:
        """Return the headers as text, with the name of the device that owns each MAC address."""
        text = " | ".join(map(str, headers))
        for mac, owner in self.mac_owners.items():
            text = text.replace(mac, f"{mac} [{owner}]")
        return text
