#!/usr/bin/env python3
"""Throughput and new connections, beside plain Open vSwitch on the same hosts in the same run.

Two hosts on this machine, a lab (see vswitchctl lab). Each has a plain bridge beside ours, which only learns
MACs, and another with a VLAN of a physical LAN, as ours has; VXLAN joins the first two. In each round one TCP
stream goes each way for a few seconds, right before or after the plain one that it is compared with:

bridge_vs_plain   two namespaces on one bridge
acl_vs_plain      the same with a stateful ACL on both
routed_vs_plain   the same in two networks of a router
tunnel_vs_plain   on two hosts, by a tunnel; the plain ones have one, too
lan_vs_plain      on two hosts, by the VLAN of a physical LAN; the plain ones are on the same switch
nat_vs_routed     through source NAT, beside the same without
nat_vs_nftables   the same, beside a namespace between two VLANs of plain Open vSwitch that masquerades

The same with _connects_: connections that are opened and closed one after the other. A figure above 1 means
that we are faster; `ratios` has them turned over, as those of the other benchmarks are. Each is the median of
the rounds' own ratios, so that a machine that slows down meanwhile slows both; the last line is one JSON
object.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
from collections.abc import Sequence
from itertools import product
from pathlib import Path
from statistics import median
from typing import NamedTuple

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.support.lab.labs import Lab

HERE = Path(__file__).parent
PORT = "5201"

CONNECTS = """
import socket, sys, time
end, opened = time.monotonic() + float(sys.argv[2]), 0
while time.monotonic() < end:
    with socket.create_connection((sys.argv[1], 5201), 5) as client:
        client.recv(1)
    opened += 1
print(opened)
"""
"""The server closes first: the ports of those that close first are in use for another minute (TIME_WAIT), and
Linux looks through them all once half of them are, at a tenth of the speed (__inet_hash_connect)."""

ACCEPTS = """
import socket
listener = socket.create_server(("", 5201), backlog=128)
print("ready", flush=True)
while True:
    listener.accept()[0].close()
"""

PLAIN = """
ovs-vsctl --may-exist add-br {bridge} -- set bridge {bridge} datapath_type=netdev
ip netns add {name}
ip link add {name} mtu {mtu} type veth peer name eth0 mtu {mtu} netns {name}
ip link set {name} up
ip -n {name} link set eth0 up
ip -n {name} address add {address}/24 dev eth0
ip netns exec {name} ethtool -K eth0 tx off >/dev/null
ovs-vsctl add-port {bridge} {name} {vlan}
"""
"""A namespace on the plain bridge. The userspace datapath completes no checksums: ours have it off, too."""

TUNNEL = """
ovs-vsctl add-port plain vxlan-plain -- set interface vxlan-plain type=vxlan options:key=9 \
    options:local_ip={near} options:remote_ip={far}
"""


MASQUERADE = """
ip netns add mask
for end in a:201 b:202; do
    name=${end%:*} tag=${end#*:}
    ip netns add mask-$name
    ip link add name mask-$name type veth peer name eth0 netns mask-$name
    ip link add name gate-$name type veth peer name to-$name netns mask
    ip -n mask link set to-$name up
    ip -n mask-$name link set eth0 up
    ip netns exec mask ethtool -K to-$name tx off >/dev/null
    ip netns exec mask-$name ethtool -K eth0 tx off >/dev/null
    for port in mask-$name gate-$name; do
        ip link set $port up
        ovs-vsctl add-port plain $port tag=$tag
    done
done
ip -n mask address add 10.11.0.1/24 dev to-a
ip -n mask address add 10.12.0.1/24 dev to-b
ip -n mask-a address add 10.11.0.11/24 dev eth0
ip -n mask-b address add 10.12.0.12/24 dev eth0
ip -n mask-a route add default via 10.11.0.1
ip netns exec mask sysctl -qw net.ipv4.ip_forward=1
ip netns exec mask iptables-nft -t nat -A POSTROUTING -o to-b -j MASQUERADE
"""
"""A namespace that routes between two VLANs of the plain bridge. The server knows no way to the client."""

RELEASE = 'printf %s "$1" | vswitchctl apply - --yes'
"""Take the devices of the spare LAN from our bridges."""


class Way(NamedTuple):
    """Two namespaces, and the hosts that they are on."""

    client: str
    server: str
    address: str
    hosts: tuple[str, str] = ("hv1", "hv1")


WAYS = {
    "plain": Way("plain-a", "plain-b", "10.9.0.12"),
    "plain tunnel": Way("far-a", "far-b", "10.8.0.12", ("hv1", "hv2")),
    "plain LAN": Way("rack-a", "rack-b", "10.7.0.12", ("hv1", "hv2")),
    "bridge": Way("open-a", "open-b", "10.1.0.12"),
    "acl": Way("fenced-a", "fenced-b", "10.2.0.12"),
    "routed": Way("inner-a", "outer-b", "10.4.0.12"),
    "tunnel": Way("wide-a", "wide-b", "10.5.0.12", ("hv1", "hv2")),
    "lan": Way("site-a", "site-b", "10.6.0.12", ("hv1", "hv2")),
    "nat": Way("hidden-a", "world-b", "198.51.100.1"),
    "nftables": Way("mask-a", "mask-b", "10.12.0.12"),
}

COMPARED = {
    "bridge": ("bridge", "plain", "plain"),
    "acl": ("acl", "plain", "plain"),
    "routed": ("routed", "plain", "plain"),
    "tunnel": ("tunnel", "plain", "plain tunnel"),
    "lan": ("lan", "plain", "plain LAN"),
    "nat": ("nat", "routed", "routed"),
    "masked": ("nat", "nftables", "nftables"),
}
"""Name -> our way, the word for its peer in figures, and that way."""


def lay(lab: Lab) -> None:
    """Make the plain bridges and their namespaces."""
    lines = lab.file.read_text().splitlines(keepends=True)
    lab.run("hv1", "sh", "-ec", RELEASE, "sh", "".join(line for line in lines if "spare" not in line))
    for bridge, name, host, address, mtu, vlan in (
        ("plain", "plain-a", "hv1", "10.9.0.11", 1500, ""),
        ("plain", "plain-b", "hv1", "10.9.0.12", 1500, ""),
        ("plain", "far-a", "hv1", "10.8.0.11", 1450, ""),
        ("plain", "far-b", "hv2", "10.8.0.12", 1450, ""),
        ("plain-lan", "rack-a", "hv1", "10.7.0.11", 1450, "tag=102"),
        ("plain-lan", "rack-b", "hv2", "10.7.0.12", 1450, "tag=102"),
    ):
        script = PLAIN.format(bridge=bridge, name=name, address=address, mtu=mtu, vlan=vlan)
        lab.run(host, "sh", "-ec", script)
    lab.run("hv1", "sh", "-ec", MASQUERADE)
    for host, near, far in (("hv1", "192.0.2.1", "192.0.2.2"), ("hv2", "192.0.2.2", "192.0.2.1")):
        lab.run(host, "sh", "-ec", TUNNEL.format(near=near, far=far))
        lab.run(host, "ovs-vsctl", "add-port", "plain-lan", "eno2")


def within(namespace: str, *argv: str) -> tuple[str, ...]:
    return "ip", "netns", "exec", namespace, *argv


def awaited(running: subprocess.Popen[str], word: str) -> None:
    """Wait for a line with this word."""
    said = ""
    for line in running.stdout or ():
        if word in line:
            return
        said += line
    sys.exit(f"bench/forwarding: a server ended before it was {word}: {said}")


def throughput(lab: Lab, way: Way, seconds: int) -> float:
    """Mbit/s of one TCP stream."""
    server = within(way.server, "iperf3", "--server", "--one-off", "--forceflush", "--port", PORT)
    with lab.process(way.hosts[1], *server) as running:
        awaited(running, "listening")
        client = within(
            way.client, "iperf3", "--json", "-O1", f"-t{seconds}", "--port", PORT, "-c", way.address
        )
        found = json.loads(lab.run(way.hosts[0], *client))
    return float(found["end"]["sum_received"]["bits_per_second"]) / 1e6


def connects(lab: Lab, way: Way, seconds: int) -> float:
    """Connections per second, opened and closed one after the other."""
    with lab.process(way.hosts[1], *within(way.server, sys.executable, "-uc", ACCEPTS)) as running:
        awaited(running, "ready")
        try:
            client = within(way.client, sys.executable, "-c", CONNECTS, way.address, str(seconds))
            return int(lab.run(way.hosts[0], *client)) / seconds
        finally:
            running.terminate()  # a kill would end the way into the host, and not the server there


class Pair(NamedTuple):
    """What one way and its peer reached, one right after the other."""

    ours: float
    plain: float


KINDS = {"mbit": throughput, "connects": connects}


def measured(
    rounds: int, seconds: int, kinds: Sequence[str], only: Sequence[str]
) -> dict[str, dict[str, list[Pair]]]:
    """Kind -> name in COMPARED -> a pair for each round."""
    found: dict[str, dict[str, list[Pair]]] = {kind: {name: [] for name in only} for kind in kinds}
    lab = Lab(HERE / "forwarding.yaml")
    try:
        lab.up()
        lay(lab)
        for number in range(rounds):
            for kind, name in product(kinds, only):
                ours, _, peer = COMPARED[name]
                order = (WAYS[ours], WAYS[peer])[:: -1 if number % 2 else 1]
                first, second = (KINDS[kind](lab, one, seconds) for one in order)
                found[kind][name].append(Pair(second, first) if number % 2 else Pair(first, second))
    finally:
        lab.down()
    return found


def main() -> None:
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    arguments.add_argument("--rounds", type=int, default=5)
    arguments.add_argument("--seconds", type=int, default=4, help="of each stream")
    arguments.add_argument("--kinds", nargs="+", choices=KINDS, default=list(KINDS))
    arguments.add_argument("--only", nargs="+", choices=COMPARED, default=list(COMPARED))
    chosen = arguments.parse_args()
    found = measured(chosen.rounds, chosen.seconds, chosen.kinds, chosen.only)
    figures: dict[str, float] = {}
    ratios: dict[str, float] = {}
    for kind, names in found.items():
        between = "_connects_" if kind == "connects" else "_"
        for name, pairs in names.items():
            ours, plain = (median(values) for values in zip(*pairs, strict=True))
            way, word, peer = COMPARED[name]
            print(f"{way:>8} {ours:9.0f} {kind:8} {peer:>14} {plain:9.0f}")
            ratio = median(one.ours / one.plain for one in pairs)
            figures[f"{way}{between}vs_{word}"] = round(ratio, 2)
            ratios[f"{word}{between}vs_{way}"] = round(1 / ratio, 3)
    print(json.dumps({"bench": "forwarding", "figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
