"""Packets too large for the next network: senders are told, learn the way's MTU, and then get through."""

import contextlib
import re
from collections.abc import Iterator

import pytest

from tests.support.commands import inside, run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import process
from tests.support.scenarios.path_mtu import (
    BRANCH,
    DESK,
    GATEWAY,
    MIRROR,
    SINK,
    SOURCE,
    VERSIONS,
    learned,
    learns_path_mtu,
)
from tests.support.traffic.pings import ping, pings
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

TOPOLOGY = """
name: paths
tenants: {red: {}}
acls:
  alone: [{direction: out, action: allow}, {direction: in, action: deny}]
networks:
  san: {tenant: red, mtu: 9000, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"]}
  lan: {tenant: red, mtu: 1500, subnets: [10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"]}
routers:
  r:
    tenant: red
    networks: [san, lan]
    routes: [{to: 10.9.0.0/24, via: 10.2.0.9}, {to: "fd00:9::/64", via: "fd00:2::9"}]
nodes:
  br-l: {kind: bridge}
  br-r: {kind: bridge}
  store:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: san, ip: [10.1.0.11/24, "fd00:1::11/64"], acls: alone}}
  mirror:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: san, ip: [10.1.0.12/24, "fd00:1::12/64"]}}
  desk:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: lan, ip: [10.2.0.11/24, "fd00:2::11/64"]}}
  vpn:
    kind: namespace
    tenant: red
    interfaces:
      eth0:
        network: lan
        ip: [10.2.0.9/24, "fd00:2::9/64"]
        allowed: [{ip: 10.9.0.0/24}, {ip: "fd00:9::/64"}]
links:
  - {ends: ["store:eth0", br-l]}
  - {ends: ["mirror:eth0", br-r]}
  - {ends: ["desk:eth0", br-r]}
  - {ends: ["vpn:eth0", br-r]}
  - {ends: [br-l, br-r]}
"""


@pytest.fixture(scope="module")
def applied(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    file = tmp_path_factory.mktemp("paths") / "paths.yaml"
    file.write_text(TOPOLOGY)
    shared.apply(file)
    until(lambda: pings("store", DESK[1]), "IPv6 addresses are usable (RFC 4862)")
    return shared


@pytest.fixture
def paths(applied: Stack) -> Stack:
    """The daemon with the topology, whose senders have forgotten the MTUs that they learned."""
    for sender in ("store", "mirror"):
        for version in ("-4", "-6"):
            inside("ip", version, "route", "flush", "cache", namespace=sender)
    return applied


@contextlib.contextmanager
def behind_vpn() -> Iterator[None]:
    """A network of large packets at the far end of the small one, which only `vpn` leads to."""
    run("ip", "netns", "add", "branch")
    try:
        run(
            "ip", "-n", "vpn", "link", "add", "far", "type", "veth", "peer", "name", "eth0", "netns", "branch"
        )
        for namespace, device, host in (("vpn", "far", 1), ("branch", "eth0", 2)):
            inside("ethtool", "-K", device, "tx", "off", namespace=namespace)
            inside("ip", "address", "add", f"10.9.0.{host}/24", "dev", device, namespace=namespace)
            inside("ip", "address", "add", f"fd00:9::{host}/64", "dev", device, "nodad", namespace=namespace)
            inside("ip", "link", "set", device, "mtu", "9000", "up", namespace=namespace)
        for version, via in (("-4", "10.9.0.1"), ("-6", "fd00:9::1")):
            inside("ip", version, "route", "add", "default", "via", via, namespace="branch")
        inside("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1", namespace="vpn")
        yield
    finally:
        # Linux deletes the devices of a namespace in the background, and the next test needs the name.
        run("ip", "-n", "vpn", "link", "del", "far", check=False)
        run("ip", "netns", "del", "branch")


@VERSIONS
def test_a_sender_is_told_by_its_gateway_and_then_gets_through(paths: Stack, version: int) -> None:
    assert pings("store", MIRROR[version], "-M", "do", "-s", "8900"), "within its network"
    learns_path_mtu(version)
    fits = (1472, 1452)[version]
    assert pings("mirror", DESK[version], "-M", "do", "-s", str(fits)), "all of 1500 octets"
    assert f"From {GATEWAY[version]}" in ping("mirror", DESK[version], "-M", "do", "-s", str(fits + 1))


def test_what_may_be_fragmented_is_so_by_its_sender_from_the_second_packet_on(paths: Stack) -> None:
    """IPv4 without DF: a switch cuts no packet to pieces."""
    assert f"From {GATEWAY[0]}" in ping("store", DESK[0], "-M", "dont", "-s", "4000")
    assert pings("store", DESK[0], "-M", "dont", "-s", "4000")


def test_the_error_names_the_gateway_and_the_mtu(paths: Stack) -> None:
    answer = "From 10.1.0.1 icmp_seq=1 Frag needed and DF set (mtu = 1500)"
    assert answer in ping("store", DESK[0], "-M", "do", "-s", "4000")


@VERSIONS
def test_a_transfer_between_two_large_networks_crosses_a_small_one(paths: Stack, version: int) -> None:
    """Each end says that it takes large segments, so that only the way itself can tell."""
    sent = 3_000_000
    with behind_vpn(), process("branch", SINK, BRANCH[version]) as sink:
        assert sink.stdout is not None and sink.stdout.readline() == "ready\n"
        with process("store", SOURCE, BRANCH[version], str(sent)) as source:
            assert source.wait(30) == 0
        assert sink.stdout.readline() == f"{sent}\n"
        assert learned("store", BRANCH[version]) == 1500


@VERSIONS
def test_a_trace_says_which_network_could_not_take_it(paths: Stack, version: int) -> None:
    def trace(size: int, *ends: str) -> str:
        said = paths.call("trace", *ends, "--ip", "46"[version], "--size", str(size), "--verbose")
        return re.sub(r"\(/\S+/(\S+)\)", r"(\1)", (said.stdout or said.stderr).splitlines()[0])

    problem = "the packet is too large: network lan (paths.yaml:8) accepts packets of at most 1500 bytes"
    assert trace(1501, "store", "desk") == f"{problem}, so the gateway sends an ICMP error to store:eth0"
    assert trace(9000, "store", BRANCH[version]).startswith(
        f"the packet is too large: router r route {version + 1} (paths"
    )
    allowed = "allowed by acl alone rule 1 (paths.yaml:5), and would carry a reply"
    assert (
        trace(1500, "store", "desk")
        == f"the network delivers the packet from store:eth0 to the port of desk:eth0, {allowed}"
    )
    assert (
        trace(9000, "store", "mirror")
        == f"the network delivers the packet from store:eth0 to the port of mirror:eth0, {allowed}"
    )
    assert trace(0, "desk", "mirror") == (
        "the network delivers the packet from desk:eth0 to the port of mirror:eth0, and would carry a reply"
    )
    assert trace(1501, "desk", "mirror").startswith(
        "error: endpoint desk:eth0 cannot send a packet of 1501 bytes"
    )
