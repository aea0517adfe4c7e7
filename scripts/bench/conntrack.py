"""Measure the transfer of a port's 10, 1,000 or 10,000 connections from one Open vSwitch to another.

Both switches are private and use the userspace datapath. Three quarters of the connections are TCP, and half
are IPv6. Each round transfers the whole zone, replaces 1% of its connections, and transfers that difference.

full_ms  The whole transfer, which reads the source (read_ms), encodes and decodes the message (document_ms),
         writes to the other switch (inject_ms), and reads back and compares (verify_ms).
last_ms  Reading, comparing and writing the difference, for which a VM would be paused. It is read back
         after the VM has resumed (last_verify_ms).

full_cpu_ms and last_cpu_ms are the CPU time of this process and of the main threads of ovs-vswitchd, which is
about the elapsed time on an idle machine. full_ovs_ms and last_ovs_ms are the part of ovs-vswitchd. Our code
cannot reduce that part, so the ratios compare with it.

The figures are medians. The last line is one JSON object.
"""

import argparse
import contextlib
import json
import statistics
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.support.switch.instances import Ovs, host_namespace, open_vswitch
from vswitchctl.drivers.conntrack.select import (
    Leaving,
    TransferredConnections,
    find_missing_connections,
    select_transferable,
)
from vswitchctl.drivers.conntrack.zones import Conntrack
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.model.state.conntrack import FROM_PORT, Connection, Ends

COUNTS = [10, 1_000, 10_000]


def connection(number: int) -> Connection:
    own, net = ("fd00:1::2", "fd00:2::") if number % 2 else ("10.1.0.2", "10.2.0.")
    peer = f"{net}{number % 200 + 1}"
    there = Ends(own, peer, 1024 + number, 443)
    back = Ends(peer, own, 443, 1024 + number)
    return Connection("udp" if number % 4 == 3 else "tcp", there, back, mark=FROM_PORT)


class Clock:
    """Records milliseconds by name. The CPU time includes the main threads of the processes `pids`."""

    def __init__(self, pids: Sequence[int]) -> None:
        self.times: dict[str, float] = {}
        self._pids = pids
        self._began = time.process_time_ns(), self._ovs()
        self._since = time.perf_counter()

    def cpu(self, name: str) -> dict[str, float]:
        """Return the milliseconds of CPU time so far."""
        own = time.process_time_ns() - self._began[0]
        ovs = self._ovs() - self._began[1]
        return {f"{name}_cpu_ms": (own + ovs) / 1e6, f"{name}_ovs_ms": ovs / 1e6}

    def _ovs(self) -> int:
        """Return nanoseconds from schedstat (Documentation/scheduler/sched-stats.rst in Linux)."""
        return sum(int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) for pid in self._pids)

    def lap(self, name: str) -> None:
        now = time.perf_counter()
        self.times[name] = (now - self._since) * 1000
        self._since = now


def over(leaving: Leaving) -> TransferredConnections:
    """Encode and decode the connections, as the two daemons do."""
    found = Leaving.model_validate_json(leaving.model_dump_json())
    return select_transferable(found.lines, found.gone)


def carried(
    here: Conntrack, there: Conntrack, pids: Sequence[int], zone: int, count: int
) -> dict[str, float]:
    """Measure one round, in a zone that is empty on both switches."""
    here.inject(zone, map(connection, range(count)))
    clock = Clock(pids)
    before = here.read(zone)
    clock.lap("read_ms")
    sent = over(Leaving(reading="1", lines=tuple(before)))
    clock.lap("document_ms")
    there.inject(zone, sent.connections)
    clock.lap("inject_ms")
    lost = find_missing_connections(sent.connections, there.read(zone))
    clock.lap("verify_ms")
    full = {"full_ms": sum(clock.times.values()), **clock.cpu("full")}
    changed = max(1, count // 100)
    here.end(zone, map(connection, range(0, changed * 4, 4)))
    here.inject(zone, map(connection, range(count, count + changed)))
    last = Clock(pids)
    now = here.read(zone)
    change = over(Leaving(reading="2", lines=tuple(now - before), gone=tuple(before - now)))
    there.end(zone, change.ended)
    there.inject(zone, change.connections)
    last.lap("last_ms")
    full |= last.cpu("last")
    lost += find_missing_connections(change.connections, there.read(zone))
    last.lap("last_verify_ms")
    if lost or len(sent.connections) != count or len(change.connections) != changed:
        sys.exit(f"bench/conntrack: {len(lost)} of {count} connections are not there")
    return {**full, **clock.times, **last.times}


@contextlib.contextmanager
def switch(ovs: Ovs) -> Iterator[tuple[Conntrack, OpenFlowDriver]]:
    ovs.vsctl("add-br", "br0", "--", "set", "bridge", "br0", "fail_mode=secure", "datapath_type=netdev")
    driver = OpenFlowDriver(ovs.rundir)
    try:
        driver.connect(["br0"])
        driver.reach("br0")
        yield Conntrack("netdev", "br0", driver, Unixctl(ovs.rundir)), driver
    finally:
        driver.close()


def main() -> None:
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    arguments.add_argument("--rounds", type=int, default=9)
    arguments.add_argument("--counts", type=int, nargs="+", default=COUNTS)
    asked = arguments.parse_args()
    rounds = asked.rounds
    figures: dict[str, float] = {}
    with contextlib.ExitStack() as stack:
        host = stack.enter_context(host_namespace())
        instances = [stack.enter_context(open_vswitch(host, dummy=True)) for _ in range(2)]
        (here, there), drivers = zip(*(stack.enter_context(switch(ovs)) for ovs in instances), strict=True)
        pids = [ovs.pid("ovs-vswitchd") or 0 for ovs in instances]
        zone = 0
        for count in asked.counts:
            found = []
            for _ in range(rounds):
                zone += 1
                found.append(carried(here, there, pids, zone, count))
                for openflow in drivers:
                    openflow.flush_zones("br0", [zone])
            medians = {name: round(statistics.median(one[name] for one in found), 1) for name in found[0]}
            print(f"{count}: " + "  ".join(f"{name} {value}" for name, value in medians.items()), flush=True)
            figures |= {f"{name}_{count}": value for name, value in medians.items()}
    most = max(asked.counts)
    ratios = {
        f"{name}_{most}_vs_ovs": round(figures[f"{name}_cpu_ms_{most}"] / figures[f"{name}_ovs_ms_{most}"], 3)
        for name in ("full", "last")
    }
    print(json.dumps({"bench": "conntrack", "figures": figures | {"rounds": rounds}, "ratios": ratios}))


if __name__ == "__main__":
    main()
