"""Measure what a change costs on a site with many hosts and VMs, beside OVN or another release.

Each host runs a real daemon in a lab. For each task, the benchmark reports the elapsed time, the CPU time of
one daemon, averaged over the hosts and over the bystanders, and the CPU time of all processes of the site.
The last is given until the reply, and also with the background work of the following 1.5 seconds.
The first host gets each request and the last host each new namespace, so the others are the bystanders. The
results are medians after one round that warms up, and the last line of the output is JSON.

plan        `vswitchctl plan` with the unchanged file.
apply_node  `vswitchctl apply` with one more namespace in the file, from the start of Python to its exit. It
            includes the plan and the health check. OVN does the same as in add_port.
apply_acls  `vswitchctl apply` with one more TCP port in ten ACLs.
show_hosts  `vswitchctl show hosts`.
add_port    One more namespace through the REST API, until all hosts have installed its flows.
chain       The same until only the namespace's host has its flows, while the bystanders' daemons are paused.
            This approximates a site in which each host has its own processors.
change_acl  One changed ACL through the REST API, until all hosts have installed its flows.
idle        No command. This task always runs, because the other tasks subtract its cost from the CPU time
            of a bystander and of the site. The CPU time until the reply and for each host includes that cost.
idle_cost   The CPU time of an idle minute, for each second and host. This task has no rounds, so --rounds
            turns it off unless --tasks names it.

One peer runs at the same time, and takes turns with our site. The names of its figures begin as follows:

ovn_cluster_  OVN with TLS, and with Raft clusters that have as many members as ours. It has the tasks idle,
              idle_cost, apply_node, add_port, chain and change_acl, and ovn-controller counts as its daemon.
ovn_          With --standalone, OVN has single database servers on Unix sockets instead.
release_      With --release, the peer is another installation of vswitchctl.
"""

import argparse
import json
import os
import resource
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import NamedTuple

from scripts.bench.helpers import site_topology
from scripts.bench.helpers.site_idle import SETTLE_SECONDS, Processes, measure_idle
from scripts.bench.helpers.site_topology import NAME, PROBE_NETWORK, WEB_PORTS, Endpoint
from scripts.bench.helpers.turns import elapsed_ms, take_turns
from scripts.bench.helpers.usage import cpu_seconds, resident_kb, started_processes, with_descendants
from scripts.bench.peers import ovn
from scripts.bench.peers.site_ovn import OvnSite
from vswitchctl.api_client.client import Client
from vswitchctl.changes import openings
from vswitchctl.lab.lab import API_SOCKET, LABS, Lab
from vswitchctl.lab.machine import Machine
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.document.node_change import NodeDocument
from vswitchctl.model.state.intent import PolicyChange
from vswitchctl.model.views.operations import OperationState, OperationView

VSWITCHCTL = str(Path(sys.executable).with_name("vswitchctl"))
COMMAND_TIMEOUT = 900
MAX_OVN_HOSTS = 8

SETTLE_INTERVAL = openings.PAUSE + 0.5
"""The seconds to wait after a task, so that its background work counts for it, and not for the next round."""

MEMORY_DIRECTORY = "/dev/shm"
"""The files of a lab are in memory, so OVN's databases must not wait for a disk either."""

Rounds = Mapping[str, int]
"""The tasks to measure, with the number of rounds for each."""

ROUNDS: Rounds = {
    "idle_cost": 1,
    "idle": 5,
    **dict.fromkeys(("plan", "apply_acls", "show_hosts"), 5),
    **dict.fromkeys(("apply_node", "add_port", "chain", "change_acl"), 15),
}


def vswitchctl(program: str, *arguments: str, environment: dict[str, str] | None = None) -> None:
    """Run a vswitchctl command, and exit with its output if it fails."""
    # The launcher's PYTHONPATH would give another release our modules.
    own = {name: value for name, value in (environment or os.environ).items() if name != "PYTHONPATH"}
    result = subprocess.run([program, *arguments], env=own, capture_output=True, text=True, check=False)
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

    @property
    def last_namespace(self) -> Endpoint:
        return self.added[-1] if self.added else site_topology.probe(self._hosts)

    def next_namespace(self) -> Endpoint:
        self.added.append(site_topology.added_namespace(len(self.added) + 1, self._hosts))
        return self.added[-1]

    def next_web_ports(self) -> tuple[int, ...]:
        self.web_ports = (*WEB_PORTS, max(8000, *self.web_ports) + 1)
        return self.web_ports


class Cost(NamedTuple):
    """The milliseconds of a task."""

    elapsed: float
    daemon_cpu: float
    bystander_cpu: float
    site_cpu: float
    reply_cpu: float

    def above(self, idle: Cost) -> Cost:
        """Return the cost without what an idle bystander and an idle site use in the same time."""
        interval = 1000 * SETTLE_INTERVAL
        factor = (self.elapsed + interval) / (idle.elapsed + interval)
        return self._replace(
            bystander_cpu=self.bystander_cpu - factor * idle.bystander_cpu,
            site_cpu=self.site_cpu - factor * idle.site_cpu,
        )

    def report(self, size: str, task: str) -> dict[str, float]:
        """Print the cost, and return it as figures."""
        print(
            f"{size} {task}: {self.elapsed:.0f} ms, CPU per host {self.daemon_cpu:.0f} ms, "
            f"CPU of a bystander {self.bystander_cpu:.1f} ms, CPU of the site {self.site_cpu:.0f} ms, "
            f"until the reply {self.reply_cpu:.0f} ms",
            flush=True,
        )
        names = (
            f"{task}_{unit}" for unit in ("ms", "cpu_ms", "bystander_cpu_ms", "site_cpu_ms", "reply_cpu_ms")
        )
        return dict(zip(names, self, strict=True))


@dataclass
class Site:
    """A running site. `preparations` has the unmeasured work before a task, and `check` runs after all."""

    processes: Processes
    tasks: Mapping[str, Callable[[], object]]
    check: Callable[[], object]
    preparations: Mapping[str, Callable[[], object]] = field(default_factory=dict)
    members: int = 0


def site_cpu_seconds(processes: Collection[int]) -> float:
    """Return the CPU time of a site's processes, of the benchmark, and of its finished commands."""
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    return cpu_seconds(os.getpid(), *processes) + commands.ru_utime + commands.ru_stime


@contextmanager
def paused(processes: Sequence[int]) -> Iterator[None]:
    with ExitStack() as stack:
        for pid in processes:
            os.kill(pid, signal.SIGSTOP)
            stack.callback(os.kill, pid, signal.SIGCONT)
        yield


def run_once(site: Site, task: str) -> Cost:
    roots, daemons = site.processes
    bystanders = daemons[1:-1]
    if task in site.preparations:
        site.preparations[task]()
    processes = with_descendants(roots)  # This search takes as long as a small task, so it runs only once.
    site_start = site_cpu_seconds(processes)
    cpu_start = cpu_seconds(*daemons)
    bystander_start = cpu_seconds(*bystanders)
    with paused(bystanders if task == "chain" else ()):
        elapsed = elapsed_ms(site.tasks[task])
    at_reply = site_cpu_seconds(processes)
    time.sleep(SETTLE_INTERVAL)
    return Cost(
        elapsed,
        daemon_cpu=1000 * (cpu_seconds(*daemons) - cpu_start) / len(daemons),
        bystander_cpu=1000 * (cpu_seconds(*bystanders) - bystander_start) / max(len(bystanders), 1),
        site_cpu=1000 * (site_cpu_seconds(processes) - site_start),
        reply_cpu=1000 * (at_reply - site_start),
    )


def measure(sites: Mapping[str, Site], task: str, rounds: int) -> dict[str, Cost]:
    """Let the sites that have the task take turns, and return their median costs."""
    sides = {prefix: partial(run_once, site, task) for prefix, site in sites.items() if task in site.tasks}
    return {
        prefix: Cost(*map(statistics.median, zip(*costs, strict=True)))
        for prefix, costs in take_turns(sides, rounds).items()
    }


def memory_directory(stack: ExitStack) -> Path:
    return Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="vb", dir=MEMORY_DIRECTORY)))


def start_lab(stack: ExitStack, program: str, lab: str, hosts: int, vms: int) -> Site:
    """Start the site in a lab, with the vswitchctl command `program`."""
    file = memory_directory(stack) / "site.yaml"
    changes = Changes(hosts)
    run = partial(vswitchctl, program)

    def write_file(edit: Callable[[], object] = lambda: None) -> None:
        edit()
        file.write_text(site_topology.file_text(hosts, vms, changes.added, changes.web_ports))

    write_file()
    others = started_processes()
    stack.callback(subprocess.run, [VSWITCHCTL, "lab", "down", lab], stdout=subprocess.DEVNULL)
    default_timeouts = {**os.environ, "VSWITCHCTL_TIME_SCALE": "1"}  # The lab's daemons inherit the variable.
    run(
        "lab", "up", str(file), "--name", lab, "--timeout", str(COMMAND_TIMEOUT), environment=default_timeouts
    )
    machines = [Machine(LABS / lab / "hosts" / f"hv{number}") for number in range(1, hosts + 1)]
    processes = Processes(
        started_processes() - others, [machine.processes()["daemon"] for machine in machines]
    )
    socket = machines[0].path(API_SOCKET)
    client = stack.enter_context(Client(socket))
    command = partial(run, "--socket", str(socket))

    def add_port(wait: float | None) -> OperationView:
        endpoint = changes.next_namespace()
        node = NodeDocument.model_validate(site_topology.node_document(endpoint))
        return client.change_node(NAME, endpoint.name, node, wait=wait)

    def add_port_on_its_host() -> None:
        for progress in client.events(add_port(wait=None).id, COMMAND_TIMEOUT):
            states = {host.host: host.state for host in progress.hosts}
            if states.get(f"hv{hosts}", progress.state) is OperationState.DONE:
                return
        sys.exit(f"bench/site: host hv{hosts} has not added the namespace")

    def change_acl() -> None:
        rules = tuple(map(Rule.model_validate, site_topology.rules(PROBE_NETWORK, changes.next_web_ports())))
        require_done(
            client.change_policy(NAME, PolicyChange("acls", PROBE_NETWORK, rules), wait=COMMAND_TIMEOUT)
        )

    def check() -> None:
        """Prove with a real packet that the last namespace is reachable from the first host."""
        ping = ("ip", "netns", "exec", "probe1", "ping", "-c", "1", "-w", "10", changes.last_namespace.ip)
        run("lab", "exec", lab, "hv1", *ping)

    apply = partial(command, "apply", str(file), "--yes")
    tasks: dict[str, Callable[[], object]] = {
        "idle": lambda: None,
        "plan": partial(command, "plan", str(file)),
        "apply_node": apply,
        "apply_acls": apply,
        "show_hosts": partial(command, "show", "hosts"),
        "add_port": lambda: require_done(add_port(COMMAND_TIMEOUT)),
        "chain": add_port_on_its_host,
        "change_acl": change_acl,
    }
    preparations = {
        "apply_node": partial(write_file, changes.next_namespace),
        "apply_acls": partial(write_file, changes.next_web_ports),
    }
    return Site(processes, tasks, check, preparations, len(Lab(lab).plan.members))


def start_ovn(stack: ExitStack, hosts: int, vms: int, members: int) -> Site:
    """Start the same site in OVN. `OvnSite` describes `members`."""
    others = started_processes()
    site = OvnSite(stack, memory_directory(stack), hosts, vms, members)
    changes = Changes(hosts)
    tasks: dict[str, Callable[[], object]] = {
        "idle": lambda: None,
        "apply_node": lambda: site.add_namespace(changes.next_namespace()),
        "add_port": lambda: site.add_namespace(changes.next_namespace()),
        "chain": lambda: site.add_namespace(changes.next_namespace(), awaits_all=False),
        "change_acl": lambda: site.set_web_ports(changes.next_web_ports()),
    }
    processes = Processes(started_processes() - others, site.controllers())
    return Site(processes, tasks, lambda: site.check(changes.last_namespace, changes.web_ports[-1]))


def measure_size(
    hosts: int, vms: int, rounds: Rounds, options: argparse.Namespace, peer: str
) -> dict[str, float]:
    """Start our site and the peer's site, if there is a peer, and measure each task on both."""
    label = f"{hosts}x{vms}"
    figures: dict[str, float] = {}
    with ExitStack() as stack:
        ours = start_lab(stack, VSWITCHCTL, f"bench-{os.getpid()}", hosts, vms)
        sites = {"": ours}
        if peer == "release_":
            sites[peer] = start_lab(stack, options.release, f"release-{os.getpid()}", hosts, vms)
        elif peer and hosts <= MAX_OVN_HOSTS:
            sites[peer] = start_ovn(stack, hosts, vms, 0 if options.standalone else ours.members)
        time.sleep(options.settle)
        if "idle_cost" in rounds:
            figures |= measure_idle(hosts, {prefix: site.processes for prefix, site in sites.items()})
        idle = measure(sites, "idle", rounds.get("idle", ROUNDS["idle"]))
        for prefix, cost in idle.items():
            figures |= cost.report(label, f"{prefix}idle")
        for task in ours.tasks:
            if task in rounds and task != "idle":
                for prefix, cost in measure(sites, task, rounds[task]).items():
                    figures |= cost.above(idle[prefix]).report(label, prefix + task)
        for site in sites.values():
            site.check()
        return figures | {"memory_mb": max(map(resident_kb, ours.processes.daemons)) / 1024}


def ratios_to_peer(results: Mapping[str, float], label: str, peer: str) -> dict[str, float]:
    compared = {task: f"{task}_ms" for task in ROUNDS if task != "idle"}
    for task in ("apply_node", "add_port", "change_acl"):
        compared |= {f"{task}_{part}_cpu": f"{task}_{part}_cpu_ms" for part in ("reply", "site")}
    compared |= {"bystander_cpu": "add_port_bystander_cpu_ms", "idle_cost": "idle_site_ms_per_s"}
    compared["idle_daemon"] = "idle_daemon_ms_per_s"
    return {
        f"{name}_{label}_vs_{peer.rstrip('_')}": results[figure] / results[peer + figure]
        for name, figure in compared.items()
        if results.get(peer + figure, 0) > 0
    }


def size(text: str) -> tuple[int, int]:
    """Parse a size such as '8x1000' into the numbers of hosts and VMs."""
    hosts, vms = map(int, text.split("x"))
    return hosts, vms


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument(
        "--sizes", type=size, nargs="+", default=[(8, 100), (8, 1000), (24, 1000)], metavar="HOSTSxVMS"
    )
    parser.add_argument("--tasks", nargs="+", choices=list(ROUNDS), metavar="TASK")
    parser.add_argument(
        "--rounds", type=int, help="default: 15 for apply_node, add_port, chain and change_acl, else 5"
    )
    parser.add_argument(
        "--settle", type=float, default=SETTLE_SECONDS, help="the seconds before a site's first task"
    )
    peers = parser.add_mutually_exclusive_group()
    peers.add_argument("--standalone", action="store_true", help="run OVN without Raft and TLS")
    peers.add_argument("--release", metavar="COMMAND", help="the path of another release's vswitchctl")
    options = parser.parse_args()
    rounds = {task: options.rounds or ROUNDS[task] for task in options.tasks or ROUNDS}
    if options.rounds and not options.tasks:
        rounds.pop("idle_cost", None)
    version = "" if options.release else ovn.version()
    peer = "release_" if options.release else ""
    if version:
        peer = "ovn_" if options.standalone else "ovn_cluster_"
    previous = ""
    figures: dict[str, float] = {}
    ratios: dict[str, float] = {}
    for hosts, vms in options.sizes:
        label = f"{hosts}x{vms}"
        results = measure_size(hosts, vms, rounds, options, peer)
        figures |= {f"{name}_{label}": round(value, 1) for name, value in results.items()}
        if peer:
            ratios |= ratios_to_peer(results, label, peer)
        for task in ("apply_node", "add_port"):
            if previous and task in rounds:
                cost, previous_cost = (figures[f"{task}_cpu_ms_{name}"] for name in (label, previous))
                ratios[f"{task}_{label}_vs_{previous}"] = cost / previous_cost
        previous = label
    ratios = {name: round(ratio, 3) for name, ratio in ratios.items()}
    print(
        json.dumps(
            {"bench": "site", "figures": figures | {"ovn": version or "not compared"}, "ratios": ratios}
        )
    )


if __name__ == "__main__":
    main()
