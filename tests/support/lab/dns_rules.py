"""Checks a rule with a DNS name for a namespace that moves between the hosts of a lab."""

from contextlib import contextmanager
from functools import partial

import yaml

from tests.support.lab import exit_host
from tests.support.lab.exit_host import NODE, namespace
from tests.support.scenarios.changing_resolver import (
    RESOLVER,
    TAKE_POOLS,
    ChangingResolver,
    look_up,
)
from tests.support.scenarios.rented_server import FAR4, PROVIDER, ask, serving
from tests.support.traffic.movable_connection import connection
from tests.support.waiting import until

NAME, SERVICE = "updates.example.org", "10.7.0.1"
RULE = {"direction": "out", "action": "allow", "protocol": "tcp", "ports": [80, 81], "to": {"dns": NAME}}


def topology_text(hosts, exit_name, home):
    document = yaml.safe_load(exit_host.topology_text(hosts, exit_name, home))
    document["networks"]["out"]["dhcp"] = {"resolvers": RESOLVER, "forward": "listed"}
    document["acls"] = {"updates": [RULE]}
    document["nodes"][NODE]["interfaces"]["eth0"]["acls"] = "updates"
    return yaml.safe_dump(document)


@contextmanager
def update_servers(lab, hosts, exit_name, resolver=None):
    """Give the hosts a resolver and one of them a provider, and yield the provider's namespace."""
    with (
        exit_host.lab_provider(lab, exit_name) as provider,
        (resolver or ChangingResolver()).running(*(namespace(lab, host) for host in hosts)),
        serving(provider),
    ):
        lab.run(exit_name, "ip", "netns", "exec", PROVIDER, "sh", "-ec", TAKE_POOLS)
        yield provider


def reached_address(lab, home):
    """Look the name up, check that only its address is open, and return that address."""
    node = namespace(lab, home, NODE)
    (address,) = look_up(node, SERVICE, NAME)
    until(lambda: ask(node, address, seconds=1), f"{address} is reached")
    assert not ask(node, FAR4, seconds=1)
    return address


def check_migrations(lab, provider, home, *destinations):
    """Check that a download goes on, and that addresses which were looked up on other hosts stay open."""
    addresses = [reached_address(lab, home)]
    with connection(namespace(lab, home, NODE), provider, addresses[0], 81) as opened:
        for host in destinations:
            with opened.moving(partial(exit_host.arrived_node, lab, host)):
                lab.run(host, "vswitchctl", "migrate", NODE, "--to", host)
            assert opened.downloads()
            for address in addresses:
                assert ask(namespace(lab, host, NODE), address)
            addresses.append(reached_address(lab, host))
    return addresses
