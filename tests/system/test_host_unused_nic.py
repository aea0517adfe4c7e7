"""A LAN does not reach the host through a NIC that the host does not use, and no host is locked out."""

import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.traffic import frames
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

NIC_MAC, LAN_MAC = "02:00:00:00:93:01", "02:00:00:00:93:02"
HOST, LINK_LOCAL = "198.51.100.10", "fe80::ff:fe00:9301"
TOPOLOGY = """
name: t
networks:
  office: {subnets: 10.1.0.0/24}
nodes:
  br0: {kind: bridge}
  up: {kind: uplink, bridge: br0, interface: spare0, network: office}
  web1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: office, ip: 10.1.0.11/24}}}
"""
TRUNK = TOPOLOGY.replace("spare0, network: office", "spare0, trunk: {office: 10}")


@pytest.fixture
def lan() -> Iterator[None]:
    """Give the host an address on mgmt0, and a spare NIC to a machine in the namespace `lan`."""
    run("ip", "netns", "add", "lan")
    try:
        run(*f"ip link add spare0 address {NIC_MAC} type veth peer eth0 address {LAN_MAC} netns lan".split())
        run(*["ip", "link", "add", "mgmt0", "up", "type", "veth", "peer", "mgmt1", "netns", "lan"])
        run("ip", "address", "add", f"{HOST}/24", "dev", "mgmt0")
        run(*["ip", "netns", "exec", "lan", "ethtool", "-K", "eth0", "tx", "off"])
        run(*["ip", "-n", "lan", "address", "add", "10.1.0.1/24", "dev", "eth0"])
        run(*["ip", "-n", "lan", "link", "set", "eth0", "up"])
        run(*["ip", "link", "set", "spare0", "up"])
        yield
    finally:
        for device in ("spare0", "mgmt0"):
            subprocess.run(["ip", "link", "delete", device], check=False, capture_output=True)
        run("ip", "netns", "delete", "lan")


def apply(stack: Stack, directory: Path, text: str) -> subprocess.CompletedProcess[str]:
    (directory / "t.yaml").write_text(text)
    return stack.call("apply", str(directory / "t.yaml"), "--yes")


def reaching_the_host() -> set[bytes]:
    """Send datagrams from the LAN to the host's addresses, and return those that a service receives."""
    macs = (LAN_MAC, NIC_MAC)
    unicast = frames.ipv4(*macs, "10.1.0.1", HOST, 17, frames.udp(9, 9931, b"unicast"))
    tagged = frames.ipv4(*macs, "10.1.0.1", HOST, 17, frames.udp(9, 9931, b"VLAN 0"))
    sent = (
        unicast,
        tagged[:12] + bytes.fromhex("8100e000") + tagged[12:],
        frames.ipv4(*macs, "0.0.0.0", "255.255.255.255", 17, frames.udp(67, 9931, b"broadcast")),
        frames.udp6(*macs, "fe80::1", LINK_LOCAL, frames.udp(9, 9931, b"link-local")),
    )
    received = set()
    with (
        socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as server,
        frames.packet_socket("lan", "eth0") as lan,
    ):
        server.bind(("::", 9931))
        server.settimeout(1)
        for frame in sent:
            lan.send(frame)
        try:
            while True:
                received.add(server.recv(100))
        except TimeoutError:
            return received


@pytest.mark.parametrize("text", [TOPOLOGY, TRUNK], ids=["untagged", "trunk"])
def test_an_unused_nic_leads_only_to_the_switch(stack: Stack, tmp_path: Path, lan: None, text: str) -> None:
    run("ip", "route", "add", "10.1.0.0/24", "dev", "spare0")  # It satisfies a strict rp_filter.
    until(lambda: len(reaching_the_host()) == 4, "the frames reach a host without the uplink")
    assert apply(stack, tmp_path, text).returncode == 0
    assert reaching_the_host() == set()
    if text is TOPOLOGY:
        until_pinged("web1", "10.1.0.1", "the ping is answered")
    stack.cli("verify", "t")
    stack.cli("destroy", "t", "--yes")
    until(lambda: b"broadcast" in reaching_the_host(), "the host has its NIC back")


def test_a_nic_with_an_address_needs_shared_with_host(stack: Stack, tmp_path: Path, lan: None) -> None:
    run("ip", "address", "add", "10.1.0.2/24", "dev", "spare0")
    refused = apply(stack, tmp_path, TOPOLOGY)
    assert (refused.returncode, "'shared_with_host: true'" in " ".join(refused.stderr.split())) == (1, True)
    assert (
        apply(stack, tmp_path, TOPOLOGY.replace("spare0,", "spare0, shared_with_host: true,")).returncode == 0
    )
    until_pinged("lan", "10.1.0.2", "the ping is answered")
    stack.cli("destroy", "t", "--yes")


def test_a_host_that_waits_for_a_lease_gets_it(stack: Stack, tmp_path: Path, lan: None) -> None:
    """Only the userspace datapath leaves the NIC to a host. udhcpc receives its frames behind the filter."""
    assert apply(stack, tmp_path, TOPOLOGY.replace("bridge}", "bridge, datapath: netdev}")).returncode == 0
    options = "-k -C /dev/null --pid-file= --user=root --port=0 --no-ping --leasefile-ro"
    command = ["ip", "netns", "exec", "lan", "dnsmasq", *options.split(), "--dhcp-range=10.1.0.50,10.1.0.50"]
    run("ethtool", "-K", "spare0", "tx", "off")
    with subprocess.Popen(command) as server:
        try:
            run(*["busybox", "udhcpc", "-i", "spare0", "-n", "-q", "-t", "20", "-T", "1", "-s", "/bin/true"])
        finally:
            server.terminate()
    run("ip", "address", "add", "10.1.0.50/24", "dev", "spare0")
    until_pinged("lan", "10.1.0.50", "the ping is answered")
    assert "shared_with_host: true" in " ".join(stack.cli("doctor").split())
    assert apply(stack, tmp_path, TOPOLOGY.replace("bridge}", "bridge, datapath: netdev}")).returncode == 0


def test_only_a_host_without_any_address_follows_a_router(stack: Stack, tmp_path: Path, lan: None) -> None:
    assert apply(stack, tmp_path, TOPOLOGY.replace("bridge}", "bridge, datapath: netdev}")).returncode == 0
    Path("/proc/sys/net/ipv6/conf/spare0/accept_ra").write_text("2")
    # The prefix 2001:db8:93::/64 is on the link, and is for SLAAC (RFC 4861 section 4.6.2).
    prefix = bytes.fromhex("030440c0 00000e10 00000e10 00000000 20010db8009300000000000000000000")
    advertisement = frames.icmpv6(
        LAN_MAC, frames.ALL_NODES_MAC, "fe80::1", "ff02::1", 134, bytes(12) + prefix
    )

    def gets_an_address() -> bool:
        with frames.packet_socket("lan", "eth0") as router:
            router.send(advertisement)
        return "2001:db8:93:" in run("ip", "address", "show", "spare0")

    assert not any(gets_an_address() for _ in range(5))
    run("ip", "address", "flush", "dev", "mgmt0")
    until(gets_an_address, "the host has an address again")
