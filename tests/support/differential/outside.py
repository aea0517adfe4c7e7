"""Build the outside of the random topologies: one namespace that routes between all uplinks and the host."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from tests.support.commands import run
from tests.support.differential.generator import (
    CLIENTS,
    HOST_ADDRESS,
    HOST_IPV6_ADDRESS,
    LAN_NEIGHBOUR,
    THROUGH_HOST,
    WANS,
)

OUTSIDE = "isp"

ADDRESSES = (*CLIENTS, f"{WANS[0].ipv4}.1", f"{WANS[0].ipv4}.77", LAN_NEIGHBOUR)
"""The distant clients, a next hop, a neighbour in an outside network, and one on a physical LAN."""

_LINKS = ("wan0", "wan1", "lan", "host")

_HOST_SETUP = f"""
ip address add {HOST_ADDRESS}/24 dev to-host
ip address add {HOST_IPV6_ADDRESS}/64 dev to-host nodad
ip route add default via 203.0.113.1
ip route add ::/0 via 2001:db8:d::1
"""


def _list_outside_commands() -> Iterator[str]:
    yield "ip link set lo up"
    yield "echo 1 >/proc/sys/net/ipv4/ip_forward"
    yield "echo 1 >/proc/sys/net/ipv6/conf/all/forwarding"
    for device in ("all", *_LINKS):
        yield f"echo 0 >/proc/sys/net/ipv4/conf/{device}/send_redirects"
        yield f"echo 0 >/proc/sys/net/ipv4/conf/{device}/rp_filter"
        yield f"echo 0 >/proc/sys/net/ipv6/conf/{device}/accept_dad"
    for device in _LINKS:
        yield f"ip link set {device} up"
        yield f"ethtool -K {device} tx off"
    for address in CLIENTS:
        yield f"ip address add {address} dev lo"
    for wan in WANS:
        yield f"ip address add {wan.ipv4}.1/24 dev {wan.name}"
        yield f"ip address add {wan.ipv4}.77/24 dev {wan.name}"
        yield f"ip address add {wan.ipv6}::1/64 dev {wan.name}"
        yield f"ip route add {wan.ipv6}::/48 via {wan.ipv6}::2"
    yield f"ip address add {LAN_NEIGHBOUR}/24 dev lan"
    yield "ip address add 203.0.113.1/24 dev host"
    yield "ip address add 2001:db8:d::1/64 dev host"
    yield f"ip route add {THROUGH_HOST.ipv4}.0/24 via {HOST_ADDRESS}"
    yield f"ip route add {THROUGH_HOST.ipv6}::/48 via {HOST_IPV6_ADDRESS}"


@contextmanager
def outside() -> Iterator[None]:
    with ExitStack() as cleanup:
        run("ip", "netns", "add", OUTSIDE)
        cleanup.callback(run, "ip", "netns", "delete", OUTSIDE)
        for name in _LINKS:
            device = f"to-{name}"
            run("ip", "link", "add", device, "up", "type", "veth", "peer", "name", name, "netns", OUTSIDE)
            cleanup.callback(run, "ip", "link", "delete", device)
            run("ethtool", "-K", device, "tx", "off")
        run("ip", "netns", "exec", OUTSIDE, "sh", "-ec", "\n".join(_list_outside_commands()))
        run("sh", "-ec", _HOST_SETUP)
        yield


def forget_neighbours() -> None:
    """Empty the outside's neighbour cache, because a change may move an address to another MAC address."""
    run("ip", "-n", OUTSIDE, "neighbour", "flush", "all")
