"""Reads the state of a lab's hosts. Debian's Python also runs this file, so it imports nothing of ours.

    observation.py DATAPATH RESULT SCRIPT

That command runs a script under Mininet, and saves the state at its first `pingAll` as JSON.
"""

from __future__ import annotations

import json
import re
import runpy
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any


def _output(namespace: str, line: str) -> str:
    return subprocess.check_output(["nsenter", f"--net={namespace}", "sh", "-c", line], text=True)


def _queue(namespace: str, device: str) -> dict[str, Any]:
    """Return the narrowest rate of a device, and the length of the queue 99: that a script may add."""
    text = _output(namespace, f"tc qdisc show dev {device}; tc class show dev {device}")
    rates = [
        int(number) * {"K": 1, "M": 1000}[unit] for number, unit in re.findall(r" rate (\d+)([KM])bit", text)
    ]
    return {"kbit": min(rates, default=None), "packets": re.findall(r"pfifo 99:.* limit (\d+)p", text)}


def observe(namespaces: dict[str, str]) -> dict[str, Any]:
    """Return the devices, the routes and the reached addresses of hosts, given their namespace files."""
    state: dict[str, Any] = {}
    targets = set()
    for host, namespace in namespaces.items():
        for device in json.loads(_output(namespace, "ip -json address")):
            name = device["ifname"]
            addresses = [entry for entry in device["addr_info"] if entry["scope"] == "global"]
            targets.update(entry["local"] for entry in addresses)
            if name != "tun0":  # A note says that a router gets the kind 'tun'.
                texts = sorted(f"{entry['local']}/{entry['prefixlen']}" for entry in addresses)
                state[f"{host} {name}"] = [texts, device["mtu"], _queue(namespace, name)]
        routes = json.loads(_output(namespace, "ip -json route"))
        state[f"{host} routes"] = sorted(
            f"{route['dst']} {route.get('gateway')} {route.get('dev')}" for route in routes
        )
    pings = "".join(
        f"ping -c 1 -i 0.5 -w 3 {target} >/dev/null 2>&1 && echo {target} & " for target in targets
    )
    with ThreadPoolExecutor(3) as pool:
        outputs = pool.map(lambda namespace: _output(namespace, pings + "wait"), namespaces.values())
    for host, output in zip(namespaces, outputs, strict=True):
        state[f"{host} reaches"] = sorted(output.split())
    return state


def _run_under_mininet(datapath: str, result: Path, script: str) -> None:
    import mininet.net
    import mininet.node

    start = mininet.node.OVSSwitch.start

    def start_switch(switch: Any, controllers: object) -> None:
        switch.datapath = "user" if datapath == "netdev" else "kernel"
        start(switch, controllers)

    def save_state(net: Any) -> float:
        if not result.exists():
            result.write_text(
                json.dumps(observe({host.name: f"/proc/{host.pid}/ns/net" for host in net.hosts}))
            )
        return 0.0

    mininet.net.fixLimits = lambda: None  # It would raise the limits of the whole computer.
    mininet.node.OVSSwitch.start = start_switch
    mininet.net.Mininet.pingAll = save_state
    runpy.run_path(script, run_name="__main__")


if __name__ == "__main__":
    _run_under_mininet(sys.argv[1], Path(sys.argv[2]), sys.argv[3])
