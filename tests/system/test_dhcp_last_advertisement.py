"""A network that stops advertising its IPv6 router withdraws the default route of its guests."""

from pathlib import Path

import pytest

from tests.support.commands import inside
from tests.support.daemon.stack import Stack
from tests.support.traffic import frames
from tests.support.waiting import until

TOPOLOGY = """
name: farewell
networks: {lan: {NETWORK}}
routers: {edge: {networks: lan}}
nodes:
  br0: {kind: bridge}
  guest: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, mac: "02:00:00:00:00:11"}}}
"""
DUAL_STACK = 'subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"]'
SOLICITATION = frames.icmpv6(
    "02:00:00:00:00:11", "33:33:00:00:00:02", "fe80::ff:fe00:11", "ff02::2", 133, bytes(4)
)


def has_default_route() -> bool:
    return "proto ra" in inside("ip", "-6", "route", "show", "default", namespace="guest")


def solicit() -> bool:
    with frames.packet_socket("guest", "eth0") as guest:
        guest.send(SOLICITATION)
    return has_default_route()


@pytest.mark.parametrize(
    "after", ["subnets: 10.1.0.0/24, gateway: 10.1.0.1, dhcp: true", DUAL_STACK], ids=["ipv6", "dhcp"]
)
def test_the_route_ends_with_the_advertisements(stack: Stack, tmp_path: Path, after: str) -> None:
    file = tmp_path / "farewell.yaml"
    file.write_text(TOPOLOGY.replace("NETWORK", f"{DUAL_STACK}, dhcp: true"))
    stack.apply(file)
    inside("sysctl", "-qw", "net.ipv6.conf.eth0.accept_ra=1", namespace="guest")
    until(solicit, "the guest has a default route")
    file.write_text(TOPOLOGY.replace("NETWORK", after))
    stack.apply(file)
    until(lambda: not has_default_route(), "the route is withdrawn")
