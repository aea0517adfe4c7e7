"""Compare a VPN client with a namespace, on a hub that has many clients.

apply_client_s, apply_namespace_s  Applying the file with one more client, or one more namespace.
vpn_add_s, node_set_s              The same with `vpn add`, which also makes a plan, and with `node set`.
lost_pings                         The pings of a connected laptop that were lost during these changes.
hub_mbit_s, plain_mbit_s           TCP from a laptop to a namespace, through the hub or through a WireGuard
                                   device in a further namespace on the switch.
hub_share                          The first of these rates divided by the second, in the same turn.

The two sides take turns, the figures are medians, and the last line is one JSON object. The benchmark uses
the kernel's WireGuard and datapath if it has them. To get both on any machine, run:

    scripts/kernel-vm --built-uml scripts/isolated python -m scripts.bench.vpn
"""

import argparse
import json
import re
import signal
import statistics
import subprocess
import tempfile
import time
from collections import defaultdict
from pathlib import Path

from tests.support.commands import inside, run
from tests.support.daemon.stack import Stack, running
from tests.support.scenarios.outsiders import reaches
from tests.support.scenarios.vpn import HOST_ADDRESS, Internet, internet
from tests.support.waiting import until
from vswitchctl.pki.wireguard_keys import generate_pair
from vswitchctl.topology.queries.vpn import TUNNEL_MTU

SERVER = "10.1.0.9"
SITE = f"""\
name: bench
networks:
  vms: {{subnets: 10.1.0.0/16, gateway: 10.1.0.1}}
routers:
  edge: {{networks: vms}}
nodes:
  br0: {{kind: bridge}}
  server: {{kind: namespace, bridge: br0, interfaces: {{eth0: {{network: vms, ip: {SERVER}/16}}}}}}
  plain: {{kind: namespace, bridge: br0, interfaces: {{eth0: {{network: vms, ip: 10.1.0.8/16,
    subnets: 10.8.0.0/24}}}}}}
"""
NAMESPACE = "{kind: namespace, bridge: br0, interfaces: {eth0: {network: vms, ip: auto}}}"

Figures = defaultdict[str, list[float]]


def client_line(name: str) -> str:
    return f'  {name}: {{kind: wireguard, network: vms, key: "{generate_pair().public}"}}\n'


def connect_plainly(net: Internet, directory: Path) -> str:
    """Connect a laptop to a device in the namespace `plain`. Like the hub, it has its socket on the host."""
    laptop, gateway = generate_pair(), generate_pair()
    peer = "[Interface]\nPrivateKey = {}\nMTU = {}\n{}\n[Peer]\nPublicKey = {}\nAllowedIPs = {}\n"
    file = directory / "wgplain.conf"
    file.touch(0o600)
    file.write_text(
        peer.format(gateway.private, TUNNEL_MTU, "ListenPort = 4500", laptop.public, "10.8.0.2/32")
    )
    run("wg-quick", "up", str(file))
    run("ip", "link", "set", "wgplain", "netns", "plain")
    inside("ip", "link", "set", "wgplain", "up", namespace="plain")
    inside("ip", "route", "add", "10.8.0.0/24", "dev", "wgplain", namespace="plain")
    inside("sysctl", "net.ipv4.ip_forward=1", namespace="plain")
    config = peer.format(laptop.private, TUNNEL_MTU, "Address = 10.8.0.2/32", gateway.public, "10.1.0.0/16")
    return net.connect("direct", f"{config}Endpoint = {HOST_ADDRESS}:4500\n")


def measure_throughput(laptop: str) -> float:
    with subprocess.Popen(["ip", "netns", "exec", "server", "iperf3", "-s1"], stdout=subprocess.DEVNULL):
        until(lambda: "5201" in inside("ss", "-ltn", namespace="server"), "iperf3 listens")
        report = json.loads(inside("iperf3", "-Jc", SERVER, "-t", "1", namespace=laptop))
    return float(report["end"]["sum_received"]["bits_per_second"]) / 1e6


def measure_transfers(laptops: dict[str, str], turns: int, figures: Figures) -> None:
    """Compare only neighbouring transfers, and swap their order, so that a changing load hits both alike."""
    ways = list(laptops)
    for _ in range(turns):
        for way in ways:
            figures[f"{way}_mbit_s"].append(measure_throughput(laptops[way]))
        figures["hub_share"].append(figures["hub_mbit_s"][-1] / figures["plain_mbit_s"][-1])
        ways.reverse()


def measure_changes(stack: Stack, directory: Path, number: int, figures: Figures) -> None:
    def timed(figure: str, *command: str) -> None:
        start = time.monotonic()
        stack.cli(*command)
        figures[figure].append(time.monotonic() - start)

    file = directory / "bench.yaml"
    lines = {"client": client_line(f"a{number}"), "namespace": f"  b{number}: {NAMESPACE}\n"}
    for kind, line in lines.items():
        file.write_text(stack.cli("export") + line)
        timed(f"apply_{kind}_s", "apply", str(file), "--yes")
    timed("vpn_add_s", "vpn", "add", f"c{number}")
    file.write_text(f"nodes:\n  d{number}: {NAMESPACE}\n")
    timed("node_set_s", "node", "set", "bench", f"d{number}", str(file))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--clients", type=int, default=200)
    parser.add_argument("--rounds", type=int, default=3, help="The changes of each kind.")
    parser.add_argument("--turns", type=int, default=20, help="The one-second transfers of each side.")
    options = parser.parse_args()
    figures = Figures(list)
    with tempfile.TemporaryDirectory() as name, running() as stack, internet(Path(name)) as net:
        file = Path(name) / "bench.yaml"
        file.write_text(SITE + "".join(client_line(f"user{number}") for number in range(options.clients)))
        stack.apply(file)
        stack.cli("vpn", "new-key", "--yes")
        laptops = {
            "hub": net.connect("laptop", stack.cli("vpn", "add", "alice")),
            "plain": connect_plainly(net, Path(name)),
        }
        until(lambda: all(reaches(laptop, SERVER, 1) for laptop in laptops.values()), "the laptops connect")
        ping = ["ip", "netns", "exec", "laptop", "ping", "-q", "-i", "0.05", "-w", "600", SERVER]
        with subprocess.Popen(ping, stdout=subprocess.PIPE, text=True) as pings:
            try:
                for number in range(options.rounds):
                    measure_changes(stack, Path(name), number, figures)
            finally:
                pings.send_signal(signal.SIGINT)
            sent, received = re.findall(r"(\d+) (?:packets transmitted|received)", pings.communicate()[0])
        figures["lost_pings"].append(int(sent) - int(received))
        measure_transfers(laptops, options.turns, figures)
        stack.cli("destroy", "bench", "--yes")
    medians = {figure: round(statistics.median(values), 2) for figure, values in figures.items()}
    ratios = {
        "apply_vs_namespace": round(medians["apply_client_s"] / medians["apply_namespace_s"], 2),
        "transfer_time_vs_plain": round(1 / medians["hub_share"], 2),
    }
    print(json.dumps({"bench": "vpn", "figures": medians, "ratios": ratios}))


if __name__ == "__main__":
    main()
