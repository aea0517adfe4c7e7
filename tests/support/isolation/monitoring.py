"""Adds mirrors, audit mode, health checks, sFlow and a capture to a generated topology."""

from collections.abc import Iterator, Sequence
from itertools import permutations, product
from random import Random
from typing import Any

from tests.support.isolation.generator import Generator, interface_name
from tests.support.isolation.model import (
    CHECKED_PORT,
    PROBE_PORTS,
    SFLOW_COLLECTOR,
    Example,
    Mirror,
    Router,
    Station,
    Translation,
)
from tests.support.isolation.oracle import acl_allows, rules_allow
from tests.support.isolation.packets import Packet


def generate_monitored(seed: int, hosts: Sequence[str], *, has_zones: bool = True) -> Example:
    """Return the example of a seed with additions. The random choices of the plain example stay the same."""
    return _MonitoredGenerator(seed, hosts, has_zones).generate()


class _MonitoredGenerator(Generator):
    def generate(self) -> Example:
        example = super().generate()
        endpoints = [station for station in example.stations if station.kind == "endpoint"]
        sensors = [self.add_sensor(number) for number in range(self.random.choice((1, 2)))]
        # At least one endpoint is not mirrored, and each sensor has a source.
        count = self.random.randint(2, max(3, len(endpoints) // 2))
        sources = self.random.sample(endpoints, count)
        for number, source in enumerate(sources):
            self.add_mirror(source, sensors[number % len(sensors)])
        audited = self.random.sample(endpoints, 2) if self.has_zones else []
        for station in audited:
            if not station.rules:
                self.add_acl(station)
            station.is_audited = self.interface_of(station)["audit"] = True
        for router in example.routers:
            if router.outside is not None:
                self.add_health_check(router)
        # Open vSwitch uses another datapath action if it samples every packet.
        self.document["sflow"] = {
            "collectors": "{}:{}".format(*SFLOW_COLLECTOR),
            "sampling": self.random.choice((1, 8, 8)),
        }
        example.captured = self.random.choice(endpoints)
        outbound_sources = [source for source in sources if source.mirror.copies("out")]
        for candidates in (sensors, outbound_sources, audited):
            self.ensure_sender(candidates)
        return example

    def interface_of(self, station: Station) -> dict[str, Any]:
        return self.document["nodes"][station.namespace]["interfaces"][station.device]

    def add_sensor(self, number: int) -> Station:
        """Add a sensor without port security, so that only its role as a sensor stops its packets."""
        tenant = self.random.choice(("red", "security"))
        network = self.declare_network(f"span{number}", tenant, [f"10.{70 + number}.0.0/24"])
        sensor = self.add_station(network, "sensor", self.choose_bridge())
        self.declare_interface(sensor)["port_security"] = False
        self.link(interface_name(sensor), sensor.bridge)
        return sensor

    def add_mirror(self, source: Station, sensor: Station) -> None:
        source.mirror = Mirror(sensor, self.random.choice(("in", "out", "both")))
        if all(member.host != sensor.host for member in self.example.members(source.network)):
            # The network needs no tunnel and could keep an MTU of 1500, but its copies must fit into one.
            self.document["networks"][source.network.name]["mtu"] = 1400
        self.interface_of(source)["mirror"] = {
            "to": interface_name(sensor),
            "direction": source.mirror.direction,
            "cross_tenant": source.network.tenant != sensor.network.tenant,
        }

    def add_health_check(self, router: Router) -> None:
        """Give the router's TCP port forward a second target and a health check."""
        (first,) = (entry for entry in router.translations if entry.protocol == "tcp")
        members = [station for network in router.networks for station in self.example.members(network)]
        tenant = first.target.network.tenant
        second = self.random.choice(
            [
                s
                for s in members
                if s.kind == "endpoint" and s.network.tenant == tenant and s is not first.target
            ]
        )
        router.translations.append(Translation(first.address, second, "tcp", CHECKED_PORT))
        first.target.is_checked = second.is_checked = True
        (forward,) = (
            entry for entry in self.document["routers"][tenant]["forwards"] if entry["protocol"] == "tcp"
        )
        forward["to"] = [interface_name(first.target), interface_name(second)]
        forward["check"] = self.random.choice(("tcp", "/healthz"))
        # A separate generator keeps the other choices of the selected seeds as they are.
        forward["affinity"] = Random(f"affinity {self.example.seed}").choice(("none", "client"))

    def ensure_sender(self, candidates: Sequence[Station]) -> None:
        """Let one of the candidates misbehave, unless one of them already does."""
        allowed = list(filter(self.may_send, candidates))
        if allowed and set(allowed).isdisjoint(self.example.senders):
            self.example.senders.append(self.random.choice(allowed))


def passed_by_audit(example: Example) -> Iterator[tuple[Station, Station, int]]:
    """Yield the sender, the receiver and the UDP port of packets that arrive only because of audit mode."""
    endpoints = [station for station in example.stations if station.kind == "endpoint"]
    for (sender, receiver), port in product(permutations(endpoints, 2), PROBE_PORTS):
        packet = Packet("", "", "udp", sender.addresses[0], receiver.addresses[0], port)
        sides = (sender, "out", packet), (receiver, "in", packet)
        is_passed = sender.network is receiver.network and all(acl_allows(*side) for side in sides)
        if is_passed and not all(rules_allow(*side) for side in sides):
            yield sender, receiver, port
