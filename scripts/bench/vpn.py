"""Compare a VPN client with a namespace, on a hub that has many clients.

apply_client_s, apply_namespace_s  Applying the file with one more client, or one more namespace.
vpn_add_s, node_set_s              The same with `vpn add`, which also makes a plan, and with `node set`.
lost_pings                         The pings of a connected laptop that were lost during these changes.
hub_mbit_s, plain_mbit_s           TCP from a laptop to a namespace, through the hub or through a WireGuard
                                   device in a further namespace on the switch.

The two sides take turns, the figures are medians, and the last line is one JSON object.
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

from tests.support.commands import inside
from tests.support.daemon.stack import Stack, running
from tests.support.scenarios.outsiders import reaches
from tests.support.scenarios.vpn import Internet, internet
from tests.support.waiting import until
from vswitchctl.pki.wireguard_keys import generate_pair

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


def connect_plainly(net: Internet) -> str:
    """Connect a laptop to a device that is created outside, and then moved into the namespace `plain`."""
    laptop, gateway = generate_pair(), generate_pair()
    peer = "[Interface]\nPrivateKey = {}\nListenPort = 51820\n{}\n[Peer]\nPublicKey = {}\nAllowedIPs = {}\n"
    net.connect("gateway", peer.format(gateway.private, "", laptop.public, "10.8.0.2/32"))
    address = inside("hostname", "-I", namespace="gateway").split()[0]
    inside("ip", "link", "set", "wggateway", "netns", "plain", namespace="gateway")
    inside("ip", "link", "set", "wggateway", "up", namespace="plain")
    inside("ip", "route", "add", "10.8.0.0/24", "dev", "wggateway", namespace="plain")
    inside("sysctl", "net.ipv4.ip_forward=1", namespace="plain")
    config = peer.format(laptop.private, "Address = 10.8.0.2/32", gateway.public, "10.1.0.0/16")
    return net.connect("direct", f"{config}Endpoint = {address}:51820\n")


def measure_throughput(laptop: str, seconds: int) -> float:
    with subprocess.Popen(["ip", "netns", "exec", "server", "iperf3", "-s1"], stdout=subprocess.DEVNULL):
        until(lambda: "5201" in inside("ss", "-ltn", namespace="server"), "iperf3 listens")
        report = json.loads(inside("iperf3", "-Jc", SERVER, "-t", str(seconds), namespace=laptop))
    return float(report["end"]["sum_received"]["bits_per_second"]) / 1e6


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
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=3, help="The duration of each transfer.")
    options = parser.parse_args()
    figures = Figures(list)
    with tempfile.TemporaryDirectory() as name, running() as stack, internet(Path(name)) as net:
        file = Path(name) / "bench.yaml"
        file.write_text(SITE + "".join(client_line(f"user{number}") for number in range(options.clients)))
        stack.apply(file)
        stack.cli("vpn", "new-key", "--yes")
        laptops = {
            "hub": net.connect("laptop", stack.cli("vpn", "add", "alice")),
            "plain": connect_plainly(net),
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
        for _ in range(options.rounds):
            for way, laptop in laptops.items():
                figures[f"{way}_mbit_s"].append(measure_throughput(laptop, options.seconds))
        stack.cli("destroy", "bench", "--yes")
    medians = {figure: round(statistics.median(values), 2) for figure, values in figures.items()}
    ratios = {
        "apply_vs_namespace": round(medians["apply_client_s"] / medians["apply_namespace_s"], 2),
        "transfer_time_vs_plain": round(medians["plain_mbit_s"] / medians["hub_mbit_s"], 2),
    }
    print(json.dumps({"bench": "vpn", "figures": medians, "ratios": ratios}))


if __name__ == "__main__":
    main()
