"""Measure whether a large change stalls the database servers for long enough to cause a Raft election.

Three lab hosts form the database cluster. In each size, the topology of the `site` benchmark is applied,
destroyed and applied again. Its VMs are spread over many hosts, of which only the three members exist. A
server sends no heartbeats while it is stalled, so the election timer must be longer than any stall. After the
first apply, the benchmark waits until the leader's daemon has adapted the timer.

stall_ms       The longest time that a server needed to answer a trivial command.
server_cpu_ms  The CPU time of the busiest server. Unlike a stall, it hardly depends on other programs.
elections      The number of new Raft terms.
timer_ms       The election timer at the start of the change.

The last line of the output is JSON.
"""

import argparse
import json
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import httpx

from scripts.bench.helpers import site_topology
from scripts.bench.helpers.usage import cpu_seconds, processes_beside
from tests.support.api.rest import rest
from tests.support.lab.labs import Lab
from tests.support.waiting import until
from vswitchctl.cluster.database.election_timer import seconds_for
from vswitchctl.cluster.database.status_text import RaftStatus, parse_status
from vswitchctl.drivers.ovsidl.call import call
from vswitchctl.lab.lab import API_SOCKET
from vswitchctl.lab.machine import Machine

MEMBERS = ("hv1", "hv2", "hv3")
SITE_HOSTS = 50
TIMEOUT = 900
PROBE_INTERVAL = 0.05
SETTLE_SECONDS = 5


def command(member: Machine, name: str, *arguments: str) -> str:
    return str(call(f"unix:{member.path('/run/vswitchctl/intent.ctl')}", name, list(arguments), TIMEOUT))


def raft_status(member: Machine) -> RaftStatus:
    return parse_status(command(member, "cluster/status", "vswitchctl"))


def wait_for_timer(member: Machine) -> None:
    cells = int(command(member, "memory/show").partition("cells:")[2].split()[0])
    wanted_ms = 1000 * seconds_for(cells)
    until(lambda: raft_status(member).election_timer_ms >= wanted_ms, "the timer is adapted", TIMEOUT)


def longest_stall(member: Machine, finished: threading.Event) -> float:
    longest = 0.0
    while not finished.wait(PROBE_INTERVAL):
        start = time.monotonic()
        command(member, "version")
        longest = max(longest, time.monotonic() - start)
    return longest


def measure(members: list[Machine], change: Callable[[], httpx.Response]) -> dict[str, int]:
    def term() -> int:
        return max(raft_status(member).term for member in members)

    timer_ms = raft_status(members[0]).election_timer_ms
    servers = [pid for member in members for pid in processes_beside(member.pid or 0, {"ovsdb-server"})]
    first_term = term()
    first_cpu = {pid: cpu_seconds(pid) for pid in servers}
    finished = threading.Event()
    with ThreadPoolExecutor() as threads:
        stalls = [threads.submit(longest_stall, member, finished) for member in members]
        try:
            reply = change()
            time.sleep(SETTLE_SECONDS)  # The servers still send the change to their clients.
        finally:
            finished.set()
    if not reply.is_success:
        sys.exit(f"bench/elections: the change got the status {reply.status_code}: {reply.text[:500]}")
    return {
        "stall_ms": round(1000 * max(stall.result() for stall in stalls)),
        "server_cpu_ms": round(1000 * max(cpu_seconds(pid) - first_cpu[pid] for pid in servers)),
        "elections": term() - first_term,
        "timer_ms": timer_ms,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--vms", type=int, nargs="+", default=[1000, 10_000])
    sizes = parser.parse_args().vms
    figures = {}
    path = f"/topologies/{site_topology.NAME}?wait=0"
    with tempfile.TemporaryDirectory(prefix="vb") as directory:
        file = Path(directory, "members.yaml")
        file.write_text(
            json.dumps(
                {"name": "members", "hosts": MEMBERS, "nodes": {"br0": {"kind": "bridge", "host": "hv1"}}}
            )
        )
        with Lab(file).running() as lab, rest(lab.machine("hv1").path(API_SOCKET)) as api:
            members = [lab.machine(name) for name in MEMBERS]
            for vms in sizes:
                text = site_topology.file_text(SITE_HOSTS, vms, (), site_topology.WEB_PORTS)
                headers = {"Content-Type": "application/yaml"}
                apply = partial(api.put, path, content=text, headers=headers, timeout=TIMEOUT)
                destroy = partial(api.delete, path, timeout=TIMEOUT)
                for task, change in (("apply", apply), ("destroy", destroy), ("reapply", apply)):
                    figures[f"{task}_{vms}"] = measure(members, change)
                    print(f"{task} {vms} VMs: {figures[f'{task}_{vms}']}", flush=True)
                    wait_for_timer(members[0])
    first, last = (figures[f"reapply_{vms}"]["server_cpu_ms"] / vms for vms in (sizes[0], sizes[-1]))
    ratios = {f"cpu_per_vm_{sizes[-1]}_vs_{sizes[0]}": round(last / first, 3)}
    print(json.dumps({"bench": "elections", "figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
