"""The DHCP service replies to router solicitations, and withholds them only in a routed IPv6 network."""

import socket
from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.traffic import frames
from tests.support.traffic.pings import until_addressed
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.both_datapaths

TOPOLOGY = """
name: solicit
networks:
  lan: {subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: GATEWAYS, dhcp: true}
routers: {edge: {networks: lan}}
nodes:
  br-a: {kind: bridge}
  br-b: {kind: bridge}
  client:
    kind: namespace
    bridge: br-a
    interfaces: {eth0: {network: lan, mac: "02:00:00:00:00:11", ip: "fd00:1::11/64", acls: closed}}
  router:
    kind: namespace
    bridge: br-b
    interfaces: {eth0: {network: lan, mac: "02:00:00:00:00:12", ip: "fd00:1::12/64", router: true}}
links: [{ends: [br-a, br-b]}]
acls: {closed: [{direction: in, action: deny}, {direction: out, action: deny}]}
"""

CLIENT = frames.Host("client", "02:00:00:00:00:11", "", "fe80::ff:fe00:11")
ROUTER = frames.Host("router", "02:00:00:00:00:12", "", "fe80::ff:fe00:12")
SOLICITATION = frames.icmpv6(CLIENT.mac, "33:33:00:00:00:02", CLIENT.ip6, "ff02::2", 133, bytes(4))
FENCES = [
    frames.icmpv6(CLIENT.mac, "33:33:00:00:00:16", CLIENT.ip6, "ff02::16", 143, bytes(size))
    for size in (4, 8)
]
"""Two MLD reports, because the first one causes an upcall, which can overtake a frame that has a flow."""


def service_replies() -> bool:
    """Solicit routers, and check for an advertisement to the client. Periodic ones go to all nodes."""
    with frames.packet_socket(CLIENT.namespace, "eth0") as client:
        client.settimeout(scaled(1))
        client.send(SOLICITATION)
        try:
            while True:
                frame = client.recv(2048)
                is_advertisement = frame[20:21] + frame[54:55] == bytes([socket.IPPROTO_ICMPV6, 134])
                if is_advertisement and frame.startswith(frames.octets(CLIENT.mac)):
                    return True
        except TimeoutError:
            return False


@pytest.mark.parametrize(
    ("gateways", "heard_by_router"), [("10.1.0.1", {"solicitation"}), ('[10.1.0.1, "fd00:1::1"]', set())]
)
def test_other_routers_hear_solicitations_unless_the_network_has_an_ipv6_gateway(
    stack: Stack, tmp_path: Path, gateways: str, heard_by_router: set[str]
) -> None:
    file = tmp_path / "solicit.yaml"
    file.write_text(TOPOLOGY.replace("GATEWAYS", gateways))
    stack.apply(file)
    until_addressed(CLIENT.namespace)

    until(service_replies, "the DHCP service replies to a solicitation")
    assert frames.delivered(CLIENT, {"solicitation": SOLICITATION}, ROUTER, *FENCES) == heard_by_router
