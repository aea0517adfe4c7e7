"""A denial that names an endpoint holds when NAT hides that endpoint, checked with real packets."""

import json
import socket
from collections import Counter
from contextlib import ExitStack, suppress
from itertools import product

import pytest

from tests.support.scenarios.nat import outside
from tests.support.scenarios.rented_server import FAR4, HOST, HOST4, PROVIDER, ROUTED, ask, provider, serving
from tests.support.traffic.frames import socket_in
from tests.support.traffic.held_connections import hold_connection
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

TOPOLOGY = """
name: t
tenants: [red, blue, site]
networks:
  web: {{tenant: red, subnets: 10.1.0.0/24, gateway: 10.1.0.1}}
  office: {{tenant: red, subnets: 10.2.0.0/24, gateway: 10.2.0.1}}
  lab: {{tenant: blue, subnets: 10.1.0.0/24, gateway: 10.1.0.1}}
  {outside_network}
routers:
  red: {{tenant: red, networks: [web], {red}, floating: {{{floating}: web1}}, forwards: [
    {{port: 8080, to: "web1:80"}},
    {{port: 8080, to: "web1:80", protocol: udp}},
    {{port: 8081, to: "web1:81"}},
    {{port: 8082, to: ["web2:80", "web1:80"]}}]}}
  office: {{tenant: red, networks: [office], {office}}}
  blue: {{tenant: blue, networks: [lab], {blue}}}
nodes:
  br-a: {{kind: bridge}}
  {uplink}
  web1: {{kind: namespace, tenant: red, bridge: br-a,
    interfaces: {{eth0: {{network: web, ip: 10.1.0.11/24, acls: web}}}}}}
  web2: {{kind: namespace, tenant: red, bridge: br-a,
    interfaces: {{eth0: {{network: web, ip: 10.1.0.14/24, acls: spare}}}}}}
  denied: {{kind: namespace, tenant: red, bridge: br-a,
    interfaces: {{eth0: {{network: web, ip: 10.1.0.12/24}}}}}}
  friend: {{kind: namespace, tenant: red, bridge: br-a,
    interfaces: {{eth0: {{network: web, ip: 10.1.0.13/24}}}}}}
  desk1: {{kind: namespace, tenant: red, bridge: br-a,
    interfaces: {{eth0: {{network: office, ip: 10.2.0.11/24}}}}}}
  desk2: {{kind: namespace, tenant: red, bridge: br-a,
    interfaces: {{eth0: {{network: office, ip: 10.2.0.12/24}}}}}}
  twin: {{kind: namespace, tenant: blue, bridge: br-a,
    interfaces: {{eth0: {{network: lab, ip: 10.1.0.12/24}}}}}}
acls:
  spare:
    - {{direction: in, action: deny, from: 10.9.0.0/24}}
    - {{direction: in, action: allow}}
  web:
    - {{direction: in, action: deny, from: {{interface: "denied:eth0"}}, protocol: tcp, ports: 80, log: true}}
    - {{direction: in, action: reject, from: {{interface: "denied:eth0"}}, protocol: udp, ports: [80, 90]}}
    - {{direction: in, action: allow, from: {{interface: "desk2:eth0"}}}}
    - {{direction: in, action: deny, from: {{network: office}}}}
    - {{direction: in, action: allow, from: outside}}
    - {{direction: in, action: deny}}
"""
ON_LAN = "outside: wan, routes: [{to: default, via: 198.51.100.1}], nat: 198.51.100."
OWN_ADDRESSES = TOPOLOGY.format(
    outside_network="wan: {tenant: site, subnets: 198.51.100.0/24, gateway: 198.51.100.2}",
    uplink="up: {kind: uplink, interface: wan-out, network: wan, bridge: br-a}",
    floating="198.51.100.11",
    red=f"{ON_LAN}10",
    office=f"{ON_LAN}20",
    blue=f"{ON_LAN}30",
)
THROUGH_HOST = TOPOLOGY.format(
    outside_network="",
    uplink="",
    floating=ROUTED,
    **dict.fromkeys(("red", "office", "blue"), "through_host: true"),
)


def fragments_arrive(sender, address, port, receiver="web1"):
    with (
        socket_in(receiver, socket.AF_INET, socket.SOCK_DGRAM, 0) as server,
        socket_in(sender, socket.AF_INET, socket.SOCK_DGRAM, 0) as client,
        suppress(TimeoutError),
    ):
        server.bind(("", 80))
        server.settimeout(2)
        client.sendto(bytes(2900), (address, port))
        return bool(server.recv(3000))
    return False


def count_cuts(stack, file):
    """Return the number of connections that a plan lists, for each kind of interruption."""
    plan = json.loads(stack.call("plan", str(file), "--json").stdout)
    counts = Counter()
    for interruption in plan.get("interruptions", ()):
        counts[interruption["kind"]] += interruption.get("count", 0)
    return counts


def check_denials(stack, file, forwarding, floating):
    stack.apply(file)
    entrances = ((forwarding, 8080), (floating, 80), (forwarding, 8082))
    with serving("web1", "web2"), serving("web1", port=81):
        until(lambda: ask("friend", forwarding, 8080, seconds=1), "the forward works")
        for address, port in entrances:
            for sender in ("friend", "desk2", "twin"):
                assert ask(sender, address, port), (sender, port)
            for sender in ("denied", "desk1"):
                assert not ask(sender, address, port, seconds=0.5), (sender, port)
        assert ask("denied", forwarding, 8081)
        assert ask("friend", forwarding, 8080, kind=socket.SOCK_DGRAM)
        assert not ask("denied", forwarding, 8080, seconds=0.5, kind=socket.SOCK_DGRAM)
    assert fragments_arrive("friend", floating, 80)
    assert not fragments_arrive("denied", floating, 80)
    assert fragments_arrive("friend", forwarding, 8080)
    assert not fragments_arrive("denied", forwarding, 8080)
    for address, port in entrances:
        stack.cli("trace", "friend", address, "--tcp", str(port))
        traced = stack.json("trace", "denied", address, "--tcp", str(port), code=2)
        assert "blocked by acl web rule 1" in traced["sentence"]
    assert stack.json("verify", "t")["differences"] == []
    until(lambda: stack.json("acls", "t")[2]["packets"], "the denial has counted its packets")
    assert "t/web 1 deny" in stack.cli("acls", "t", "--log")


@pytest.mark.ci
def test_a_denial_holds_at_the_outside_addresses_of_a_router(stack, tmp_path):
    file = tmp_path / "t.yaml"
    file.write_text(OWN_ADDRESSES)
    with outside():
        check_denials(stack, file, "198.51.100.10", "198.51.100.11")
        with serving("web1"):
            assert ask("far", "198.51.100.10", 8080)
        # The denial of all traffic from the office does not concern its replies.
        office = "networks: [office], "
        file.write_text(OWN_ADDRESSES.replace(office, office + "floating: {198.51.100.21: desk1}, "))
        stack.apply(file)
        with serving("desk1"):
            assert ask("web1", "198.51.100.21") == "desk1 saw 198.51.100.11"
        stack.cli("destroy", "t", "--yes")


def test_a_denial_holds_at_the_address_of_an_exit_host(stack, tmp_path):
    file = tmp_path / "t.yaml"
    file.write_text(THROUGH_HOST)
    with provider():
        check_denials(stack, file, HOST4, ROUTED)
        assert not fragments_arrive("friend", HOST4, 80, receiver=HOST)
        with serving("web1"):
            assert ask(PROVIDER, HOST4, 8080, source=FAR4) == f"web1 saw {FAR4}"
        stack.cli("destroy", "t", "--yes")


@pytest.mark.parametrize(
    ("text", "site", "forwarding", "floating"),
    [(OWN_ADDRESSES, outside, "198.51.100.10", "198.51.100.11"), (THROUGH_HOST, provider, HOST4, ROUTED)],
    ids=["own addresses", "exit host"],
)
def test_a_new_denial_blocks_open_connections_in_both_directions(
    stack, tmp_path, text, site, forwarding, floating
):
    friend = 'from: {interface: "friend:eth0"}'
    last_rule = "    - {direction: in, action: deny}\n"
    new_rules = (
        f"    - {{direction: in, action: allow, {friend}, protocol: tcp, ports: 81}}\n"
        f"    - {{direction: in, action: deny, {friend}}}\n"
    )
    file = tmp_path / "t.yaml"
    file.write_text(text)
    stricter = tmp_path / "stricter.yaml"
    stricter.write_text(text.replace(last_rule, new_rules + last_rule))
    with site(), ExitStack() as sockets:
        stack.apply(file)
        with serving("web1"):
            until(lambda: ask("friend", forwarding, 8080, seconds=1), "the forward works")

        def hold(sender, kind, address, port, inner_port=80):
            client = sockets.enter_context(socket_in(sender, socket.AF_INET, kind, 0))
            server = sockets.enter_context(socket_in("web1", socket.AF_INET, kind, 0))
            return sockets.enter_context(hold_connection(client, server, (address, port), inner_port))

        ways = list(product((socket.SOCK_STREAM, socket.SOCK_DGRAM), ((forwarding, 8080), (floating, 80))))
        blocked = [hold("friend", kind, *entrance) for kind, entrance in ways]
        kept = [hold("desk2", kind, *entrance) for kind, entrance in ways]
        kept.append(hold("friend", socket.SOCK_STREAM, forwarding, 8081, 81))
        kept.append(hold("friend", socket.SOCK_STREAM, floating, 81, 81))
        assert count_cuts(stack, stricter) == {"connections": len(blocked)}
        stack.apply(stricter)
        for connection in blocked:
            assert not connection.carries_reply(), connection
            assert not connection.carries_request(), connection
        for connection in kept:
            assert connection.carries_reply(), connection
            assert connection.carries_request(), connection
        stack.cli("trace", "friend", floating, "--tcp", "81")
        assert stack.json("verify", "t")["differences"] == []
        stack.apply(file)
        assert blocked[-1].carries_reply()
        stack.cli("destroy", "t", "--yes")
