"""An assertion about the outside covers IPv6 wherever the endpoint has it there."""

import pytest

from tests.support.samples.asserted_shop import errors_in

SITE = """
name: shop
networks:
  web: {subnets: [10.1.0.0/24, "PREFIX::/64"], gateway: [10.1.0.1, "PREFIX::1"]}
routers:
  edge: {networks: [web], through_host: true, forwards: [{port: 80, to: web1}FORWARD]}
nodes:
  br0: {kind: bridge}
  web1:
    kind: namespace
    bridge: br0
    interfaces: {eth0: {network: web, ip: [10.1.0.9/24, "PREFIX::9/64"], acls: web}}
acls:
  web:
    - {direction: in, action: allow, from: "PEERS"}
    - {direction: out, action: allow, to: "PEERS"}
expect: {always: [{CLAIM, protocol: tcp, ports: 80}]}
"""
INBOUND = 'from: outside, to: {interface: "web1:eth0"}'
OUTBOUND = 'from: {interface: "web1:eth0"}, to: outside'
FORWARD = ', {port: 80, to: web1, host_address: "2001:db8:9::2"}'


def write(prefix: str, forward: str, claim: str) -> str:
    return SITE.replace("PREFIX", prefix).replace("FORWARD", forward).replace("CLAIM", claim)


@pytest.mark.parametrize(
    ("prefix", "forward", "claim", "covers_ipv6"),
    [
        ("2001:db8:1", "", INBOUND, True),
        ("2001:db8:1", "", OUTBOUND, True),
        ("2001:db8:1", "", "from: outside, to: {cidr: 10.1.0.9/32}", False),
        ("fd00:1", "", OUTBOUND, True),
        ("fd00:1", FORWARD, INBOUND, True),
        ("fd00:1", FORWARD.replace("80", "22"), INBOUND, False),
        ("fd00:1", "", INBOUND, False),
    ],
)
def test_rules_for_only_ipv4_break_it(prefix: str, forward: str, claim: str, covers_ipv6: bool) -> None:
    text = write(prefix, forward, claim)
    assert errors_in(text.replace(', from: "PEERS"', "").replace(', to: "PEERS"', "")) == []
    errors = errors_in(text.replace("PEERS", "0.0.0.0/0"))
    assert ["is broken" in error and "only IPv4" in error for error in errors] == [True] * covers_ipv6
