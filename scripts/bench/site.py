"""Measure what a change costs on a site with many hosts and VMs, and compare the result with OVN.

Each host runs a real daemon in a lab. For each task, the benchmark reports the elapsed time, the CPU time of
one daemon, averaged over the hosts and over the bystanders, and the CPU time of all processes of the site.
The first host gets each request and the last host each new namespace, so the others are the bystanders. Each
site settles before its first task. The results are medians, and the last line of the output is JSON.

plan        `vswitchctl plan` with the unchanged file.
apply_node  `vswitchctl apply` with one more namespace in the file, from the start of Python to its exit. It
            includes the plan and the health check, and is compared with OVN's add_port.
apply_acls  `vswitchctl apply` with one more TCP port in ten ACLs.
show_hosts  `vswitchctl show hosts`.
add_port    One more namespace through the REST API, until all hosts have installed its flows.
chain       The same until only the namespace's host has its flows, while the bystanders' daemons are paused.
            This approximates a site in which each host has its own processors.
change_acl  One changed ACL through the REST API, until all hosts have installed its flows.
idle        No command. It always runs, because its cost is subtracted from a bystander's in the other tasks.
            The other CPU times include this background work.
idle_cost   The CPU time of an idle minute, for each second and host. Only clustered OVN is compared. This
            task takes several minutes and has no rounds, so --rounds turns it off.

If OVN is installed, the benchmark also runs idle, add_port, chain and change_acl on the same logical site in
OVN, where ovn-controller counts as the daemon:

ovn          Single database servers on Unix sockets.
ovn_cluster  Raft clusters with as many members as the lab's cluster has, and TLS between the hosts.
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
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import product
from pathlib import Path
from typing import NamedTuple

from scripts.bench.helpers import site_topology
from scripts.bench.helpers.site_idle import SETTLE_SECONDS, measure_idle
from scripts.bench.helpers.site_topology import NAME, PROBE_NETWORK, WEB_PORTS, Endpoint
from scripts.bench.helpers.usage import cpu_seconds, resident_kb
from scripts.bench.peers import ovn
from scripts.bench.peers.site_ovn import BFD_INTERVAL_MS, DEFAULT_BFD_INTERVAL_MS, OvnSite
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
    "idle": 9,
    **dict.fromkeys(("plan", "apply_acls", "show_hosts"), 5),
    **dict.fromkeys(("apply_node", "add_port", "chain", "change_acl"), 15),
}

OVN_TASKS = {"apply_node": "add_port", "add_port": "add_port", "chain": "chain", "change_acl": "change_acl"}
"""The task of OVN with which each of our tasks is compared."""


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
    """The medians of a task in milliseconds."""

    elapsed: float
    daemon_cpu: float
    bystander_cpu: float
    site_cpu: float

    def above(self, idle: Cost) -> Cost:
        """Return the cost without what an idle bystander uses in the same time."""
        interval = 1000 * SETTLE_INTERVAL
        idle_share = idle.bystander_cpu / (idle.elapsed + interval)
        return self._replace(bystander_cpu=self.bystander_cpu - idle_share * (self.elapsed + interval))

    def report(self, size: str, task: str) -> dict[str, float]:
        """Print the cost, and return it as figures."""
        print(
            f"{size} {task}: {self.elapsed:.0f} ms, CPU per host {self.daemon_cpu:.0f} ms, "
            f"CPU of a bystander {self.bystander_cpu:.1f} ms, CPU of the site {self.site_cpu:.0f} ms",
            flush=True,
        )
        names = (f"{task}_{unit}" for unit in ("ms", "cpu_ms", "bystander_cpu_ms", "site_cpu_ms"))
        return dict(zip(names, self, strict=True))


def site_cpu_seconds() -> float:
    """Return the CPU time of all processes in the benchmark's PID namespace, and of its finished commands."""
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    running = (int(process.name) for process in Path("/proc").glob("[0-9]*"))
    return cpu_seconds(*running) + commands.ru_utime + commands.ru_stime


@contextmanager
def paused(processes: Sequence[int]) -> Iterator[None]:
    with ExitStack() as stack:
        for pid in processes:
            os.kill(pid, signal.SIGSTOP)
            stack.callback(os.kill, pid, signal.SIGCONT)
        yield


def measure(
    task: Callable[[], object],
    rounds: int,
    daemons: Sequence[int] = (),
    prepare: Callable[[], object] = lambda: None,
    *,
    pauses_bystanders: bool = False,
) -> Cost:
    """Run a task several times, and return what it costs. `daemons` is in the order of the hosts."""
    bystanders = daemons[1:-1]
    samples = []
    for _ in range(rounds):
        prepare()
        site_start = site_cpu_seconds()
        cpu_start = cpu_seconds(*daemons)
        bystander_start = cpu_seconds(*bystanders)
        with paused(bystanders if pauses_bystanders else ()):
            start = time.perf_counter()
            task()
            elapsed = time.perf_counter() - start
        time.sleep(SETTLE_INTERVAL)
        cpu = (cpu_seconds(*daemons) - cpu_start) / max(len(daemons), 1)
        bystander_cpu = (cpu_seconds(*bystanders) - bystander_start) / max(len(bystanders), 1)
        samples.append((elapsed, cpu, bystander_cpu, site_cpu_seconds() - site_start))
    return Cost(*(1000 * statistics.median(column) for column in zip(*samples, strict=True)))


def measure_idle_round(daemons: Sequence[int], rounds: Rounds) -> Cost:
    return measure(lambda: None, rounds.get("idle", ROUNDS["idle"]), daemons)


def measure_lab(
    stack: ExitStack, directory: Path, hosts: int, vms: int, rounds: Rounds, settle: float
) -> dict[str, float]:
    """Start the site in a lab, and measure each task there."""
    file = directory / "site.yaml"
    lab = f"bench-{os.getpid()}"
    changes = Changes(hosts)

    def write_file(edit: Callable[[], object] = lambda: None) -> None:
        edit()
        file.write_text(site_topology.file_text(hosts, vms, changes.added, changes.web_ports))

    write_file()
    stack.callback(subprocess.run, [VSWITCHCTL, "lab", "down", lab], stdout=subprocess.DEVNULL)
    lab_up = partial(vswitchctl, "lab", "up", str(file), "--name", lab, "--timeout", str(COMMAND_TIMEOUT))
    default_timeouts = {**os.environ, "VSWITCHCTL_TIME_SCALE": "1"}  # The lab's daemons inherit the variable.
    figures = {"lab_up_ms": measure(partial(lab_up, environment=default_timeouts), 1).elapsed}
    figures["members"] = len(Lab(lab).plan.members)
    machines = [Machine(LABS / lab / "hosts" / f"hv{number}") for number in range(1, hosts + 1)]
    daemons = [machine.processes()["daemon"] for machine in machines]
    socket = machines[0].path(API_SOCKET)
    client = stack.enter_context(Client(socket))
    command = partial(vswitchctl, "--socket", str(socket))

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

    def record(name: str, task: Callable[[], object], prepare: Callable[[], object] = lambda: None) -> None:
        if name in rounds:
            cost = measure(task, rounds[name], daemons, prepare, pauses_bystanders=name == "chain")
            figures.update(cost.above(idle).report(f"{hosts}x{vms}", name))

    apply = partial(command, "apply", str(file), "--yes")
    if "idle_cost" in rounds:
        figures |= measure_idle(hosts, daemons)
    else:
        time.sleep(settle)
    idle = measure_idle_round(daemons, rounds)
    figures |= idle.report(f"{hosts}x{vms}", "idle")
    record("plan", partial(command, "plan", str(file)))
    record("apply_node", apply, partial(write_file, changes.next_namespace))
    record("apply_acls", apply, partial(write_file, changes.next_web_ports))
    record("show_hosts", partial(command, "show", "hosts"))
    record("add_port", lambda: require_done(add_port(COMMAND_TIMEOUT)))
    record("chain", add_port_on_its_host)
    record("change_acl", change_acl)
    # A real packet proves that the last namespace is reachable from the first host.
    ping = ("ip", "netns", "exec", "probe1", "ping", "-c", "1", "-w", "10", changes.last_namespace.ip)
    vswitchctl("lab", "exec", lab, "hv1", *ping)
    return figures | {"memory_mb": max(map(resident_kb, daemons)) / 1024}


def measure_ovn(
    stack: ExitStack, directory: Path, hosts: int, vms: int, rounds: Rounds, settle: float, members: int = 0
) -> dict[str, float]:
    """Start the same site in OVN, and measure the tasks that it has. `OvnSite` describes `members`."""
    site = OvnSite(stack, directory, hosts, vms, members)
    changes = Changes(hosts)
    tasks: dict[str, Callable[[], object]] = {
        "add_port": lambda: site.add_namespace(changes.next_namespace()),
        "chain": lambda: site.add_namespace(changes.next_namespace(), awaits_all=False),
        "change_acl": lambda: site.set_web_ports(changes.next_web_ports()),
    }
    product_name = "ovn_cluster" if members else "ovn"
    figures: dict[str, float] = {}
    if members and "idle_cost" in rounds:
        site.set_bfd_interval(DEFAULT_BFD_INTERVAL_MS)
        figures |= measure_idle(hosts, prefix="ovn_cluster_slow_failover_")
        site.set_bfd_interval(BFD_INTERVAL_MS)
        figures |= measure_idle(hosts, prefix="ovn_cluster_")
    else:
        time.sleep(settle)
    idle = measure_idle_round(site.controllers(), rounds)
    figures |= idle.report(f"{hosts}x{vms}", f"{product_name}_idle")
    for task in filter(rounds.__contains__, tasks):
        cost = measure(tasks[task], rounds[task], site.controllers(), pauses_bystanders=task == "chain")
        figures |= cost.above(idle).report(f"{hosts}x{vms}", f"{product_name}_{task}")
    site.check(changes.last_namespace, changes.web_ports[-1])
    return figures


def measure_size(hosts: int, vms: int, rounds: Rounds, settle: float, *, with_ovn: bool) -> dict[str, float]:
    """Measure vswitchctl and then each arrangement of OVN, one at a time."""
    figures: dict[str, float] = {}

    def run(measure_site: Callable[[ExitStack, Path, int, int, Rounds, float], dict[str, float]]) -> None:
        with (
            tempfile.TemporaryDirectory(prefix="vb", dir=MEMORY_DIRECTORY) as directory,
            ExitStack() as stack,
        ):
            figures.update(measure_site(stack, Path(directory), hosts, vms, rounds, settle))

    run(measure_lab)
    if with_ovn:
        run(measure_ovn)
        run(partial(measure_ovn, members=int(figures["members"])))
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
    parser.add_argument("--tasks", nargs="+", choices=list(ROUNDS), default=list(ROUNDS), metavar="TASK")
    parser.add_argument(
        "--rounds", type=int, help="default: 15 for apply_node, add_port, chain and change_acl, else 5 or 9"
    )
    parser.add_argument(
        "--settle", type=float, default=SETTLE_SECONDS, help="the seconds before a site's first task"
    )
    options = parser.parse_args()
    rounds = {task: options.rounds or ROUNDS[task] for task in options.tasks}
    if options.rounds:
        rounds.pop("idle_cost", None)
    has_ovn = bool(ovn.version())
    previous = ""
    figures: dict[str, float] = {}
    ratios = {}
    for hosts, vms in options.sizes:
        label = f"{hosts}x{vms}"
        results = measure_size(
            hosts, vms, rounds, options.settle, with_ovn=has_ovn and hosts <= MAX_OVN_HOSTS
        )
        figures |= {f"{name}_{label}": round(value, 1) for name, value in results.items()}
        for task, peer in product(OVN_TASKS, ("ovn", "ovn_cluster")):
            if task in rounds and f"{peer}_{OVN_TASKS[task]}_ms" in results:
                peer_ms = results[f"{peer}_{OVN_TASKS[task]}_ms"]
                ratios[f"{task}_{label}_vs_{peer}"] = results[f"{task}_ms"] / peer_ms
        peer_cpu = results.get("ovn_cluster_add_port_bystander_cpu_ms", 0)
        if peer_cpu > 0:
            ratios[f"bystander_cpu_{label}_vs_ovn_cluster"] = results["add_port_bystander_cpu_ms"] / peer_cpu
        if "ovn_cluster_idle_site_ms_per_s" in results:
            idle_ratio = results["idle_site_ms_per_s"] / results["ovn_cluster_idle_site_ms_per_s"]
            ratios[f"idle_cost_{label}_vs_ovn_cluster"] = idle_ratio
        for task in ("apply_node", "add_port"):
            if previous and task in rounds:
                cost, previous_cost = (figures[f"{task}_cpu_ms_{name}"] for name in (label, previous))
                ratios[f"{task}_{label}_vs_{previous}"] = cost / previous_cost
        previous = label
    ratios = {name: round(ratio, 3) for name, ratio in ratios.items()}
    print(json.dumps({"bench": "site", "figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
