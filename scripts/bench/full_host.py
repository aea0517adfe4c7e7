"""Measure a host with many real, paused VMs, and compare the results with OVN.

The host is the first of two in a lab, and `full_host.yaml` has its network. A CPU time is that of the daemon,
from the action until the daemon is idle again, as the median of several rounds after one that warms up.

define_cpu_ms_N      Define VM number N, while all VMs before it are defined and started.
start_cpu_ms_N       Start that VM. `start_switch_cpu_ms_N` is the CPU time of ovs-vswitchd.
status_cpu_ms_N      `vswitchctl status` with N VMs.
vm_list_cpu_ms_N     `vswitchctl vm list` with N VMs.
idle_cpu_ms_N        The CPU time per minute without any action. `memory_mb_N` is the resident memory.
migrate_cpu_ms_N     A live migration of VM number N to the second host.
redirected_ms_N      The time from that VM's pause until a ping arrives on its TAP device on the second host.
storm_s              Start all VMs, ten at a time, until each has received a ping on its TAP device.
storm_cpu_ms         The CPU time of the storm. `storm_switch_cpu_ms` is that of ovs-vswitchd.
storm_port_*_ms      The time from the request to start a VM until its first ping.
storm_late_max_ms    The longest time from libvirt's reply to that request until the VM's first ping.

If OVN is installed, a single host then runs the same VMs with OVN. The names of those figures begin with
`ovn_`, and their CPU time is that of ovn-northd and ovn-controller. The last line of the output is JSON.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

from scripts.bench.helpers.full_host_domains import Domains, Vm, for_each
from scripts.bench.helpers.full_host_pings import Pings, add_neighbours, probe_namespace
from scripts.bench.helpers.moving import Pauses
from scripts.bench.helpers.usage import cpu_seconds, resident_kb
from scripts.bench.peers import ovn
from scripts.bench.peers.full_host_ovn import OvnHost
from tests.support.migration.guests import GuestLab
from tests.support.waiting import until
from vswitchctl.lab.lab import API_SOCKET

VSWITCHCTL = str(Path(sys.executable).with_name("vswitchctl"))
SOURCE = "hv1"
TARGET = "hv2"
MIDDLE = 100
"""A host with more VMs is also measured with this many."""

IDLE_WINDOW = 0.25
IDLE_SHARE = 0.01
MAX_IDLE_WINDOWS = 400
"""Processes are idle if they use less than this share of a core for this many seconds."""

HEALTH_CACHE_SECONDS = 1.0
"""The daemon reuses the result of a health check for this long, which would make a command look cheaper."""

STORM_PING_INTERVAL = 0.05
MIGRATION_PING_INTERVAL = 0.001

Figures = dict[str, float]


class OwnHost:
    """The lab host while vswitchctl runs on it. The methods are those of `OvnHost`."""

    def __init__(self, lab: GuestLab) -> None:
        self.lab = lab
        self.machine = lab.machine(SOURCE)
        self.domains = Domains(self.machine)
        self.probe = probe_namespace(self.machine)

    def controllers(self) -> list[int]:
        return [self.machine.processes()["daemon"]]

    def switch(self) -> int:
        return self.machine.processes()["ovs"]

    def define(self, vm: Vm) -> None:
        self.domains.define(vm, "network", "pool")

    def undefine(self, vm: Vm) -> None:
        self.domains.undefine(vm)

    def addresses(self, vms: Sequence[Vm]) -> dict[Vm, str]:
        """Wait until the daemon has given each VM an address, and return the addresses."""

        def read() -> dict[Vm, str] | None:
            known = {view["mac"]: view["addresses"] for view in self.lab.api(SOURCE, "/interfaces")}
            found = {vm: known[vm.mac][0].partition("/")[0] for vm in vms if known.get(vm.mac)}
            return found if len(found) == len(vms) else None

        return until(read, "each VM has an address")


Host = OwnHost | OvnHost


class Cost(NamedTuple):
    """Milliseconds of CPU time."""

    controllers: float
    switch: float


def await_idle(pids: Sequence[int]) -> None:
    for _ in range(MAX_IDLE_WINDOWS):
        before = cpu_seconds(*pids)
        time.sleep(IDLE_WINDOW)
        if cpu_seconds(*pids) - before < IDLE_SHARE * IDLE_WINDOW:
            return
    sys.exit("bench/full-host: the host does not become idle")


def cost_of(host: Host, action: Callable[[], object]) -> Cost:
    """Return the CPU time from an action until the host is idle."""
    pids = host.controllers()
    switch = host.switch()
    before = cpu_seconds(*pids)
    switch_before = cpu_seconds(switch)
    action()
    await_idle(pids)
    return Cost(1000 * (cpu_seconds(*pids) - before), 1000 * (cpu_seconds(switch) - switch_before))


def remove(host: Host, vms: Sequence[Vm]) -> None:
    for_each(host.domains.stop, vms)
    for_each(host.undefine, vms)
    await_idle(host.controllers())


def median_cost(host: Host, rounds: int, action: Callable[[], object], undo: Callable[[], object]) -> Cost:
    """Run an action once to warm up, and then `rounds` times. The last round is not undone."""
    cost_of(host, action)
    costs = []
    for _ in range(rounds):
        cost_of(host, undo)
        costs.append(cost_of(host, action))
    return Cost(median(cost.controllers for cost in costs), median(cost.switch for cost in costs))


def measure_new_vm(host: Host, vm: Vm, rounds: int) -> Figures:
    """Define and start a VM several times, and leave it started."""
    define = median_cost(host, rounds, partial(host.define, vm), partial(host.undefine, vm))
    start = median_cost(host, rounds, partial(host.domains.start, vm), partial(host.domains.stop, vm))
    return {
        "define_cpu_ms": define.controllers,
        "start_cpu_ms": start.controllers,
        "start_switch_cpu_ms": start.switch,
    }


def measure_command(host: OwnHost, rounds: int, *arguments: str) -> float:
    argv = [VSWITCHCTL, "--socket", str(host.machine.path(API_SOCKET)), *arguments]
    command = partial(subprocess.run, argv, stdout=subprocess.DEVNULL, check=True)
    return median_cost(
        host, rounds, command, partial(time.sleep, HEALTH_CACHE_SECONDS - IDLE_WINDOW)
    ).controllers


def measure_idle(host: Host, seconds: float) -> Figures:
    began = time.monotonic()
    cost = cost_of(host, partial(time.sleep, seconds))
    minutes = (time.monotonic() - began) / 60
    return {
        "idle_cpu_ms": cost.controllers / minutes,
        "idle_switch_cpu_ms": cost.switch / minutes,
        "memory_mb": sum(map(resident_kb, host.controllers())) / 1024,
    }


def measure_migration(host: OwnHost, vm: Vm, rounds: int) -> Figures:
    """Migrate a VM to the second host and back several times, and measure the way there."""
    lab = host.lab
    addresses = host.addresses([vm])
    add_neighbours(host.probe, addresses)
    host.domains.resume(vm)
    costs = []
    delays = []
    with Pauses(lab, (SOURCE, TARGET)) as pauses:
        for _ in range(rounds):
            await_idle(host.controllers())
            began = time.time()
            with Pings(host.probe, lab.machine(TARGET), addresses, MIGRATION_PING_INTERVAL) as pings:
                pings.expect(vm)
                costs.append(cost_of(host, partial(lab.migrate, vm.name, SOURCE, TARGET)))
                delays.append(1000 * (pings.arrivals()[vm] - pauses.wait(SOURCE, "STOP", began)))
            lab.migrate(vm.name, TARGET, SOURCE)
    return {"migrate_cpu_ms": median(cost.controllers for cost in costs), "redirected_ms": median(delays)}


def measure_storm(host: Host, vms: Sequence[Vm]) -> Figures:
    """Start the VMs, which must be defined and shut off."""
    addresses = host.addresses(vms)
    add_neighbours(host.probe, addresses)
    await_idle(host.controllers())
    requested = dict[Vm, float]()
    started = dict[Vm, float]()
    with Pings(host.probe, host.machine, addresses, STORM_PING_INTERVAL) as pings:

        def start(vm: Vm) -> None:
            requested[vm] = time.time()
            pings.expect(vm)
            host.domains.start(vm)
            started[vm] = time.time()

        cost = cost_of(host, lambda: (for_each(start, vms), pings.arrivals()))
        arrived = pings.arrivals()
    waits = [1000 * (arrived[vm] - requested[vm]) for vm in vms]
    return {
        "storm_s": max(*arrived.values(), *started.values()) - min(requested.values()),
        "storm_cpu_ms": cost.controllers,
        "storm_switch_cpu_ms": cost.switch,
        "storm_port_median_ms": median(waits),
        "storm_port_max_ms": max(waits),
        "storm_late_max_ms": max(1000 * max(arrived[vm] - started[vm], 0) for vm in vms),
    }


def measure_size(host: Host, vm: Vm, options: argparse.Namespace) -> Figures:
    """Measure a host on which all VMs before `vm` are started, and leave it as it was."""
    figures = measure_new_vm(host, vm, options.rounds)
    is_full = vm.number == options.vms
    if is_full:
        figures |= measure_idle(host, options.idle)
    if isinstance(host, OwnHost):
        figures["status_cpu_ms"] = measure_command(host, options.rounds, "status")
        figures["vm_list_cpu_ms"] = measure_command(host, options.rounds, "vm", "list")
        if is_full or vm.number == 1:
            figures |= measure_migration(host, vm, options.migrations)
    remove(host, [vm])
    return {f"{name}_{vm.number}": value for name, value in figures.items()}


def measure_host(host: Host, options: argparse.Namespace, prefix: str = "") -> Figures:
    """Fill the host in one boot storm, and empty it in steps."""
    figures: Figures = {}

    def record(results: Mapping[str, float]) -> None:
        rounded = {prefix + name: round(value, 1) for name, value in results.items()}
        print(", ".join(f"{name} {value}" for name, value in rounded.items()), flush=True)
        figures.update(rounded)

    vms = [Vm(number) for number in range(1, options.vms + 1)]
    record(measure_size(host, vms[0], options))
    for_each(host.define, vms)
    record(measure_storm(host, vms))
    for size in reversed(sizes_of(options.vms)):
        remove(host, vms[size - 1 :])
        record(measure_size(host, vms[size - 1], options))
        del vms[size - 1 :]
    remove(host, vms)
    return figures


def measure_own(options: argparse.Namespace) -> Figures:
    with GuestLab(Path(__file__).with_suffix(".yaml")).running("--libvirt") as lab:
        for name in (SOURCE, TARGET):
            until(partial(lab.succeeds, name, "virsh", "net-info", "pool"), "libvirt has the network")
        return measure_host(OwnHost(lab), options)


def measure_ovn(options: argparse.Namespace) -> Figures:
    """Start a lab host for its libvirt, and replace vswitchctl with OVN there."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="vb")))
        file = directory / "empty.yaml"
        file.write_text("name: empty\nnodes: {br0: {kind: bridge}}\n")
        lab = stack.enter_context(GuestLab(file).running("--libvirt"))
        lab.run(SOURCE, "vswitchctl", "down", "--purge")
        return measure_host(OvnHost(stack, directory, lab.machine(SOURCE)), options, "ovn_")


def sizes_of(vms: int) -> list[int]:
    return [MIDDLE, vms] if vms > MIDDLE else [vms]


def ratios_of(figures: Figures, vms: int) -> Figures:
    ratios = {
        f"{task}_{size}_vs_1": figures[f"{task}_cpu_ms_{size}"] / figures[f"{task}_cpu_ms_1"]
        for task in ("define", "start", "status", "vm_list")
        for size in sizes_of(vms)
    }
    compared = {"storm": "storm_s", "storm_cpu": "storm_cpu_ms"}
    compared |= {f"{task}_{vms}": f"{task}_cpu_ms_{vms}" for task in ("define", "start")}
    for name, figure in compared.items():
        if figures.get(f"ovn_{figure}"):
            ratios[f"{name}_vs_ovn"] = figures[figure] / figures[f"ovn_{figure}"]
    return {name: round(ratio, 3) for name, ratio in ratios.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--vms", type=int, default=200, help="from 2 to 1000")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--migrations", type=int, default=3)
    parser.add_argument("--idle", type=float, default=20, help="the seconds of the idle measurement")
    options = parser.parse_args()
    if not 2 <= options.vms <= 1000 or min(options.rounds, options.migrations, options.idle) < 1:
        parser.error("--vms must be from 2 to 1000, and the other options at least 1")
    figures = measure_own(options) | (measure_ovn(options) if ovn.version() else {})
    print(json.dumps({"bench": "full-host", "figures": figures, "ratios": ratios_of(figures, options.vms)}))


if __name__ == "__main__":
    main()
