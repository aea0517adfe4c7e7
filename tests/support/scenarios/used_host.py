"""A rented server that already has servers and a management network, and a record of what reaches what."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.support.commands import run
from tests.support.scenarios.rented_server import (
    FAR4,
    FAR6,
    HOST,
    HOST4,
    HOST6,
    PROVIDER,
    ask,
    provider,
    serving,
)

OFFICE, OFFICE4, OFFICE6, HOST_IN_OFFICE = "office", "192.168.50.2", "fd00:50::2", "192.168.50.1"

TOPOLOGY = """
name: t
networks: {web: {subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"]}}
routers: {edge: {networks: web, through_host: true, forwards: {port: 8080, to: "web1:80"}}}
nodes:
  br-a: {kind: bridge}
  web1:
    {kind: namespace, bridge: br-a, interfaces: {eth0: {network: web, ip: [10.1.0.11/24, "fd00:1::11/64"]}}}
"""

OFFICE_SETUP = f"""
ip link add eth1 up type veth peer name eth0 netns {OFFICE}
ip address add {HOST_IN_OFFICE}/24 dev eth1; ip address add fd00:50::1/64 dev eth1 nodad
ip -n {OFFICE} link set eth0 up
ip netns exec {OFFICE} ethtool -K eth0 tx off
ip -n {OFFICE} address add {OFFICE4}/24 dev eth0; ip -n {OFFICE} address add {OFFICE6}/64 dev eth0 nodad
ip -n {OFFICE} route add default via {HOST_IN_OFFICE}; ip -n {OFFICE} route add default via fd00:50::1
ip -n {PROVIDER} route add 192.168.50.0/24 via {HOST4}; ip -n {PROVIDER} route add fd00:50::/64 via {HOST6}
"""

PATHS_OF_THE_HOST = (
    *((HOST, address, 80) for address in (FAR4, FAR6, OFFICE4, OFFICE6)),
    *((PROVIDER, address, 80) for address in (HOST4, HOST6, OFFICE4, OFFICE6)),
    *((PROVIDER, address, 22) for address in (HOST4, HOST6)),
    *((OFFICE, address, 80) for address in (HOST_IN_OFFICE, FAR4, FAR6)),
    (PROVIDER, HOST4, 8080),
)
PATHS_OF_THE_VM = tuple(("web1", address, 80) for address in (FAR4, FAR6, OFFICE4, OFFICE6, HOST4, HOST6))


@contextmanager
def used_host():
    with provider():
        run("ip", "netns", "add", OFFICE)
        try:
            run("sh", "-ec", OFFICE_SETUP)
            with serving(HOST, PROVIDER, OFFICE), serving(HOST, port=22):
                yield
        finally:
            run("ip", "link", "delete", "eth1")
            run("ip", "netns", "delete", OFFICE)


@contextmanager
def foreign_forwarding():
    """Turn forwarding on as libvirt and Docker do."""
    run("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
    try:
        yield
    finally:
        run("sysctl", "-qw", "net.ipv4.ip_forward=0", "net.ipv6.conf.all.forwarding=0")


def record(*paths):
    """Try the connections at the same time, and return what the servers of the open ones reply."""
    with ThreadPoolExecutor(len(paths)) as threads:
        replies = list(threads.map(lambda path: ask(*path, seconds=1.5), paths))
    return {path: reply for path, reply in zip(paths, replies, strict=True) if reply}


def problems(stack):
    return json.loads(stack.call("status", "--json").stdout)["problems"]


def reload_saved_ruleset(file):
    """Save all tables, and load them in an empty namespace as at a boot, and then here as at a reload."""
    file.write_text("flush ruleset\n" + run("nft", "list", "ruleset"))
    run("unshare", "--net", "nft", "-f", str(file))
    run("nft", "-f", str(file))
