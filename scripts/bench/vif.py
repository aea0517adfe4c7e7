"""Measure the time from a VM's new TAP device to the flows of its port, among 500 other ports.

A private libvirtd repeatedly starts a paused domain and destroys it, on the userspace datapath. The benchmark
watches netlink for the TAP device, libvirt for the start, OVSDB for the port and its number, and
`ovs-ofctl monitor` for the port's flows.

median_ms, p99_ms              The time from the TAP device until the port has its number and its last flow.
numbering_median_ms            The part from the port's row until its number. This is the work of
                               ovs-vswitchd, during which QEMU starts and the flows are compiled.
rest_median_ms, rest_p99_ms    The remainder, which libvirt, the daemon and the flows need.
row_median_ms, row_p99_ms      The time from the port's row in OVSDB until the last flow.
cpu_median_ms, cpu_p99_ms      The CPU time of the daemon and the databases, which other programs hardly
                               affect.
told_median_ms, told_p99_ms    The time from libvirt's event until the last flow. It is negative if the
                               daemon did not wait for the event.
vswitchd_floor_ms, ..._p99_ms  `ovs-vsctl add-port` on the idle bridge, minus the same with --no-wait.
vsctl_ms                       That whole command, which is the peer if there is no OVN.

The figures that begin with ovn_ come from an equal host with OVN, which takes turns with ours. There, libvirt
plugs the TAP device with an iface-id, and the time ends when ovn-controller sets ovn-installed=true.

The other ports are kept silent. Otherwise, all 500 would solicit routers together after 4, 8 and 16 seconds
and so on, and flooding those packets would occupy ovs-vswitchd for seconds.

The last line is one JSON object.
"""

import argparse
import json
import queue
import re
import statistics
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple

from scripts.bench.helpers.turns import take_turns
from scripts.bench.helpers.usage import cpu_seconds, processes_beside
from scripts.bench.peers import ovn
from tests.support.vms.domain import Nic
from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, hypervisor
from tests.support.waiting import until

MAC = "52:54:00:bb:00:01"
PER_NAMESPACE = 50
SECONDS = 60.0
NUMBERED = re.compile(r'"new","vnet\d+",[1-9]')
INSTALLED = re.compile(r'"new","vnet\d+",.*"ovn-installed"')
CONTROL = frozenset({"python", "vswitchctl", "ovsdb-server", "ovn-northd", "ovn-controller"})
"""The names of the processes that control ovs-vswitchd."""

RUNDIR = Path("/run/vswitchctl/ovs")
"""The run directory of Open vSwitch inside the hypervisor, where libvirt also finds it."""

QUIET = 0.3
"""Seconds without another flow after which a port's flows are complete."""

REST_SECONDS = 1.0
"""The pause before a start, in which the previous turn ends and new witnesses connect."""


class Lines:
    """The lines of a command in the hypervisor's namespaces, each with the time at which it came."""

    def __init__(self, host: Hypervisor, *argv: str, env: dict[str, str] | None = None) -> None:
        # The command must flush each line, although it writes into a pipe.
        self._process = subprocess.Popen(
            [*host.prefix, "stdbuf", "-oL", *argv],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env=env,
        )
        self._lines: queue.Queue[tuple[float, str]] = queue.Queue()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        for line in self._process.stdout or ():
            self._lines.put((time.monotonic(), line))

    def clear(self) -> None:
        while not self._lines.empty():
            self._lines.get()

    def first(self, wanted: Callable[[str], bool], timeout: float = SECONDS) -> float:
        end = time.monotonic() + timeout
        while True:
            moment, line = self._lines.get(timeout=max(0.0, end - time.monotonic()))
            if wanted(line):
                return moment

    def last(self, wanted: Callable[[str], bool]) -> float:
        """Return the time of the last wanted line before a pause."""
        moment = self.first(wanted)
        while True:
            try:
                moment = self.first(wanted, QUIET)
            except queue.Empty:
                return moment

    def close(self) -> None:
        self._process.kill()
        self._process.wait()


def topology(others: int) -> str:
    nodes = ""
    links = ""
    for number in range(0, others, PER_NAMESPACE):
        names = [f"eth{n}" for n in range(min(PER_NAMESPACE, others - number))]
        interfaces = ", ".join(f"{name}: {{network: lan}}" for name in names)
        nodes += f"  ns{number}: {{kind: namespace, tenant: t, interfaces: {{{interfaces}}}}}\n"
        links += "".join(f'  - {{ends: ["ns{number}:{name}", br-a]}}\n' for name in names)
    return (
        "name: bench\ntenants: {t: {}}\nnetworks: {lan: {tenant: t, subnets: [10.99.0.0/16]}}\n"
        f"nodes:\n  br-a: {{kind: bridge}}\n{nodes}"
        "  vm: {kind: vm, tenant: t, domain: vm, "
        f'interfaces: {{"{MAC}": {{network: lan, ip: 10.99.0.1/16}}}}}}\n'
        f'links:\n{links}  - {{ends: ["vm:{MAC}", br-a]}}\n'
    )


class Start(NamedTuple):
    """The milliseconds until the port works, since its TAP, its row and libvirt's event.

    `numbering` is the wait for the port's number, and `cpu` is the CPU time of the controlling processes.
    """

    from_tap: float
    from_row: float
    from_libvirt: float
    numbering: float
    cpu: float


def starter(
    cleanup: ExitStack, host: Hypervisor, works: Callable[[Lines], float], ended: Callable[[], object]
) -> Callable[[], Start]:
    """Return a function that times a VM's start.

    `works` returns the time at which its port worked, and `ended` waits for the cleanup.
    """
    columns = "name,ofport,external_ids"
    commands = (
        ("ip", "-o", "monitor", "link"),
        ("virsh", "-q", "-c", host.uri, "event", "--event", "lifecycle", "--loop"),
        (
            "ovsdb-client",
            "-f",
            "json",
            "monitor",
            f"unix:{RUNDIR}/db.sock",
            "Open_vSwitch",
            "Interface",
            columns,
        ),
    )
    witnesses = [cleanup.enter_context(closing(Lines(host, *command))) for command in commands]
    taps, domains, rows = witnesses

    def start() -> Start:
        time.sleep(REST_SECONDS)
        for lines in witnesses:
            lines.clear()
        spent = control_cpu(host)
        host.virsh("start", "--paused", "vm")
        appeared = taps.first(lambda line: "vnet" in line)
        told = domains.first(lambda line: "Started" in line)
        inserted = rows.first(lambda line: '"insert"' in line and '"vnet' in line)
        numbered = rows.first(lambda line: NUMBERED.search(line) is not None)
        done = max(works(rows), numbered)
        cpu = control_cpu(host) - spent
        host.virsh("destroy", "vm")
        ended()
        return Start(
            from_tap=(done - appeared) * 1000,
            from_row=(done - inserted) * 1000,
            from_libvirt=(done - told) * 1000,
            numbering=(numbered - inserted) * 1000,
            cpu=cpu,
        )

    return start


def control_cpu(host: Hypervisor) -> float:
    """Return the CPU milliseconds of the processes that control this host's Open vSwitch."""
    return cpu_seconds(*processes_beside(host.machine.pid or 0, CONTROL)) * 1000


def silence(host: Hypervisor) -> None:
    """Keep the other ports from sending packets by themselves."""
    host.run("ip", "-all", "netns", "exec", "sysctl", "-qw", "net.ipv6.conf.all.disable_ipv6=1")


def floor(host: Hypervisor, stack: HypervisorStack, count: int) -> tuple[list[float], float]:
    """Return the milliseconds of ovs-vswitchd for each added port, and of the command itself."""
    taken: dict[bool, list[float]] = {False: [], True: []}
    host.run("ip", "tuntap", "add", "floor0", "mode", "tap")
    for _ in range(count):
        for waits in (True, False):
            begun = time.monotonic()
            stack.vsctl(*([] if waits else ["--no-wait"]), "add-port", "br-a", "floor0")
            taken[waits].append((time.monotonic() - begun) * 1000)
            stack.vsctl("del-port", "br-a", "floor0")
    host.run("ip", "link", "del", "floor0")
    command = statistics.median(taken[False])
    return [whole - command for whole in taken[True]], command


def p99(values: list[float]) -> float:
    return sorted(values)[min(len(values) - 1, int(len(values) * 0.99))]


def start_ours(cleanup: ExitStack, host: Hypervisor, ports: int) -> Callable[[], Start]:
    """Fill a host with vswitchctl, and return the result of `starter`."""
    stack = host.stack
    stack.cli("up")
    host.define("vm", Nic(MAC))
    file = host.directory / "topology.yaml"
    file.write_text(topology(ports))
    stack.call("apply", str(file), "--yes")  # On a busy machine, the command may time out.
    until(lambda: stack.in_sync("bench"), "in sync")
    silence(host)
    monitor = ("ovs-ofctl", "--no-names", "monitor", f"unix:{RUNDIR}/br-a.mgmt", "watch:!initial")
    flows = cleanup.enter_context(closing(Lines(host, *monitor)))
    return starter(
        cleanup,
        host,
        works=lambda _: flows.last(lambda line: "event=ADDED" in line),
        ended=lambda: flows.last(lambda line: "event=DELETED" in line),
    )


def start_ovn(cleanup: ExitStack, host: Hypervisor, ports: int) -> Callable[[], Start]:
    """Fill a host with OVN, and return the result of `starter`."""
    site = ovn.Ovn(RUNDIR, host.prefix)
    cleanup.callback(site.stop)
    site.start()
    names = [f"other{number}" for number in range(ports)]
    host.run("ip", "netns", "add", "others")
    for name in names:
        host.run("ip", "link", "add", name, "up", "type", "veth", "peer", name, "netns", "others")
    silence(host)
    host.run("ip", "-n", "others", "link", "set", "group", "default", "up")
    host.define("vm", Nic(MAC, kind="bridge", source=ovn.BRIDGE, openvswitch=True))
    guest = re.findall(r"interfaceid='(\S+)'", host.virsh("dumpxml", "vm"))[0]
    site.networks(1, ports_of([*names, guest]))
    site.plug(names)
    return starter(
        cleanup,
        host,
        works=lambda rows: rows.first(lambda line: INSTALLED.search(line) is not None),
        ended=lambda: site.nbctl(("sync",)),
    )


def ports_of(names: list[str]) -> Iterator[tuple[str, str, str]]:
    """Yield the name, the MAC and the IP address of each port for OVN. The VM's port comes last."""
    for number, name in enumerate(names, 1):
        mac = MAC if number == len(names) else f"52:54:00:bb:{number >> 8:02x}:{number & 255:02x}"
        yield name, mac, f"10.99.{number >> 8}.{number & 255}"


def figures(starts: list[Start]) -> dict[str, float]:
    series = {
        "": [start.from_tap for start in starts],
        "numbering_": [start.numbering for start in starts],
        "rest_": [start.from_tap - start.numbering for start in starts],
        "row_": [start.from_row for start in starts],
        "cpu_": [start.cpu for start in starts],
        "told_": [start.from_libvirt for start in starts],
    }
    found = {}
    for name, values in series.items():
        found[f"{name}median_ms"] = statistics.median(values)
        found[f"{name}p99_ms"] = p99(values)
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("--rounds", type=int, default=50)
    parser.add_argument("--ports", type=int, default=500, help="other ports on the host")
    arguments = parser.parse_args()
    version = ovn.version()
    with ExitStack() as cleanup:
        host = cleanup.enter_context(hypervisor())
        sides = {"ours": start_ours(cleanup, host, arguments.ports)}
        if version:
            sides["ovn"] = start_ovn(cleanup, cleanup.enter_context(hypervisor()), arguments.ports)
        starts = take_turns(sides, arguments.rounds)
        base, command = floor(host, host.stack, max(5, arguments.rounds))
    found = figures(starts["ours"]) | {
        "vswitchd_floor_ms": statistics.median(base),
        "vswitchd_floor_p99_ms": p99(base),
        "vsctl_ms": statistics.median(base) + command,
    }
    print({name: round(value, 1) for name, value in found.items()}, flush=True)
    ratios = {"median_vs_vsctl": found["median_ms"] / found["vsctl_ms"]}
    if version:
        theirs = figures(starts["ovn"])
        ratios |= {
            f"{name}_vs_ovn": found[f"{name}_ms"] / theirs[f"{name}_ms"] for name in ("median", "row_median")
        }
        found |= {f"ovn_{name}": value for name, value in theirs.items()}
    counted = {"rounds": arguments.rounds, "other_ports": arguments.ports, "ovn": version or "not installed"}
    rounded = {name: round(value, 1) for name, value in found.items()}
    ratios = {name: round(value, 3) for name, value in ratios.items()}
    print(json.dumps({"bench": "vif", "figures": counted | rounded, "ratios": ratios}))


if __name__ == "__main__":
    main()
