"""Adds rules with a DNS name to an example. Their resolver replies with every address of the probes."""

from ipaddress import ip_address, ip_network

from tests.support.isolation.generator import generate_with_exits
from tests.support.isolation.model import CONTROL_PORT, Rule
from tests.support.scenarios.changing_resolver import RESOLVER, ChangingResolver, look_up

NAME, SERVER = "updates.example.org", ip_address("198.51.100.90")
"""Of the addresses that the probes use, a rule may open only the server's."""

EXAMPLE_ADDRESSES = tuple(map(ip_address, ("203.0.113.5", "2001:db8:ffff::5")))
"""The example of a broken assertion assumes that a reply has opened one of these."""


def generate_with_names(seed, hosts, *, has_zones=True):
    """Return the example of a seed, in which each sender behind a router may reach little but the name."""
    example = generate_with_exits(seed, hosts, has_zones=has_zones)
    document = example.document
    document["acls"]["names"] = [
        {"direction": "out", "action": "allow", "to": {"dns": NAME}},
        {"direction": "out", "action": "allow", "protocol": "udp", "ports": CONTROL_PORT},
    ]
    for station in name_users(example):
        station.network.has_dhcp = True
        document["networks"][station.network.name]["dhcp"] = {"resolvers": RESOLVER}
        interface = document["nodes"][station.namespace]["interfaces"][station.device]
        interface["acls"] = ["names", *filter(None, [interface.get("acls")])]
        station.rules[:0] = (
            Rule("out", "allow", peers=(ip_network(SERVER),)),
            Rule("out", "allow", "udp", CONTROL_PORT),
        )
    return example


def name_users(example):
    return [one for one in example.senders if one.kind == "endpoint" and one.network.router in example.exits]


def look_up_everything(world, example, addresses):
    """Let each user of the name look it up, and get all these addresses."""
    resolver = ChangingResolver()
    resolver.records[NAME] = [
        f"{NAME}. 600 {'A' if address.version == 4 else 'AAAA'} {address}"
        for address in {SERVER, *EXAMPLE_ADDRESSES, *addresses}
    ]
    with resolver.running(*(str(host.namespace.file) for host in world.hosts.values())):
        for station in name_users(example):
            node, service = str(world.namespace_of(station).file), str(station.network.gateways[0])
            found = [one for kind in ("A", "AAAA") for one in look_up(node, service, NAME, kind, tcp=True)]
            assert len(found) == len(resolver.records[NAME])
