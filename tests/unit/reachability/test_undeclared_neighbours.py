"""Assertions cover the undeclared addresses that a router resolves, and only those."""

from __future__ import annotations

import pytest

from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology.load import load_text

SITE = """\
name: site
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  office: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
routers: {edge: {networks: [web, office]}}
nodes:
  br0: {kind: bridge}
  web1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  pc:
    kind: namespace
    bridge: br0
    interfaces: {eth0: {network: office, ip: 10.2.0.11/24, acls: closed, allowed: {ip: 10.2.0.96/28}}}
  other: OTHER
acls: {closed: [{direction: in, action: deny}]}
expect: {KIND: [{from: {network: web}, to: TARGET}]}
"""
LAN = "{kind: uplink, bridge: br0, interface: eth1, network: office}"
WITHOUT_ADDRESS = "{kind: namespace, bridge: br0, interfaces: {eth0: {network: office}}}"
WITHOUT_SECURITY = WITHOUT_ADDRESS.replace("office", "office, ip: 10.2.0.12/24, port_security: false")


def decide(other: str, kind: str, target: str) -> str:
    text = SITE.replace("OTHER", other).replace("KIND", kind).replace("TARGET", target)
    (outcome,) = decide_assertions(load_text(text).require()).values()
    return outcome.status


@pytest.mark.parametrize("other", [LAN, WITHOUT_ADDRESS, WITHOUT_SECURITY], ids=["lan", "no ip", "insecure"])
@pytest.mark.parametrize(
    ("target", "status"),
    [("10.2.0.50", "broken"), ("10.2.0.11", "holds"), ("10.2.0.100", "holds"), ("10.2.0.255", "holds")],
)
def test_never_covers_the_addresses_that_the_file_leaves_free(other: str, target: str, status: str) -> None:
    assert decide(other, "never", target) == status


def test_a_machine_on_the_lan_is_always_reached() -> None:
    assert decide(LAN, "always", "10.2.0.50") == "holds"
