"""The stages that `trace` prints by default describe what a real switch does with the packet."""

import re
from collections.abc import Iterator

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack, destroy_all
from tests.support.daemon.traces import traced
from tests.support.scenarios.acl import SILENCE, ask, server
from tests.support.scenarios.outsiders import outsider
from tests.support.trace_output import stage_lines
from tests.support.traffic.pings import pings
from tests.support.waiting import until

TOPOLOGY = """\
name: office
tenants: {red: {}, blue: {}}
networks:
  web: {tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"],
    dhcp: {resolvers: host}}
  db: {tenant: red, vlan: 20, subnets: [10.2.0.0/24], gateway: 10.2.0.1}
  wan: {tenant: red, subnets: [198.51.100.0/24], gateway: 198.51.100.2}
  guests: {tenant: blue, subnets: [10.3.0.0/24]}
routers:
  edge:
    tenant: red
    networks: [web, db]
    outside: wan
    routes: [{to: 203.0.113.0/24, via: 198.51.100.1}]
    nat: 198.51.100.10
    forwards: [{port: 8080, to: "web1:80"}]
qos: {slow: {max_rate: {out: 20mbit}, max_pps: 2kpps}}
acls:
  web:
    - {direction: out, action: reject, protocol: tcp, ports: [25]}
    - {direction: out, action: allow}
  db:
    - {direction: in, action: allow, protocol: tcp, ports: [5432]}
  oneway:
    - {direction: in, action: allow, stateful: false}
    - {direction: out, action: deny, stateful: false}
nodes:
  br-a: {kind: bridge}
  br-b: {kind: bridge}
  lan0: {kind: linux-bridge, network: web}
  up: {kind: uplink, interface: vt-wan0, network: wan}
  web1:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: web, ip: [10.1.0.11/24, "fd00:1::11/64"], acls: web}}
  web2:
    kind: namespace
    tenant: red
    interfaces:
      eth0: {network: web, ip: [10.1.0.12/24, "fd00:1::12/64"], qos: slow, storm: {broadcast: 100pps}}
  mute: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: 10.1.0.13/24, acls: oneway}}}
  old1: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: 10.1.0.14/24}}}
  old2: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: 10.1.0.15/24}}}
  db1: {kind: namespace, tenant: red, interfaces: {eth0: {network: db, ip: 10.2.0.11/24, acls: db}}}
  guest: {kind: namespace, tenant: blue, interfaces: {eth0: {network: guests, ip: 10.3.0.11/24}}}
links:
  - {ends: [up, br-a]}
  - {ends: [br-a, br-b]}
  - {ends: [lan0, br-a]}
  - {ends: ["web1:eth0", br-a]}
  - {ends: ["mute:eth0", br-a]}
  - {ends: ["guest:eth0", br-a]}
  - {ends: ["web2:eth0", br-b]}
  - {ends: ["db1:eth0", br-b]}
  - {ends: ["old1:eth0", lan0]}
  - {ends: ["old2:eth0", lan0]}
"""

ARP = "--packet arp,arp_op=1,arp_spa=10.1.0.11,arp_tpa="
INTERNALS = re.compile(r"reg\d|\b(acl|ct|qos|nat|l2)_[a-z]+|classify|-[0-9a-f]{6}\b")


def line_of(text: str) -> str:
    (number,) = (number for number, line in enumerate(TOPOLOGY.splitlines(), 1) if text in line)
    return f"(office.yaml:{number})"


@pytest.fixture(scope="module")
def office(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    file = tmp_path_factory.mktemp("office") / "office.yaml"
    file.write_text(TOPOLOGY)
    with outsider("vt-router", "vt-wan0", "198.51.100.1/24"):
        shared.apply(file)
        yield shared
        destroy_all(shared)


def stages(stack: Stack, arguments: str, code: int = 0) -> list[tuple[str, str]]:
    output = re.sub(r"\(/\S+/", "(", stack.cli("trace", *arguments.split(), code=code))
    assert not INTERNALS.search(output), output
    return stage_lines(output)


def test_a_routed_packet_passes_both_acls(office: Stack) -> None:
    with server("db1", 5432):
        assert ask("web1", "10.2.0.11", 5432) == "question"
    assert stages(office, "web1 db1 --tcp 5432") == [
        (
            "source",
            "web1:eth0 in network web on bridge br-a sends TCP from 10.1.0.11:50000 to 10.2.0.11:5432",
        ),
        ("outbound ACL", f"allowed by rule 2 of ACL web {line_of('out, action: allow')} on web1:eth0"),
        ("router", f"router edge {line_of('edge:')} routes the packet from network web to network db"),
        ("link", "the packet crosses the link from bridge br-a to bridge br-b (VLAN 20)"),
        ("inbound ACL", f"allowed by rule 1 of ACL db {line_of('5432')} on db1:eth0"),
        ("destination", "db1:eth0 in network db on bridge br-b receives the packet"),
        ("reply", "a reply would reach web1:eth0"),
    ]


@pytest.mark.parametrize(
    ("arguments", "label", "words"),
    [
        ("web1 web2 --packet ip_src=10.1.0.66", "port security", "may not send from IP address 10.1.0.66"),
        ("web1 db1 --tcp 25", "outbound ACL", f"rejected by rule 1 of ACL web {line_of('[25]')}"),
        ("web1 web2 --any", "outbound ACL", "allow only IP and ARP"),
        ("web1 db1 --tcp 22", "inbound ACL", "no inbound rule of ACL db on db1:eth0 allows the packet"),
        ("web1 192.0.2.9", "router", "has no route to 192.0.2.9"),
        ("web1 10.2.0.99", "router", "knows no interface with address 10.2.0.99 in network db"),
        ("web1 db1 --packet nw_ttl=1", "router", "TTL expires"),
        ("web1 10.1.0.1 --tcp 80", "router", "accepts only ping"),
        ("guest web1", "switch", "no router connects network guests to network web"),
        ("web1 web2 --packet dl_vlan=7", "switch", "with VLAN tag 7"),
        ("up 198.51.100.10 --tcp 80 --packet ip_src=203.0.113.5", "NAT", "no port forward that matches"),
    ],
)
def test_the_output_stops_at_the_stage_that_drops(
    office: Stack, arguments: str, label: str, words: str
) -> None:
    lines = stages(office, arguments, code=2)
    assert lines[-1][0] == label and words in lines[-1][1], lines
    data = office.json("trace", *arguments.split(), code=2)["forth"]["stages"]
    assert [stage["stops"] for stage in data] == [False] * (len(lines) - 1) + [True]


@pytest.mark.parametrize(
    ("arguments", "labels", "last"),
    [
        ("web2 web1 --ip 6", "rate limit, outbound ACL, link, inbound ACL, destination, reply", "web2:eth0"),
        ("web1 203.0.113.5", "outbound ACL, router, NAT, VLAN, destination, reply", "web1:eth0"),
        (
            "web1 10.1.0.1",
            "outbound ACL, router, inbound ACL, destination",
            "generates a reply for the sender web1:eth0",
        ),
        (f"web1 {ARP}10.1.0.13", "destination", "generates a reply for the sender web1:eth0"),
        (f"web1 {ARP}10.1.0.12", "outbound ACL, link, inbound ACL, rate limit, destination", "web2:eth0"),
        ("web1 --udp 67", "outbound ACL, destination, reply", "web1:eth0"),
        ("web1 old1", "outbound ACL, link, destination, reply", "web1:eth0"),
        ("old1 db1 --tcp 5432", "link, router, link, inbound ACL, destination, reply", "old1:eth0"),
        ("old1 old2", "destination", "without Open vSwitch"),
        ("web1 10.1.0.255 --udp 9", "outbound ACL, switch, destination", "lan0, mute:eth0, web2:eth0"),
        (
            "web2 web1 --packet dl_dst=02:00:00:00:00:99",
            "rate limit, outbound ACL, switch, link, switch, inbound ACL, destination, reply",
            "web2:eth0",
        ),
    ],
)
def test_only_the_stages_on_the_path_appear(office: Stack, arguments: str, labels: str, last: str) -> None:
    lines = stages(office, arguments)
    assert [label for label, _ in lines] == ["source", *labels.split(", ")], lines
    assert last in lines[-1][1]


def test_a_flooded_copy_does_not_show_the_stages_of_other_copies(office: Stack) -> None:
    """The flood also passes the link to br-b and the rate limit of web2 there."""
    lines = stages(office, "web1 old1 --packet dl_dst=02:00:00:00:00:99")
    assert "br-b" not in str(lines) and "web2" not in str(lines) and "mute" not in str(lines), lines


def test_nat_has_the_addresses_before_and_after(office: Stack) -> None:
    view = traced(office, "up", "198.51.100.10", protocol="tcp", port=8080, packet="ip_src=203.0.113.5")
    forth, back = (
        [(stage["before"], stage["after"]) for stage in view[way]["stages"] if stage["kind"] == "nat"]
        for way in ("forth", "back")
    )
    assert (forth, back) == (
        [("198.51.100.10:8080", "10.1.0.11:80")],
        [("10.1.0.11:80", "198.51.100.10:8080")],
    )
    outbound = dict(stages(office, "web1 203.0.113.5"))
    assert outbound["NAT"].startswith(
        "source 10.1.0.11 becomes 198.51.100.10, because router edge applies source NAT to the packet"
    )
    assert outbound["router"].endswith(f"via 198.51.100.1 {line_of('routes:')}")


def test_a_reply_that_fails_is_shown_in_full(office: Stack) -> None:
    assert not pings("web1", "10.1.0.13")
    *_, arrival, source, acl = stages(office, "web1 mute", code=2)
    assert arrival[0] == "destination" and "sends an ICMP echo reply" in source[1]
    assert acl == ("outbound ACL", f"blocked by rule 2 of ACL oneway {line_of('action: deny')} on mute:eth0")


@pytest.mark.parametrize("table", [0, 62, 100])
def test_a_foreign_flow_is_not_blamed_on_the_file(office: Stack, table: int) -> None:
    flow = f"table={table},priority=65535,tcp,tp_dst=5432"
    bridge = "br-b" if table == 100 else "br-a"
    office.ofctl("add-flow", bridge, f"{flow},actions=drop")
    try:
        with server("db1", 5432):
            until(lambda: ask("web1", "10.2.0.11", 5432, patience=SILENCE) != "question", "the flow drops")
        label, text = stages(office, "web1 db1 --tcp 5432", code=2)[-1]
    finally:
        office.ofctl("del-flows", "--strict", bridge, flow)
    assert label == "foreign flow" and f"bridge {bridge}: a flow that vswitchctl did not install" in text


def test_a_fault_is_the_last_stage(office: Stack) -> None:
    run("ip", "-n", "vt-router", "link", "set", "eth0", "down")
    try:
        until(lambda: not traced(office, "web1", "203.0.113.5")["delivered"], "the carrier is missing")
        lines = stages(office, "web1 203.0.113.5", code=2)
    finally:
        run("ip", "-n", "vt-router", "link", "set", "eth0", "up")
        until(lambda: traced(office, "web1", "203.0.113.5")["delivered"], "the uplink works again")
    assert [label for label, _ in lines[-3:]] == ["NAT", "VLAN", "fault"]
