"""Measure what a change costs on a site with many hosts and VMs, and compare the result with OVN.

Each host runs a real daemon in a lab. For each task, the benchmark reports the elapsed time and the CPU time
of one daemon, averaged over the hosts. The results are medians. The last line of the output is JSON.

plan        `vswitchctl plan` with the unchanged file.
apply_node  `vswitchctl apply` with one more namespace in the file.
apply_acls  `vswitchctl apply` with one more TCP port in ten ACLs.
show_hosts  `vswitchctl show hosts`.
add_port    One more namespace through the REST API, until all hosts have installed its flows.
change_acl  One changed ACL through the REST API, until all hosts have installed its flows.
idle        No command. Every other CPU time includes this much background work.

If OVN is installed, the benchmark also runs add_port and change_acl on the same logical site in OVN.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import ovn
import site_topology
from site_ovn import OvnSite
from site_topology import NAME, PROBE_NETWORK, WEB_PORTS, Endpoint
from usage import cpu_seconds, resident_kb

from vswitchctl.cli.common.client import Client
from vswitchctl.lab.lab import API_SOCKET, LABS
from vswitchctl.lab.machine import Machine
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.document.node_change import NodeDocument
from vswitchctl.model.state.intent import PolicyChange
from vswitchctl.model.views.operations import OperationState, OperationView

VSWITCHCTL = str(Path(sys.executable).with_name("vswitchctl"))
COMMAND_TIMEOUT = 900
MAX_OVN_HOSTS = 8

SETTLE_INTERVAL = 1.0
"""The seconds to wait after a task, so that its CPU time includes the daemons' background workers."""


def vswitchctl(*arguments: str, environment: dict[str, str] | None = None) -> None:
    """Run a vswitchctl command, and exit with its output if it fails."""
    command = [VSWITCHCTL, *arguments]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    if result.returncode:
        sys.exit(f"bench/site: vswitchctl {' '.join(arguments)} failed:\n{result.stdout}{result.stderr}")


def require_done(operation: OperationView) -> None:
    if operation.state is not OperationState.DONE:
        sys.exit(f"bench/site: the change is {operation.state}: {'; '.join(operation.errors)}")


class Changes:
    """Generates a different change for each round of the benchmark."""

    def __init__(self, hosts: int) -> None:
        self._hosts = hosts
        self.added: list[Endpoint] = []
        self.web_ports: tuple[int, ...] = WEB_PORTS

    def next_namespace(self) -> Endpoint:
        self.added.append(site_topology.added_namespace(len(self.added) + 1, self._hosts))
        return self.added[-1]

    def next_web_ports(self) -> tuple[int, ...]:
        self.web_ports = (*WEB_PORTS, max(8000, *self.web_ports) + 1)
        return self.web_ports


def measure(
    task: Callable[[], object],
    rounds: int,
    daemons: Sequence[int] = (),
    prepare: Callable[[], object] = lambda: None,
) -> tuple[float, float]:
    """Return the median elapsed time and the median CPU time per daemon, in milliseconds."""
    elapsed, cpu = [], []
    for _ in range(rounds):
        prepare()
        start, cpu_start = time.perf_counter(), cpu_seconds(*daemons)
        task()
        elapsed.append(time.perf_counter() - start)
        time.sleep(SETTLE_INTERVAL)
        cpu.append((cpu_seconds(*daemons) - cpu_start) / max(len(daemons), 1))
    return 1000 * statistics.median(elapsed), 1000 * statistics.median(cpu)


def measure_lab(stack: ExitStack, directory: Path, hosts: int, vms: int, rounds: int) -> dict[str, float]:
    """Start the site in a lab, and measure each task there."""
    file, lab, changes = directory / "site.yaml", f"bench-{os.getpid()}", Changes(hosts)

    def write_file(edit: Callable[[], object] = lambda: None) -> None:
        edit()
        file.write_text(site_topology.file_text(hosts, vms, changes.added, changes.web_ports))

    write_file()
    stack.callback(subprocess.run, [VSWITCHCTL, "lab", "down", lab], stdout=subprocess.DEVNULL)
    lab_up = partial(vswitchctl, "lab", "up", str(file), "--name", lab, "--timeout", str(COMMAND_TIMEOUT))
    default_timeouts = {**os.environ, "VSWITCHCTL_TIME_SCALE": "1"}  # The lab's daemons inherit the variable.
    figures = {"lab_up_ms": measure(partial(lab_up, environment=default_timeouts), 1)[0]}
    machines = [Machine(LABS / lab / "hosts" / f"hv{number}") for number in range(1, hosts + 1)]
    daemons = [machine.processes()["daemon"] for machine in machines]
    socket = machines[0].path(API_SOCKET)
    client, command = stack.enter_context(Client(socket)), partial(vswitchctl, "--socket", str(socket))

    def add_port() -> None:
        endpoint = changes.next_namespace()
        node = NodeDocument.model_validate(site_topology.node_document(endpoint))
        require_done(client.change_node(NAME, endpoint.name, node, wait=COMMAND_TIMEOUT))

    def change_acl() -> None:
        rules = tuple(map(Rule.model_validate, site_topology.rules(PROBE_NETWORK, changes.next_web_ports())))
        require_done(
            client.change_policy(NAME, PolicyChange("acls", PROBE_NETWORK, rules), wait=COMMAND_TIMEOUT)
        )

    def record(name: str, task: Callable[[], object], prepare: Callable[[], object] = lambda: None) -> None:
        elapsed, cpu = figures[f"{name}_ms"], figures[f"{name}_cpu_ms"] = measure(
            task, rounds, daemons, prepare
        )
        print(f"{hosts}x{vms} {name}: {elapsed:.0f} ms, CPU per host {cpu:.0f} ms", flush=True)

    apply = partial(command, "apply", str(file), "--yes")
    record("idle", lambda: None)
    record("plan", partial(command, "plan", str(file)))
    record("apply_node", apply, partial(write_file, changes.next_namespace))
    record("apply_acls", apply, partial(write_file, changes.next_web_ports))
    record("show_hosts", partial(command, "show", "hosts"))
    record("add_port", add_port)
    record("change_acl", change_acl)
    # A real packet proves that the last namespace is reachable from the first host.
    ping = ("ip", "netns", "exec", "probe1", "ping", "-c", "1", "-w", "10", changes.added[-1].ip)
    vswitchctl("lab", "exec", lab, "hv1", *ping)
    return figures | {"memory_mb": max(map(resident_kb, daemons)) / 1024}


def measure_ovn(stack: ExitStack, directory: Path, hosts: int, vms: int, rounds: int) -> dict[str, float]:
    """Start the same site in OVN, and measure a new port and a changed ACL."""
    site, changes = OvnSite(stack, directory, hosts, vms), Changes(hosts)
    time.sleep(SETTLE_INTERVAL)
    figures = {
        "ovn_add_port_ms": measure(lambda: site.add_namespace(changes.next_namespace()), rounds)[0],
        "ovn_change_acl_ms": measure(lambda: site.set_web_ports(changes.next_web_ports()), rounds)[0],
    }
    site.check(changes.added[-1], changes.web_ports[-1])
    return figures


def size(text: str) -> tuple[int, int]:
    """Parse a size such as '8x1000' into the numbers of hosts and VMs."""
    hosts, vms = map(int, text.split("x"))
    return hosts, vms


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument(
        "--sizes", type=size, nargs="+", default=[(8, 100), (8, 1000), (24, 1000)], metavar="HOSTSxVMS"
    )
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    has_ovn, previous = bool(ovn.version()), ""
    figures: dict[str, float] = {}
    ratios = {}
    for hosts, vms in options.sizes:
        label, with_ovn = f"{hosts}x{vms}", has_ovn and hosts <= MAX_OVN_HOSTS
        for measure_site in (measure_lab, measure_ovn) if with_ovn else (measure_lab,):
            with tempfile.TemporaryDirectory(prefix="vb") as directory, ExitStack() as stack:
                results = measure_site(stack, Path(directory), hosts, vms, options.rounds)
            figures |= {f"{name}_{label}": round(value, 1) for name, value in results.items()}
        for task in ("add_port", "change_acl") if with_ovn else ():
            ratios[f"{task}_{label}_vs_ovn"] = (
                figures[f"{task}_ms_{label}"] / figures[f"ovn_{task}_ms_{label}"]
            )
        for task in ("apply_node", "add_port") if previous else ():
            cost, previous_cost = (figures[f"{task}_cpu_ms_{name}"] for name in (label, previous))
            ratios[f"{task}_{label}_vs_{previous}"] = cost / previous_cost
        previous = label
    ratios = {name: round(ratio, 3) for name, ratio in ratios.items()}
    print(json.dumps({"bench": "site", "figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
