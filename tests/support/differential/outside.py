"""Build the outside of the random topologies.

The namespace of the internet routes between the outside networks, a physical LAN and the host. The office
uses a router of the topology as its gateway, and the host's second network uses the host.
"""

import resource
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import destroy_all
from tests.support.differential import addresses
from tests.support.differential.access_port import access_port
from tests.support.differential.addresses import HOST_ADDRESS, HOST_SECOND_ADDRESS, THROUGH_HOST, WANS
from tests.support.differential.controller import learning_controller
from tests.support.differential.layout import INTERNET, OFFICE, OUTSIDE, SECOND_NETWORK

_DEVICES = {
    INTERNET: ("wan0", "wan1", "lan", "trunk", "host"),
    OFFICE: ("office",),
    SECOND_NETWORK: ("second",),
}
"""The host has the other end of each device, whose name begins with `to-`."""

_HOST_SETUP = f"""
ip address add {HOST_ADDRESS}/24 dev to-host
ip address add {addresses.HOST_IPV6_ADDRESS}/64 dev to-host nodad
ip address add {HOST_SECOND_ADDRESS}/24 dev to-second
ip route add default via 203.0.113.1
ip route add ::/0 via 2001:db8:d::1
"""

_OFFICE_SETUP = f"""
ip address add {addresses.OFFICE_NEIGHBOUR}/24 dev office
ip address add {addresses.OFFICE_PRINTER}/24 dev office
ip address add {addresses.BRANCH_CLIENT} dev lo
ip route add default via {addresses.OFFICE_GATEWAY}
"""

_SECOND_NETWORK_SETUP = f"""
ip address add {addresses.SECOND_NEIGHBOUR}/24 dev second
ip route add default via {HOST_SECOND_ADDRESS}
"""


def _list_device_commands(devices: tuple[str, ...]) -> Iterator[str]:
    yield "ip link set lo up"
    for device in ("all", *devices):
        yield f"echo 0 >/proc/sys/net/ipv4/conf/{device}/send_redirects"
        yield f"echo 0 >/proc/sys/net/ipv4/conf/{device}/rp_filter"
        yield f"echo 0 >/proc/sys/net/ipv6/conf/{device}/accept_dad"
    for device in devices:
        yield f"ip link set {device} up"
        yield f"ethtool -K {device} tx off"


def _list_internet_commands() -> Iterator[str]:
    yield "echo 1 >/proc/sys/net/ipv4/ip_forward"
    yield "echo 1 >/proc/sys/net/ipv6/conf/all/forwarding"
    for address in addresses.CLIENTS:
        yield f"ip address add {address} dev lo"
    for wan in WANS:
        yield f"ip link set {wan.name} address {addresses.NEXT_HOP_MAC}"
        yield f"ip address add {wan.ipv4}.1/24 dev {wan.name}"
        yield f"ip address add {wan.ipv4}.77/24 dev {wan.name}"
        yield f"ip address add {wan.ipv6}::1/64 dev {wan.name}"
        yield f"ip route add {wan.ipv6}::/48 via {wan.ipv6}::2"
    yield f"ip address add {addresses.LAN_NEIGHBOUR}/24 dev lan"
    yield "ip address add 203.0.113.1/24 dev host"
    yield "ip address add 2001:db8:d::1/64 dev host"
    yield f"ip route add {THROUGH_HOST.ipv4}.0/24 via {HOST_ADDRESS}"
    yield f"ip route add {HOST_SECOND_ADDRESS} via {HOST_ADDRESS}"
    yield f"ip route add {THROUGH_HOST.ipv6}::/48 via {addresses.HOST_IPV6_ADDRESS}"


@contextmanager
def outside() -> Iterator[None]:
    setups = {
        INTERNET: "\n".join(_list_internet_commands()),
        OFFICE: _OFFICE_SETUP,
        SECOND_NETWORK: _SECOND_NETWORK_SETUP,
    }
    with ExitStack() as cleanup:
        for namespace in (*OUTSIDE, addresses.EXTERNAL_NAMESPACE):
            run("ip", "netns", "add", namespace)
            cleanup.callback(run, "ip", "netns", "delete", namespace)
        for namespace, devices in _DEVICES.items():
            for name in devices:
                device = f"to-{name}"
                if name in addresses.TAGGED:
                    cleanup.enter_context(access_port(device, addresses.TAGGED[name], name, namespace))
                    continue
                run("ip", "link", "add", device, "up", "type", "veth", "peer", name, "netns", namespace)
                cleanup.callback(run, "ip", "link", "delete", device)
                run("ethtool", "-K", device, "tx", "off")
            script = "\n".join((*_list_device_commands(devices), setups[namespace]))
            run("ip", "netns", "exec", namespace, "sh", "-ec", script)
        run("sh", "-ec", _HOST_SETUP)
        cleanup.enter_context(learning_controller(addresses.CONTROLLER_SOCKET))
        yield


@pytest.fixture
def surrounded(stack):
    """The shared daemon with the outside around its host, and with enough files for all sockets."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
    with outside():
        yield stack
        destroy_all(stack)
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)


def forget_neighbours(namespaces: Iterable[str]) -> None:
    """Empty the neighbour caches, because a change may move an address to another MAC address."""
    for namespace in namespaces:
        run("ip", "-n", namespace, "neighbour", "flush", "all")
