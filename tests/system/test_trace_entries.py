"""Traces of packets that no end sends: from outside by an uplink, and of connections under way."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack
from tests.support.daemon.traces import traced
from tests.support.scenarios.acl import ANSWERED, SILENCE, ask, pings, server
from tests.support.scenarios.outsiders import outsider

WEB, SITE = "10.1.0.11", "10.1.0.99"
FROM_SITE = f"ip_src={SITE}"
EDGE = """\
name: edge
tenants: {red: {}}
networks:
  lan: {tenant: red, subnets: [10.1.0.0/24]}
nodes:
  br-e: {kind: bridge}
  br-f: {kind: bridge}
  wan: {kind: uplink, interface: wan-out, network: lan}
  far: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.12/24}}}
  web: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, ip: 10.1.0.11/24, acls: web}}}
acls:
  web:
    - direction: in
      action: allow
      protocol: tcp
      ports: [80]
    - {direction: in, action: deny, protocol: tcp}
links:
  - {ends: [wan, br-e]}
  - {ends: [br-e, br-f]}
  - {ends: ["far:eth0", br-e]}
  - {ends: ["web:eth0", br-f]}
"""


@pytest.fixture(scope="module")
def edge(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Stack, Path]]:
    file = tmp_path_factory.mktemp("edge") / "edge.yaml"
    file.write_text(EDGE)
    with outsider("site", "wan-out", f"{SITE}/24"):
        shared.apply(file)
        yield shared, file
        shared.cli("destroy", "edge", "--yes")


def test_packets_from_an_uplink_are_traced_as_they_go(edge: tuple[Stack, Path]) -> None:
    stack, file = edge
    entries = ({"source": "wan"}, {"source": "wan-out"}, {"source": "br-e", "in": "in_port=wan-out,"})
    with server("web", 80, 81), server("far", 81):
        for to, address, port in (("web", WEB, 80), ("web", WEB, 81), ("far", "10.1.0.12", 81)):
            heard = ask("site", address, port, patience=ANSWERED if (to, port) != ("web", 81) else SILENCE)
            for entry in entries:
                packet = entry.get("in", "") + FROM_SITE
                found = traced(stack, entry["source"], to, protocol="tcp", port=port, packet=packet)
                assert found["delivered"] == (heard == "question"), found["sentence"]
    found = traced(stack, "wan", "web", protocol="tcp", port=81, packet=FROM_SITE)
    assert found["sentence"] == f"blocked by acl web rule 2 ({file}:17)"
    found = traced(stack, "wan", "web", protocol="tcp", port=80, packet=FROM_SITE)
    assert found["sentence"] == (
        "the network delivers the packet from wan to the port of web:eth0, allowed "
        f"by acl web rule 1 ({file}:13), and would carry a reply"
    )
    assert not pings("site", WEB, SILENCE) and not traced(stack, "wan", "web", packet=FROM_SITE)["delivered"]
    assert pings("site", "10.1.0.12") and traced(stack, "wan", "far", packet=FROM_SITE)["delivered"]


def headers(stack: Stack, source: str, packet: str) -> dict[str, object]:
    """By the command, without TO."""
    done = stack.call("trace", source, "--packet", packet, "--json")
    assert done.returncode in (0, 2), done.stderr
    import json

    return dict(json.loads(done.stdout))


def test_without_to_the_headers_decide(edge: tuple[Stack, Path]) -> None:
    stack, file = edge
    found = headers(stack, "wan", f"tcp,ip_src={SITE},ip_dst={WEB},tcp_dst=80")
    assert (found["to"], found["delivered"]) == ("web:eth0", True)
    found = headers(stack, "far", f"tcp,ip_dst={WEB},tcp_dst=81")
    assert found["sentence"] == f"blocked by acl web rule 2 ({file}:17)"
    flooded = headers(stack, "far", "dl_type=0x88b5,dl_dst=ff:ff:ff:ff:ff:ff")
    assert flooded["sentence"] == "the network delivers the packet from far:eth0 to uplink wan"
    assert set(flooded["forth"]["reached"]) >= {"wan"}  # type: ignore[index]
    tagged = headers(stack, "wan", f"tcp,ip_src={SITE},ip_dst={WEB},tcp_dst=80,dl_vlan=7")
    line = EDGE.splitlines().index("  - {ends: [wan, br-e]}") + 1
    node = EDGE.splitlines().index("  wan: {kind: uplink, interface: wan-out, network: lan}") + 1
    assert tagged["sentence"] in [
        f"dropped on bridge br-e: no network accepts frames with VLAN tag 7 from wan ({file}:{one})"
        for one in (line, node)
    ]


def test_a_connection_that_conntrack_knows_is_traced_as_part_of_it(edge: tuple[Stack, Path]) -> None:
    """Echo replies and errors pass for nothing but the connection that they are of."""
    stack, _ = edge
    reply = {"packet": f"icmp,icmp_type=0,{FROM_SITE}"}
    error = {"packet": f"icmp,icmp_type=3,icmp_code=3,{FROM_SITE}"}
    assert not traced(stack, "wan", "web", **reply)["delivered"]
    assert pings("web", SITE)
    assert ask("web", SITE, 9999, "udp") == "refused", "the site's kernel says so by ICMP"
    known = appctl(stack, "dpctl/dump-conntrack")
    (port,) = set(re.findall(rf"udp,orig=\(src={WEB},dst={SITE},sport=(\d+),dport=9999\)", known))
    opened = f"ip_src={WEB},ip_dst={SITE}"
    echo, datagram = f"icmp,{opened},icmp_type=8", f"udp,{opened},udp_src={port},udp_dst=9999"
    found = traced(stack, "wan", "web", **reply, connection=echo)
    assert found["delivered"], found["sentence"]
    assert found["forth"]["states"] == ["zone 1: est|rpl|trk (existing connection)"]
    found = traced(stack, "wan", "web", **error, connection=datagram)
    assert found["delivered"], found["sentence"]
    assert found["forth"]["states"] == ["zone 1: rel|rpl|trk (existing connection)"]
    strange = traced(stack, "wan", "web", **error, connection=datagram.replace("9999", "9998"))
    assert not strange["delivered"] and strange["forth"]["states"] == ["zone 1: inv|trk"]
    told = traced(stack, "wan", "web", **reply, ct_state="+est+rpl+trk")
    assert told["delivered"] and told["forth"]["states"] == ["zone 1: est|rpl|trk"]


def test_what_is_said_to_be_established_is_held_against_the_rules_all_the_same(
    edge: tuple[Stack, Path],
) -> None:
    stack, file = edge
    for port, delivered in ((80, True), (81, False)):
        found = traced(stack, "wan", "web", protocol="tcp", port=port, packet=FROM_SITE, established=True)
        assert found["delivered"] == delivered
        assert found["forth"]["states"] == ["zone 1: est|trk"]
    assert found["sentence"] == f"blocked by acl web rule 2 ({file}:17)"


def test_what_cannot_be_traced_is_said_with_what_would_be(edge: tuple[Stack, Path]) -> None:
    stack, _ = edge
    for arguments, said in (
        (("wan", "web"), "needs a source IP address"),
        (("br-e", "web"), "needs the port through which the packet enters bridge 'br-e'"),
        (("br-e", "--packet", "in_port=wan-uot"), "did you mean 'wan-out'?"),
        (("far", "--packet", "in_port=1"), "'far' is not a bridge"),
        (("wan",), "needs a source IP address"),
        (("wan", "--packet", "ip_src=1.2.3.4"), "needs a destination IP address"),
        (("far",), "the packet needs a destination;"),
        (("far", "web", "--ct-state", "estt"), "did you mean 'est'?"),
        (("far", "web", "--ct-state", "est", "--established"), "use only one of the two options"),
        (("far", "web", "--packet", "reg0=1"), "'reg0' is not a packet header"),
        (("far", "web", "--packet", "ip_src=10.1.0.0/24"), "remove the mask"),
        (("far", "web", "--connection", "arp"), "does not describe a packet that opens a connection"),
        ((), "needs the source of the packet"),
    ):
        done = stack.call("trace", *arguments)
        assert done.returncode == 1 and said in done.stderr, (arguments, done.stdout, done.stderr)


@pytest.mark.parametrize("fields", [{"port": 81}, {"port": 81, "protocol": "any"}, {"source_port": 81}])
def test_a_port_without_its_protocol_is_refused(edge: tuple[Stack, Path], fields: dict[str, object]) -> None:
    stack, _ = edge
    with stack.http() as http:
        answer = http.post("/trace", json={"source": "far", "to": "web", **fields})
    assert answer.is_client_error and "port 81 needs a protocol" in answer.text
    assert traced(stack, "far", "web", port=80, packet="tcp")["delivered"]


def test_an_address_as_the_source_leads_to_its_endpoints(edge: tuple[Stack, Path]) -> None:
    stack, _ = edge
    with stack.http() as http:
        answer = http.post("/trace", json={"source": WEB, "to": "far"})
    assert answer.status_code == 404 and "give one of these as the source: edge/web:eth0" in answer.text
