"""Checks the netlink calls that pyroute2 makes against the kernel."""

import asyncio
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.switch.netlink_host import netlink_host
from vswitchctl.drivers.dnsmasq.changed_addresses import prepare_for_changed_addresses
from vswitchctl.drivers.dnsmasq.namespace_netlink import with_channel_in
from vswitchctl.drivers.dnsmasq.no_forwarding import forwards_packets, stop_forwarding
from vswitchctl.drivers.netlink.bridge_port import port_settings
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.host_network import read_host_network
from vswitchctl.drivers.netlink.link_state import UplinkDevices, read_link_states, set_mtus
from vswitchctl.drivers.netlink.pyroute2_calls import call_iproute
from vswitchctl.model.state.link_state import LinkState


def ip(command: str) -> str:
    return subprocess.check_output(["ip", *command.split()], text=True)


@pytest.fixture
def host():
    with netlink_host() as host, host.host.enter():
        ip("link add eth0 type veth peer name eth1")
        yield host


def test_the_state_and_the_mtu_of_a_device(host, tmp_path) -> None:
    assert read_link_states(["eth0", "eth9"]) == {"eth0": LinkState.DISABLED, "eth9": LinkState.MISSING}
    for device, state in (("eth0", LinkState.NO_CARRIER), ("eth1", LinkState.UP)):
        UplinkDevices(tmp_path / "uplinks").take([device])
        assert read_link_states(["eth0"]) == {"eth0": state}
    assert set_mtus({"eth9": 1400, "eth1": 1, "eth0": 1400}) == {
        "eth1": "[Errno 22] Invalid argument (EINVAL): mtu less than device minimum"
    }
    assert "LOWER_UP> mtu 1400 " in ip("link show eth0")


def test_calls_work_in_an_event_loop_and_close_their_descriptors(host) -> None:
    async def call() -> None:
        assert call_iproute(lambda iproute: iproute.link_lookup(ifname="lo")) == [1]
        with pytest.raises(OSError, match="ENODEV"):
            call_iproute(lambda iproute: iproute.link("get", ifname="eth9"))

    descriptors = len(list(Path("/proc/self/fd").iterdir()))
    asyncio.run(call())
    assert len(list(Path("/proc/self/fd").iterdir())) <= descriptors


@pytest.mark.parametrize("selector", ["from 2001:db8::/64", "fwmark 1", "not"])
def test_a_narrower_rule_does_not_replace_the_blackhole_rule(host, selector) -> None:
    Path("/proc/sys/net/ipv6/conf/all/forwarding").write_text("1")
    ip(f"-6 rule add {selector} iif eth0 priority 1 blackhole")
    assert with_channel_in(host.host.name, forwards_packets)
    for _ in range(2):
        call_iproute(stop_forwarding)
    assert not with_channel_in(host.host.name, forwards_packets)
    for family in ("-4", "-6"):
        assert ip(f"{family} rule").count("1:\tfrom all iif eth0 blackhole") == 1


def test_neighbours_are_deleted(host) -> None:
    for address in ("192.0.2.1", "2001:db8::1"):
        ip(f"neigh add {address} lladdr 02:00:00:00:00:01 dev eth0")
    prepare_for_changed_addresses(host.host.name)
    assert "lladdr" not in ip("neigh")


def test_a_bridge_port_is_isolated(host) -> None:
    ip("link add br0 type bridge")
    ip("link set eth0 master br0")
    with closing(Channel(0)) as channel:
        for request, _ in port_settings(channel.index("eth0"), "isolated"):
            channel.ask(request)
    assert "isolated on" in ip("-d link show eth0")


def test_every_next_hop_of_the_default_route_is_in_use(host) -> None:
    for device in ("eth0", "eth1"):
        ip(f"link set {device} up")
    ip("route add default nexthop dev eth0 nexthop dev eth1")
    uses = host.driver.uses(["eth0", "eth1", "", "x" * 200])
    assert {name: use.default_route for name, use in uses.items()} == {"eth0": True, "eth1": True}


def test_the_hosts_network_is_read_whole_while_devices_come_and_go(host, tmp_path) -> None:
    """So many devices need several datagrams, and a change between two of them interrupts the dump."""
    pairs, changes = tmp_path / "pairs", tmp_path / "changes"
    pairs.write_text("".join(f"link add a{number} type veth peer name b{number}\n" for number in range(40)))
    changes.write_text("link add gone type bridge\nlink delete gone\n" * 40)
    ip(f"-batch {pairs}")
    with subprocess.Popen(["ip", "-batch", changes]) as changing:
        counts = set()
        while changing.poll() is None:
            counts.add(sum(device.kind == "veth" for device in read_host_network().interfaces))
    assert counts == {82}
