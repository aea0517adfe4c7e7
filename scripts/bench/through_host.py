"""Throughput of a router with `through_host`, beside a Linux bridge with masquerading in the same run.

Both clients are namespaces on this host, and send to one server behind the host's NIC. Each ratio is the
peer's throughput divided by ours, as the median of the rounds. The last line is one JSON object.
"""

import argparse
import json
import subprocess
import tempfile
from functools import partial
from operator import truediv
from pathlib import Path
from statistics import median

from scripts.bench.helpers.turns import take_turns
from tests.support.commands import run
from tests.support.daemon.stack import started
from tests.support.scenarios.rented_server import FAR4, PROVIDER, provider

TOPOLOGY = """
name: bench
networks: {web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}}
routers: {edge: {networks: web, through_host: true}}
nodes:
  br-bench: {kind: bridge}
  ours: {kind: namespace, bridge: br-bench, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
"""

PEER = """
ip netns add peer
ip link add virbr9 up type bridge
ip address add 10.2.0.1/24 dev virbr9
ip link add peer0 up master virbr9 type veth peer name eth0 netns peer
ip -n peer link set eth0 up
ip -n peer address add 10.2.0.11/24 dev eth0
ip -n peer route add default via 10.2.0.1
sysctl -qw net.ipv4.ip_forward=1
nft 'add table ip peer; add chain ip peer out { type nat hook postrouting priority srcnat; }'
nft add rule ip peer out ip saddr 10.2.0.0/24 masquerade
"""
WITHOUT_PEER = "ip link delete peer0; ip link delete virbr9; ip netns delete peer; nft delete table ip peer"


def throughput(client: str, seconds: int, *options: str) -> float:
    """Return the Mbit/s of one TCP stream."""
    listen = "ip", "netns", "exec", PROVIDER, "iperf3", "--server", "--one-off", "--forceflush"
    with subprocess.Popen(listen, stdout=subprocess.PIPE, text=True) as server:
        next(line for line in server.stdout or () if "listening" in line)
        output = run(
            "ip", "netns", "exec", client, "iperf3", "--json", "-O1", f"-t{seconds}", "-c", FAR4, *options
        )
        server.communicate()
    return float(json.loads(output)["end"]["sum_received"]["bits_per_second"]) / 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=4, help="of each stream")
    arguments = parser.parse_args()
    figures = dict[str, int]()
    ratios = dict[str, float]()
    with provider(), started() as stack, tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        run("sh", "-ec", PEER)
        run("ip", "netns", "exec", PROVIDER, "ethtool", "-K", "down0", "tx", "on")
        file.write(TOPOLOGY)
        file.flush()
        stack.apply(Path(file.name))
        for direction, options in (("upload", ()), ("download", ("--reverse",))):
            sides = {
                name: partial(throughput, name, arguments.seconds, *options) for name in ("ours", "peer")
            }
            rates = take_turns(sides, arguments.rounds)
            ours, peer = median(rates["ours"]), median(rates["peer"])
            print(f"{direction:>8} {ours:9.0f} Mbit/s, Linux bridge {peer:9.0f} Mbit/s")
            figures |= {f"{direction}_mbit": round(ours), f"{direction}_mbit_linux_bridge": round(peer)}
            ratios[f"{direction}_vs_linux_bridge"] = round(
                median(map(truediv, rates["peer"], rates["ours"], strict=True)), 2
            )
        stack.cli("destroy", "bench", "--yes")
        run("sh", "-ec", WITHOUT_PEER)
    print(json.dumps({"bench": "through-host", "figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
