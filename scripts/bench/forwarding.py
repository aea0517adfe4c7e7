"""Compare throughput and connection rates with plain Open vSwitch and with hand-written flows.

A lab of two hosts has our bridges and the peers of forwarding_peers.py, all on the userspace datapath. In
each round, every path carries one short TCP stream, and every second round has the opposite order.

bridge_vs_plain   two namespaces on one bridge, beside a bridge that only learns MAC addresses
acl_vs_flows      a stateful ACL on both ports, beside hand-written flows for the same rules
routed_vs_flows   two networks of a router, beside hand-written flows that route
tunnel_vs_plain   two hosts with a VXLAN tunnel, beside plain bridges with one
lan_vs_plain      two hosts on a VLAN of a physical LAN, beside plain bridges on the same switch
nat_vs_routed     source NAT, beside our router without NAT
nat_vs_nftables   source NAT, beside a namespace that masquerades between two VLANs of the plain bridge

acl_vs_plain, routed_vs_plain and nat_vs_plain compare with the learning bridge, which does less work. With
--commit, a second lab runs that commit in the same rounds, which gives acl_vs_commit and so on. Names with
_connects_ are for connections that are opened and closed one after the other.

A figure is the median of our shares of the peer's rate in the same round, so a machine that slows down
affects both. Above 1, we are faster. The table also has the 95% confidence interval of that median. The last
line is one JSON object, whose `ratios` are the reciprocals, because they are times in the other benchmarks.
"""

import argparse
import json
import math
import os
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple
from unittest.mock import patch

from scripts.bench.helpers.tcp_rates import connection_rate, throughput
from scripts.bench.helpers.turns import take_turns
from scripts.bench.peers.forwarding_peers import add_peers
from tests.support.lab.labs import Lab
from tests.support.lab.releases import installed
from tests.support.traffic.tcp_path import TcpPath, tcp_path


class Ends(NamedTuple):
    """The namespaces of a client on hv1 and of its server, and the server's address and host."""

    client: str
    server: str
    address: str
    host: str = "hv1"


PATHS = {
    "bridge": Ends("open-a", "open-b", "10.1.0.12"),
    "plain": Ends("plain-a", "plain-b", "10.9.0.12"),
    "acl": Ends("fenced-a", "fenced-b", "10.2.0.12"),
    "flows for ACL": Ends("filter-a", "filter-b", "10.13.0.12"),
    "flows for router": Ends("route-a", "route-b", "10.15.0.12"),
    "routed": Ends("inner-a", "outer-b", "10.4.0.12"),
    "nat": Ends("hidden-a", "world-b", "198.51.100.1"),
    "nftables": Ends("mask-a", "mask-b", "10.12.0.12"),
    "tunnel": Ends("wide-a", "wide-b", "10.5.0.12", "hv2"),
    "plain tunnel": Ends("far-a", "far-b", "10.8.0.12", "hv2"),
    "lan": Ends("site-a", "site-b", "10.6.0.12", "hv2"),
    "plain LAN": Ends("rack-a", "rack-b", "10.7.0.12", "hv2"),
}
"""The paths in the order of a round, in which each of ours is next to its main peer."""

PEERS = {
    "bridge": ("plain",),
    "acl": ("flows for ACL", "plain"),
    "routed": ("flows for router", "plain"),
    "nat": ("routed", "nftables", "plain"),
    "tunnel": ("plain tunnel",),
    "lan": ("plain LAN",),
}
"""The peers of each of our paths. The first word of a peer's name appears in the name of the figure."""

KINDS = {"mbit": throughput, "connects": connection_rate}


def start_lab(stack: ExitStack, commit: str | None = None) -> Lab:
    """Start a lab with the code of this checkout or of a commit. Closing `stack` removes it."""
    environment = {}
    if commit:
        release = installed(Path(stack.enter_context(tempfile.TemporaryDirectory())), commit)
        environment = {"PYTHONPATH": str(release), "PYTHONSAFEPATH": "1"}
    with patch.dict(os.environ, environment):
        lab = stack.enter_context(Lab(Path(__file__).with_name("forwarding.yaml")).running())
        add_peers(lab)
    return lab


def open_paths(
    stack: ExitStack, only: Sequence[str], labs: Mapping[str, Lab]
) -> Iterator[tuple[str, TcpPath]]:
    """Yield the paths of a round. The key of a lab is the prefix for the names of its paths."""
    peers = {peer for name in only for peer in PEERS[name]}
    for name, ends in PATHS.items():
        for prefix, lab in labs.items():
            if name in only or (name in peers and not prefix):
                client = lab.machine("hv1").path(f"/run/netns/{ends.client}")
                server = lab.machine(ends.host).path(f"/run/netns/{ends.server}")
                yield prefix + name, stack.enter_context(tcp_path(client, server, ends.address))


def measure(
    paths: Mapping[str, TcpPath], rate: Callable[[TcpPath, float], float], rounds: int, seconds: float
) -> dict[str, list[float]]:
    """Return the rate of each path in each round."""
    sides = {name: partial(rate, path, seconds) for name, path in paths.items()}
    return take_turns(sides, rounds, warm_up=0)  # Each measurement warms its own path up.


def confidence_interval(values: Sequence[float]) -> tuple[float, float]:
    """Return the two values between which the true median lies with a probability of about 95%.

    The number of values below the median has a binomial distribution, whose deviation is sqrt(n) / 2.
    """
    ordered = sorted(values)
    rank = max(1, round(len(values) / 2 - 1.96 * math.sqrt(len(values)) / 2))
    return ordered[rank - 1], ordered[-rank]


def print_flows(labs: Mapping[str, Lab]) -> None:
    for prefix, lab in labs.items():
        for host in ("hv1", "hv2"):
            for line in sorted(lab.run(host, "ovs-appctl", "dpctl/dump-flows", "--names").splitlines()):
                print(f"{prefix}{host}: {line}")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=30)
    parser.add_argument("--seconds", type=float, default=0.2, help="the duration of each stream")
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=list(KINDS))
    parser.add_argument("--only", nargs="+", choices=PEERS, default=list(PEERS))
    parser.add_argument("--commit", help="also compare with this commit of the repository")
    parser.add_argument("--flows", action="store_true", help="also print the datapath flows")
    return parser.parse_args()


def main() -> None:
    asked = parse_arguments()
    with ExitStack() as stack:
        labs = {"": start_lab(stack)}
        if asked.commit:
            labs["commit "] = start_lab(stack, asked.commit)
        paths = dict(open_paths(stack, asked.only, labs))
        results = {kind: measure(paths, KINDS[kind], asked.rounds, asked.seconds) for kind in asked.kinds}
        if asked.flows:
            print_flows(labs)
    figures = dict[str, float]()
    ratios = dict[str, float]()
    for kind, rates in results.items():
        between = "_connects_" if kind == "connects" else "_"
        for name in asked.only:
            figures[f"{name}_{kind}"] = round(median(rates[name]))
            for peer in (*PEERS[name], *([f"commit {name}"] if asked.commit else [])):
                shares = [ours / theirs for ours, theirs in zip(rates[name], rates[peer], strict=True)]
                share = median(shares)
                (low, high) = confidence_interval(shares)
                word = peer.split()[0]
                print(
                    f"{name:>6} {median(rates[name]):7.0f} {kind:8} {peer:>16} {median(rates[peer]):7.0f}"
                    f"   {share:.2f} ({low:.2f} to {high:.2f})"
                )
                figures[f"{name}{between}vs_{word}"] = round(share, 2)
                ratios[f"{word}{between}vs_{name}"] = round(1 / share, 3)
    print(json.dumps({"bench": "forwarding", "figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
