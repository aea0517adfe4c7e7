"""The table of faults: next hops, NAT and gateways."""

import sys

import pytest

from tests.support.lab.fault_table import BrokenPath, Fault, check_fault
from tests.support.lab.labs import Lab
from tests.support.lab.site import Site
from tests.support.waiting import until

pytestmark = pytest.mark.alone

TOPOLOGY = """
name: edge
hosts: {hv1: {}, hv2: {}}
tenants: {shop: {}, site: {}}
networks:
  web: {tenant: shop, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"]}
  wan: {tenant: site, subnets: [198.51.100.0/24], gateway: 198.51.100.2}
routers:
  shop:
    tenant: shop
    networks: [web]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}, {to: "::/0", via: "fd00:1::254"}]
    nat: 198.51.100.10
nodes:
  br-hv1: {kind: bridge, host: hv1}
  br-hv2: {kind: bridge, host: hv2}
  rack: {kind: lan, interface: eno1, trunk: {web: 101, wan: 104}}
  web-1:
    kind: namespace
    tenant: shop
    interfaces: {eth0: {network: web, ip: [10.1.0.11/24, "fd00:1::11/64"]}}
  web-2: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}
links:
  - {ends: [br-hv1, rack]}
  - {ends: [br-hv2, rack]}
  - {ends: ["web-1:eth0", br-hv1]}
  - {ends: ["web-2:eth0", br-hv2]}
"""
OUTSIDE_IPV4, OUTSIDE_IPV6 = "203.0.113.1", "2001:db8::1"

SEND_FROM_PORTS = f"""
import socket, sys
for port in range(int(sys.argv[1]), int(sys.argv[2]) + 1):
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.bind(("", port))
        client.connect(("{OUTSIDE_IPV4}", 9))
        client.settimeout(1)
        client.send(b"request")
        try:
            client.recv(1)
        except ConnectionRefusedError:
            print("refused")
        except TimeoutError:
            break
"""
"""Sends a datagram from each port of a range to a closed port outside, until no ICMP error comes back."""


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    file = tmp_path_factory.mktemp("faults") / "edge.yaml"
    file.write_text(TOPOLOGY)
    with Lab(file).running() as lab:
        site = Site(lab)
        site.start()
        site.machine("router4", 104, "198.51.100.1/24", f"{OUTSIDE_IPV4}/32")
        site.machine("router6", 101, "fd00:1::254/64", f"{OUTSIDE_IPV6}/128")
        site.run("ip", "netns", "exec", "router4", "sysctl", "-qw", "net.ipv4.icmp_ratemask=0")
        yield lab


def pings(address):
    return lambda lab: lab.succeeds("hv1", "ip", "netns", "exec", "web-1", "ping", "-c1", "-w2", address)


def set_router(name, state):
    """Return a function that disconnects or connects a router at the physical switch."""
    return lambda lab: Site(lab).run("ip", "link", "set", name, state)


def replies(lab, host, node, first_port, last_port):
    argv = (sys.executable, "-c", SEND_FROM_PORTS, str(first_port), str(last_port))
    return lab.run(host, "ip", "netns", "exec", node, *argv).count("refused")


def fill_nat_pool(lab):
    """Use all ports of a range. Open vSwitch translates the ports from 600 to 1023 only among themselves."""
    flush_connections(lab)
    assert replies(lab, "hv1", "web-1", 600, 1023) == 424
    assert not nat_works(lab)


def nat_works(lab):
    return replies(lab, "hv2", "web-2", 700, 700) == 1


def flush_connections(lab):
    command = "ovs-appctl --target /run/vswitchctl/ovs/ovs-vswitchd.*.ctl dpctl/flush-conntrack"
    for host in ("hv1", "hv2"):
        lab.run(host, "sh", "-c", command)


def drop_heartbeats(lab):
    """Make the physical switch drop the heartbeats that hv1 sends."""
    Site(lab).run("tc", "qdisc", "add", "dev", "uplink1-0", "ingress")
    match = ("u32", "match", "ether", "dst", "01:23:20:00:00:30")
    drop = ("action", "mirred", "egress", "redirect", "dev", "lo")
    Site(lab).run("tc", "filter", "add", "dev", "uplink1-0", "ingress", "protocol", "all", *match, *drop)


TO_OUTSIDE = BrokenPath(trace=("web-1", OUTSIDE_IPV4), verify=("edge",))

FAULTS = (
    Fault(
        name="a dead IPv4 next hop",
        inject=set_router("router4", "down"),
        repair=set_router("router4", "up"),
        works=pings(OUTSIDE_IPV4),
        kind="next-hop",
        host="hv2",
        words=("next hop 198.51.100.1", "ARP"),
        paths=(TO_OUTSIDE,),
    ),
    Fault(
        name="a dead IPv6 next hop",
        inject=set_router("router6", "down"),
        repair=set_router("router6", "up"),
        works=pings(OUTSIDE_IPV6),
        kind="next-hop",
        host="hv1",
        words=("next hop fd00:1::254", "neighbour solicitations"),
        working_paths=(TO_OUTSIDE,),
    ),
    Fault(
        name="a full NAT pool",
        inject=fill_nat_pool,
        repair=flush_connections,
        works=nat_works,
        kind="nat",
        host="hv1",
        words=("router shop", "NAT pool 198.51.100.10 has no free port"),
        paths=(TO_OUTSIDE,),
    ),
    Fault(
        name="a physical switch that drops heartbeats",
        inject=drop_heartbeats,
        repair=lambda lab: Site(lab).run("tc", "qdisc", "del", "dev", "uplink1-0", "ingress"),
        works=pings("10.1.0.12"),
        breaks=False,
        kind="gateway",
        host="hv2",
        words=("both perform NAT", "no heartbeats from host hv1"),
        working_paths=(TO_OUTSIDE,),
    ),
)


@pytest.mark.parametrize("fault", FAULTS, ids=str)
def test_the_fault_is_reported_and_cleared(lab, fault):
    check_fault(lab, fault)


def test_a_trace_stops_at_a_dead_ipv6_next_hop(lab):
    """The table cannot check this path, because verify follows no route that leaves without NAT."""
    trace = ("hv1", "vswitchctl", "trace", "web-1", OUTSIDE_IPV6)
    until(lambda: lab.succeeds(*trace), "the trace arrives")
    set_router("router6", "down")(lab)
    try:
        until(lambda: not lab.succeeds(*trace), "the trace fails")
        assert "next hop fd00:1::254 in network web does not reply" in " ".join(lab.output(*trace).split())
        warning = "warning: next hop fd00:1::254 in network web does not reply"
        assert warning in lab.run("hv1", "vswitchctl", "verify", *TO_OUTSIDE.verify)
    finally:
        set_router("router6", "up")(lab)
