"""The seeds of the isolation property test cover the monitoring features, and the oracle detects leaks."""

import json
from collections.abc import Iterator

import pytest

from tests.support.isolation import seeds
from tests.support.isolation.generator import SITE_ROUTER
from tests.support.isolation.listeners import CAPTURE, station_place
from tests.support.isolation.model import Example, Mirror, Network, Rule, Station
from tests.support.isolation.monitoring import generate_monitored, passed_by_audit
from tests.support.isolation.oracle import Arrival, Place, Probe, find_violation, may_see_health_check
from tests.support.isolation.packets import Packet
from vswitchctl.topology import load_text

ALWAYS = {
    "sflow",
    "capture",
    "sensor sends",
    "source sends",
    "mirror in",
    "mirror out",
    "mirror across tenants",
}
WITH_ZONES = {"audit passes a packet", "audited endpoint sends", "filtered endpoint sends", "health check"}
RARE = {
    "two sensors",
    "shared flood",
    "mirror behind an ACL",
    "mirrored target",
    "captured source",
    "affinity",
}


def features(example: Example) -> Iterator[str]:
    sources = [station for station in example.stations if station.mirror]
    inbound = [source for source in sources if source.mirror.copies("in")]
    outbound = [source for source in sources if source.mirror.copies("out")]
    nat_hosts = {station.host for station in example.stations if station.namespace == SITE_ROUTER}
    conditions = {
        "sflow": "sflow" in example.document,
        "capture": example.captured,
        "captured source": example.captured in sources,
        "sensor sends": any(sender.kind == "sensor" for sender in example.senders),
        "source sends": set(outbound) & set(example.senders),
        "mirror in": inbound,
        "mirror out": outbound,
        "mirror across tenants": any(s.network.tenant != s.mirror.sensor.network.tenant for s in sources),
        "mirror across hosts": any(s.host != s.mirror.sensor.host for s in sources),
        "mirror behind an ACL": any(
            rule.direction == "in" for s in inbound if not s.is_audited for rule in s.rules
        ),
        "mirrored target": any(source.is_checked for source in sources),
        "two sensors": len({source.mirror.sensor for source in sources}) > 1,
        "shared flood": len({(s.network, s.mirror.sensor) for s in inbound}) < len(inbound),
        "audit passes a packet": any(passed_by_audit(example)),
        "audited endpoint sends": any(sender.is_audited for sender in example.senders),
        "filtered endpoint sends": any(sender.rules and not sender.is_audited for sender in example.senders),
        "health check": any(station.is_checked for station in example.stations),
        "affinity": '"affinity": "client"' in json.dumps(example.document),
        "health check across hosts": any(s.is_checked and s.host not in nat_hosts for s in example.stations),
    }
    return (name for name, holds in conditions.items() if holds)


@pytest.mark.parametrize(
    ("used_seeds", "hosts", "has_zones", "required"),
    [
        (seeds.ONE_HOST, ["host"], True, WITH_ZONES | RARE),
        (
            seeds.TWO_HOSTS,
            ["hv1", "hv2"],
            True,
            {*WITH_ZONES, *RARE, "mirror across hosts", "health check across hosts"},
        ),
        ([seeds.KERNEL_TWO_HOSTS], ["hv1", "hv2"], False, {"mirror across hosts"}),
    ],
)
def test_the_seeds_cover_each_feature(
    used_seeds: list[int], hosts: list[str], has_zones: bool, required: set[str]
) -> None:
    examples = [generate_monitored(seed, hosts, has_zones=has_zones) for seed in used_seeds]
    for example in examples:
        load_text(json.dumps(example.document), "json").require()
    assert (ALWAYS | required).difference(*map(features, examples)) == set()


def test_the_oracle_accepts_only_the_declared_copies() -> None:
    network = Network("web", "red", [])
    client, server, other = (
        Station(name, network, [], "endpoint", "host", mac=f"02:00:00:00:00:0{name}") for name in "abc"
    )
    sensor = Station("ids", Network("span", "red", []), [], "sensor", "host")
    example = Example(0, {}, stations=[client, server, other, sensor], captured=server)
    server.mirror, at_sensor = Mirror(sensor, "in"), station_place(sensor)

    def is_allowed(sender: Station, receiver: Station, place: Place) -> bool:
        packet = Packet(sender.mac, receiver.mac, "ethernet")
        probe, reached = Probe(sender, sender.mac, packet), {station_place(receiver), place}
        return find_violation(example, probe, Arrival(0, place, (packet,)), reached) is None

    assert is_allowed(client, server, at_sensor)
    assert not is_allowed(server, client, at_sensor) and not is_allowed(client, other, at_sensor)
    assert not is_allowed(sensor, sensor, at_sensor)
    assert is_allowed(server, client, CAPTURE) and not is_allowed(client, other, CAPTURE)

    client.rules, client.is_audited = [Rule("out", "deny")], True
    other.rules = [Rule("in", "deny")]
    assert is_allowed(client, server, station_place(server))
    assert not is_allowed(client, other, station_place(other))

    server.is_checked, check = True, Packet("router", server.mac, "tcp")
    seen_by = [s for s in example.stations if may_see_health_check(example, station_place(s), check)]
    assert seen_by == [server, sensor]
