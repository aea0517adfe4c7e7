"""Measure how fast a busy interface opens TCP connections while two tenants share the kernel datapath.

The interface has a stateful ACL. For each value of the setting connection_limits, it first opens --open UDP
connections, which stay in conntrack. It then opens and closes TCP connections one after the other.

The figures are connections per second in the fastest round of 200 connections, which other programs have
disturbed least. Each ratio is the time of a connection, divided by the time without limits. The last line is
one JSON object.
"""

import argparse
import json
import sys
import time

from tests.support.commands import run
from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack, running
from tests.support.scenarios.shared_table import FLOOD, TENANTS, keep_udp_connections, limits
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until
from vswitchctl.reconcile.setting_runner import SETTLE_SECONDS
from vswitchctl.runtime.time_scale import scaled

MODES = "off", "auto", "always"

CONNECT = """
import socket, sys, time
from vswitchctl.drivers.netns import enter
enter("st-r2")
listener = socket.create_server(("", 5201))
enter("st-r1")
rates = []
for _ in range(int(sys.argv[1])):
    began = time.monotonic()
    for _ in range(200):
        with socket.create_connection(("10.10.0.12", 5201), 30):
            listener.accept()[0].close()
    rates.append(200 / (time.monotonic() - began))
print(max(rates))
"""
"""The server closes first, so that the client's ports do not stay in TIME_WAIT."""


def connection_rate(stack: Stack, mode: str, open_connections: int, rounds: int) -> float:
    stack.env["VSWITCHCTL_CONNECTION_LIMITS"] = mode
    stack.cli("restart")
    time.sleep(scaled(SETTLE_SECONDS))
    until(lambda: bool(limits(stack)) == (mode == "always"), f"the limits follow the setting '{mode}'")
    appctl(stack, "dpctl/flush-conntrack")
    run("ip", "netns", "exec", "st-r1", sys.executable, "-c", FLOOD, str(open_connections))
    rate = float(run(sys.executable, "-c", CONNECT, str(rounds)))
    print(f"{mode}: {rate:.0f} connections per second", flush=True)
    return rate


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--open", type=int, default=5000)
    parser.add_argument("--rounds", type=int, default=30)
    asked = parser.parse_args()
    with running() as stack:
        file = stack.state_dir.with_name("tenants.yaml")
        file.write_text(TENANTS)
        stack.apply(file)
        until_pinged("st-r1", "10.10.0.12", "the switch forwards")
        with keep_udp_connections():
            rates = {mode: connection_rate(stack, mode, asked.open, asked.rounds) for mode in MODES}
    figures = {f"connects_{mode}": round(rate) for mode, rate in rates.items()}
    ratios = {f"{mode}_vs_off": round(rates["off"] / rates[mode], 3) for mode in MODES[1:]}
    print(json.dumps({"bench": "tenants", "figures": figures | {"open": asked.open}, "ratios": ratios}))


if __name__ == "__main__":
    main()
