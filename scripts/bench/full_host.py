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
storm_s              Start all VMs, ten at a time, until each has received a ping on its TAP device. The storm
                     is divided into waves of 50, whose times are added up.
storm_cpu_ms         The CPU time of the storm. `storm_switch_cpu_ms` is that of ovs-vswitchd.
storm_port_*_ms      The time from the request to start a VM until its first ping.
storm_late_max_ms    The longest time from libvirt's reply to that request until the VM's first ping.

With OVN, a further host runs the same VMs, and takes turns with ours in each round and wave. Its figures
begin with `ovn_`, and count the CPU time of ovn-northd and ovn-controller. The last line is JSON.
"""

import argparse
import json
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import batched, pairwise
from pathlib import Path
from statistics import median
from typing import NamedTuple

from scripts.bench.helpers.full_host_domains import Domains, Vm, for_each
from scripts.bench.helpers.full_host_pings import Pings, add_neighbours, probe_namespace
from scripts.bench.helpers.moving import Pauses
from scripts.bench.helpers.turns import take_turns
from scripts.bench.helpers.usage import cpu_seconds, resident_kb
from scripts.bench.peers import ovn
from scripts.bench.peers.full_host_ovn import OvnHost
from tests.support.migration.guests import GuestLab
from tests.support.vms.hypervisor import hypervisor
from tests.support.waiting import until
from vswitchctl.changes import openings
from vswitchctl.lab.lab import API_SOCKET

VSWITCHCTL = str(Path(sys.executable).with_name("vswitchctl"))
SOURCE = "hv1"
TARGET = "hv2"
MIDDLE = 100
"""A host with more VMs is also measured with this many."""

WAVE = 50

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
Hosts = Mapping[str, Host]
"""The hosts, by the prefix of their figures."""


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


def median_costs(
    hosts: Hosts, rounds: int, action: Callable[[Host], object], undo: Callable[[Host], object]
) -> dict[str, Cost]:
    """Let the hosts take turns to undo an action and to do it again, and return what doing it costs."""

    def turn(host: Host) -> Cost:
        cost_of(host, partial(undo, host))
        return cost_of(host, partial(action, host))

    sides = {prefix: partial(turn, host) for prefix, host in hosts.items()}
    return {
        prefix: Cost(*map(median, zip(*costs, strict=True)))
        for prefix, costs in take_turns(sides, rounds).items()
    }


def measure_new_vm(hosts: Hosts, vm: Vm, rounds: int) -> Figures:
    """Define and start a VM several times. It must be started, and is so afterwards."""
    starts = median_costs(
        hosts, rounds, lambda host: host.domains.start(vm), lambda host: host.domains.stop(vm)
    )
    for host in hosts.values():
        host.domains.stop(vm)
    defines = median_costs(hosts, rounds, lambda host: host.define(vm), lambda host: host.undefine(vm))
    figures = {}
    for prefix, host in hosts.items():
        cost_of(host, partial(host.domains.start, vm))
        figures[f"{prefix}define_cpu_ms"] = defines[prefix].controllers
        figures[f"{prefix}start_cpu_ms"] = starts[prefix].controllers
        figures[f"{prefix}start_switch_cpu_ms"] = starts[prefix].switch
    return figures


def measure_command(host: OwnHost, rounds: int, *arguments: str) -> float:
    argv = [VSWITCHCTL, "--socket", str(host.machine.path(API_SOCKET)), *arguments]
    costs = median_costs(
        {"": host},
        rounds,
        lambda _: subprocess.run(argv, stdout=subprocess.DEVNULL, check=True),
        lambda _: time.sleep(HEALTH_CACHE_SECONDS - IDLE_WINDOW),
    )
    return costs[""].controllers


def measure_idle(hosts: Hosts, seconds: float) -> Figures:
    """Measure all hosts in the same period."""
    time.sleep(2 * openings.PAUSE)  # The daemon postpones some work after a change.
    groups = {}
    figures = {}
    for prefix, host in hosts.items():
        groups[f"{prefix}idle_cpu_ms"] = host.controllers()
        groups[f"{prefix}idle_switch_cpu_ms"] = [host.switch()]
        figures[f"{prefix}memory_mb"] = sum(map(resident_kb, host.controllers())) / 1024
    before = {name: cpu_seconds(*pids) for name, pids in groups.items()}
    time.sleep(seconds)
    for name, pids in groups.items():
        figures[name] = 1000 * (cpu_seconds(*pids) - before[name]) * 60 / seconds
    return figures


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


class Wave(NamedTuple):
    """A part of a boot storm. The lists have the milliseconds until each VM's first ping."""

    seconds: float
    cost: Cost
    since_request: list[float]
    since_start: list[float]


def start_wave(host: Host, vms: Sequence[Vm]) -> Wave:
    """Define the VMs, and measure their start."""
    for_each(host.define, vms)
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
    return Wave(
        seconds=max(*arrived.values(), *started.values()) - min(requested.values()),
        cost=cost,
        since_request=[1000 * (arrived[vm] - requested[vm]) for vm in vms],
        since_start=[1000 * max(arrived[vm] - started[vm], 0) for vm in vms],
    )


def start_in_waves(hosts: Hosts, vms: Sequence[Vm]) -> dict[str, list[Wave]]:
    groups = list(batched(vms, WAVE, strict=False))

    def next_wave(host: Host) -> Callable[[], Wave]:
        remaining = iter(groups)
        return lambda: start_wave(host, next(remaining))

    sides = {prefix: next_wave(host) for prefix, host in hosts.items()}
    return take_turns(sides, len(groups), warm_up=0)  # The rounds with the first VM have warmed the hosts up.


def storm_figures(prefix: str, waves: Sequence[Wave]) -> Figures:
    waits = [wait for wave in waves for wait in wave.since_request]
    return {
        f"{prefix}storm_s": sum(wave.seconds for wave in waves),
        f"{prefix}storm_cpu_ms": sum(wave.cost.controllers for wave in waves),
        f"{prefix}storm_switch_cpu_ms": sum(wave.cost.switch for wave in waves),
        f"{prefix}storm_port_median_ms": median(waits),
        f"{prefix}storm_port_max_ms": max(waits),
        f"{prefix}storm_late_max_ms": max(max(wave.since_start) for wave in waves),
    }


def measure_size(own: OwnHost, hosts: Hosts, vm: Vm, options: argparse.Namespace) -> Figures:
    """Measure hosts on which `vm` and all VMs before it are started."""
    figures = measure_new_vm(hosts, vm, options.rounds)
    is_full = vm.number == options.vms
    if is_full:
        figures |= measure_idle(hosts, options.idle)
    figures["status_cpu_ms"] = measure_command(own, options.rounds, "status")
    figures["vm_list_cpu_ms"] = measure_command(own, options.rounds, "vm", "list")
    if is_full or vm.number == 1:
        figures |= measure_migration(own, vm, options.migrations)
    return {f"{name}_{vm.number}": value for name, value in figures.items()}


def measure_hosts(own: OwnHost, hosts: Hosts, options: argparse.Namespace) -> Figures:
    """Measure the hosts with one VM, and then fill them in steps."""
    figures: Figures = {}

    def record(results: Mapping[str, float]) -> None:
        rounded = {name: round(value, 1) for name, value in results.items()}
        print(", ".join(f"{name} {value}" for name, value in rounded.items()), flush=True)
        figures.update(rounded)

    vms = [Vm(number) for number in range(1, options.vms + 1)]
    # This VM gets no ping before its wave, because the switch of OVN crashed at a second one with
    # Open vSwitch 3.1.0 (the assertion in conn_update_state of lib/conntrack.c).
    for host in hosts.values():
        host.define(vms[0])
        host.addresses(vms[:1])
        host.domains.start(vms[0])
    record(measure_size(own, hosts, vms[0], options))
    for host in hosts.values():
        host.domains.stop(vms[0])
        host.undefine(vms[0])
    storms: dict[str, list[Wave]] = {prefix: [] for prefix in hosts}
    for started, size in pairwise([0, *sizes_of(options.vms)]):
        for prefix, waves in start_in_waves(hosts, vms[started:size]).items():
            storms[prefix] += waves
            print(f"{prefix}waves: {', '.join(f'{wave.seconds:.1f} s' for wave in waves)}", flush=True)
        record(measure_size(own, hosts, vms[size - 1], options))
    for prefix, waves in storms.items():
        record(storm_figures(prefix, waves))
    return figures


def measure(options: argparse.Namespace, *, with_ovn: bool) -> Figures:
    with ExitStack() as stack:
        lab = stack.enter_context(GuestLab(Path(__file__).with_suffix(".yaml")).running("--libvirt"))
        for name in (SOURCE, TARGET):
            until(partial(lab.succeeds, name, "virsh", "net-info", "pool"), "libvirt has the network")
        own = OwnHost(lab)
        hosts: dict[str, Host] = {"": own}
        if with_ovn:
            hosts["ovn_"] = OvnHost(stack, stack.enter_context(hypervisor()))
        return measure_hosts(own, hosts, options)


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
    version = ovn.version()
    figures = measure(options, with_ovn=bool(version))
    ratios = ratios_of(figures, options.vms)
    print(
        json.dumps(
            {"bench": "full-host", "figures": figures | {"ovn": version or "not compared"}, "ratios": ratios}
        )
    )


if __name__ == "__main__":
    main()
