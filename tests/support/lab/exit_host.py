"""Gives a lab host a provider, and checks a router that reaches the outside through that host."""

from contextlib import contextmanager
from functools import partial

from tests.support.scenarios.rented_server import (
    FAR4,
    FAR6,
    HOST4,
    HOST_SETUP,
    PROVIDER,
    PROVIDER_SETUP,
    ask,
    datagrams_that_arrive,
    serving,
)
from tests.support.traffic.movable_connection import connection
from tests.support.waiting import until

NODE, NODE6 = "roamer", "2001:db8:2::11"
"""A movable namespace behind the router."""

TOPOLOGY = """
name: exit
hosts: {hosts}
networks:
  out: {{subnets: [10.7.0.0/24, "2001:db8:2::/64"], gateway: [10.7.0.1, "2001:db8:2::1"]}}
routers:
  edge: {{networks: out, through_host: {exit_host}, forwards: {{port: 8080, to: "roamer:80"}}}}
nodes:
  fabric: {{kind: overlay, hosts: all, port: 4791, bridge_prefix: out-, encryption: none}}
  roamer: {{kind: namespace, movable: true, bridge: out-{home},
    interfaces: {{eth0: {{network: out, ip: [10.7.0.11/24, "2001:db8:2::11/64"]}}}}}}
"""


def topology_text(hosts, exit_host, home):
    """Return a file for hosts such as 'hv1', whose tunnel addresses end in their numbers."""
    entries = (f"{host}: {{address: 192.0.2.{host[2:]}/24, underlay: eth1}}" for host in hosts)
    return TOPOLOGY.format(hosts=f"{{{', '.join(entries)}}}", exit_host=exit_host, home=home)


@contextmanager
def lab_provider(lab, host):
    lab.run(host, "ip", "netns", "add", PROVIDER)
    lab.run(host, "ip", "link", "add", "wan0", "type", "veth", "peer", "name", "down0", "netns", PROVIDER)
    lab.run(host, "ip", "netns", "exec", PROVIDER, "sh", "-ec", PROVIDER_SETUP)
    lab.run(host, "sh", "-ec", HOST_SETUP.replace("eth0", "wan0"))
    yield namespace(lab, host, PROVIDER)
    lab.run(host, "sh", "-ec", f"ip link delete wan0; ip netns delete {PROVIDER}")


def namespace(lab, host, name=""):
    return str(lab.machine(host).path(f"/run/netns/{name}" if name else "/proc/1/ns/net"))


def arrived_node(lab, host):
    """Return the namespace of the node, once a host has created it. `migrate` returns at the handover."""
    until(lambda: lab.succeeds(host, "ip", "-n", NODE, "route", "get", FAR4), f"{NODE} has arrived on {host}")
    return namespace(lab, host, NODE)


def check_paths(lab, provider, home):
    """Check both directions and both IP versions."""
    node = namespace(lab, home, NODE)
    with serving(provider, node):
        until(lambda: ask(node, FAR4, seconds=1).endswith(f"saw {HOST4}"), "IPv4 leaves through the host")
        until(lambda: ask(node, FAR6, seconds=1).endswith(f"saw {NODE6}"), "IPv6 is routed")
        assert ask(provider, HOST4, 8080, source=FAR4).endswith(f"saw {FAR4}")
        assert ask(provider, NODE6, source=FAR6).endswith(f"saw {FAR6}")


def check_hosts_are_closed(lab, hosts, home):
    for host in hosts:
        addresses = f"192.0.2.{host[2:]}", HOST4
        assert not datagrams_that_arrive(
            namespace(lab, home, NODE), namespace(lab, host), *addresses, port=7777
        )


def check_migrations(lab, provider, home, *destinations):
    """Check that a connection in each direction carries data after each migration of the namespace."""
    node = namespace(lab, home, NODE)
    with (
        connection(node, provider, FAR4, 81) as outbound,
        connection(provider, node, HOST4, 8080, server_port=80, server_moves=True) as inbound,
    ):
        for host in destinations:
            find_node = partial(arrived_node, lab, host)
            with outbound.moving(find_node), inbound.moving(find_node):
                lab.run(host, "vswitchctl", "migrate", NODE, "--to", host)
            assert outbound.downloads() and outbound.uploads() and inbound.downloads() and inbound.uploads()
