"""One host's daemon in worlds of 10, 100 and 1,000 hosts with 50 ports each, and a port added on three hosts.

unrelated_change   an address changed in a topology that the host has no part in: from the commit until the
                   daemon has done its last work for it (`ms`), and the processor time that took (`cpu_ms`).
rss_mb             the daemon's memory; `kb_per_remote_port` is how it grows from the smallest world to the
                   largest.
start_s            from the daemon's start until the host's own network is reported in sync.
write_ms           a topology of 250 ports stored by a daemon, which looks at all others for what they claim.
transactions_per_s small changes that one client hands to the database at once, with the daemon listening.
listener_us        processor time of ovsdb-server for each client that it has to tell of a change.
port_add_ms        an endpoint added on one of three hosts of a lab, until all three have reported it in sync.

The daemon is the real one, over a private Open vSwitch with 50 ports; its processor time is the kernel's.
All other hosts are rows alone. The last line is one JSON object.
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import yaml
from usage import resident_kb
from worlds import HOSTS, PORTS, Database, database, select, store, world

from vswitchctl.api_client.client import Client
from vswitchctl.changes.prepare import prepare
from vswitchctl.changes.requests import DocumentRequest
from vswitchctl.daemon import launch
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.intent.schema_file import DATABASE
from vswitchctl.intent.topologies.write_command import TopologyWrite
from vswitchctl.lab.lab import API_SOCKET, LABS
from vswitchctl.lab.machine import Machine
from vswitchctl.model.topology import Topology, count_of
from vswitchctl.model.views.operations import OperationState
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.settings import Settings

SIZES = (10, 100, 1000)
HOST = "h0"
SECONDS = 300.0

QUIET = 0.25
"""Seconds without work after which the daemon is idle."""

LOOK = 0.002
TWITCH = 0.0003
"""Seconds between two looks at its processor time, and how much of that in between is no work yet: uvicorn's
clock, for one, ticks ten times a second and takes half as much."""

TRANSACTIONS = 500
LISTENERS = 100
ROOT = Path(__file__).parents[2]


def cpu_seconds(pid: int) -> float:
    """What a process has used, all threads, to the nanosecond: clock_getcpuclockid(3)."""
    return time.clock_gettime(~pid << 3 | 2)


def until(true: Callable[[], bool], what: str) -> None:
    end = time.monotonic() + SECONDS
    while not true():
        if time.monotonic() > end:
            sys.exit(f"bench/scale: not within {SECONDS:.0f} s: {what}")
        time.sleep(0.01)


def work_after(pid: int, change: Callable[[], None]) -> tuple[float, float]:
    """Seconds until a process has done its last work after a change, and its processor time for it."""
    first = cpu_seconds(pid)
    change()
    began = last = time.monotonic()
    before = first
    worked = first
    while (now := time.monotonic()) < last + QUIET:
        used = cpu_seconds(pid)
        if used - before > TWITCH:
            worked = used
            last = now
        before = used
        time.sleep(LOOK)
    return last - began, worked - first


class Changes:
    """One address after another of an endpoint of the last topology, as a daemon stores it."""

    def __init__(self, there: Database, hosts: int) -> None:
        self._database = there
        self._number = 0
        last = hosts // HOSTS - 1
        self._topology = f"w{last}"
        node = there.row("Namespace", "name", f"n{last * HOSTS}-0")
        self._interface = [["_uuid", "==", node["interfaces"]]]

    def next(self) -> tuple[dict[str, Any], ...]:
        self._number += 1
        address = f"172.16.{100 + self._number // 250 % 100}.{self._number % 250 + 1}/16"
        ip = {"ip": ["map", [[0, address]]]}
        counted = [[column, "+=", 1] for column in ("generation", "revision")]
        topology = {"table": "Topology", "where": [["name", "==", self._topology]]}
        return (
            {"op": "update", "table": "Interface", "where": self._interface, "row": ip},
            {"op": "mutate", **topology, "mutations": counted},
        )

    def make(self) -> None:
        self._database.transact(*self.next())


def settings_of(directory: Path, intent: Database) -> Settings:
    """Of a daemon with a private Open vSwitch, over the database of a world."""
    return Settings(
        run_dir=directory / "run",
        state_dir=directory / "state",
        system_ovs_rundir=directory / "none",
        intent_remote=intent.remote,
        libvirt_uris="none",
        host=HOST,
    )


@contextmanager
def running(settings: Settings) -> Iterator[int]:
    """The daemon's process id."""
    try:
        launch.up(settings, lambda _: None)
        yield int((settings.run_dir / "daemon.pid").read_text())
    finally:
        launch.down(settings, False, lambda _: None)


def measure(there: Database, hosts: int, settings: Settings, rounds: int) -> dict[str, float]:
    """What one daemon costs in a world of so many hosts."""
    found = {"db_bytes_per_port": there.compact() / (hosts * PORTS)}
    there.transact({"op": "delete", "table": "Applied", "where": []})
    began = time.monotonic()
    with running(settings) as pid:
        mine = [["host", "==", HOST], ["topology", "==", "w0"], ["status", "==", "in-sync"]]
        until(lambda: bool(there.transact(select("Applied", mine))[0]["rows"]), "the daemon is in sync")
        found["start_s"] = time.monotonic() - began
        work_after(pid, lambda: None)
        changes = Changes(there, hosts)
        times = [work_after(pid, changes.make) for _ in range(rounds + 1)][1:]
        found["unrelated_change_ms"] = statistics.median(took for took, _ in times) * 1000
        found["unrelated_change_cpu_ms"] = statistics.median(used for _, used in times) * 1000
        found["rss_mb"] = resident_kb(pid) / 1024
        many = [changes.next() for _ in range(TRANSACTIONS)]
        began = time.monotonic()
        there.pipelined(many)
        found["transactions_per_s"] = TRANSACTIONS / (time.monotonic() - began)
    found["server_rss_mb"] = resident_kb(there.pid) / 1024
    found["write_ms"] = write_seconds(there, hosts) * 1000
    return found


def write_seconds(there: Database, hosts: int) -> float:
    """A topology more, stored as the API does, and removed again."""
    intent = IntentDatabase(there.remote, host="elsewhere", timeout=SECONDS)
    topology = world(hosts // HOSTS)
    try:
        intent.read()
        request = DocumentRequest(TopologyDocument(topology=topology), is_checked=False)
        began = time.monotonic()
        intent.commit(TopologyWrite(topology.name, partial(prepare, request), count_of(topology)))
        took = time.monotonic() - began
        intent.delete(topology.name)
    finally:
        intent.close()
    return took


def listener_us(there: Database, hosts: int) -> float:
    """Microseconds of ovsdb-server's processor time for a change, by each daemon that is told of it."""
    changes = Changes(there, hosts)

    def server_seconds() -> float:
        before = cpu_seconds(there.pid)
        there.pipelined([changes.next() for _ in range(TRANSACTIONS)])
        return work_after(there.pid, lambda: None)[1] + cpu_seconds(there.pid) - before

    alone = server_seconds()
    listeners = [there.connect() for _ in range(LISTENERS)]
    tables: dict[str, list[dict[str, Any]]] = {name: [{}] for name in ("Topology", "Interface")}
    request = {"method": "monitor_cond", "params": [DATABASE, None, tables], "id": 0}
    threads = [threading.Thread(target=swallow, args=[one], daemon=True) for one in listeners]
    for one, thread in zip(listeners, threads, strict=True):
        one.sendall(json.dumps(request).encode())
        thread.start()
    work_after(there.pid, lambda: None)
    together = server_seconds()
    for one, thread in zip(listeners, threads, strict=True):
        one.shutdown(socket.SHUT_RDWR)
        thread.join()
        one.close()
    return (together - alone) / TRANSACTIONS / LISTENERS * 1e6


def swallow(client: socket.socket) -> None:
    while client.recv(1 << 20):
        pass


# --- three real hosts -----------------------------------------------------------------------------


def port_add_seconds(rounds: int) -> list[float]:
    """An endpoint more on the second of three hosts, asked of the first, until all three have it."""
    file = ROOT / "topologies" / "three-hosts.yaml"
    name = f"bench-{os.getpid()}"
    lab = [sys.executable, "-m", "vswitchctl.cli.main", "lab"]
    document = yaml.safe_load(file.read_text())
    try:
        subprocess.run([*lab, "up", str(file), "--name", name], check=True, stdout=subprocess.DEVNULL)
        api = Machine(LABS / name / "hosts" / "hv1").path(API_SOCKET)
        with Client(api) as client:
            return [add_port(client, document, number) for number in range(rounds + 1)][1:]
    finally:
        subprocess.run([*lab, "down", name], check=True, stdout=subprocess.DEVNULL)


def add_port(client: Client, document: dict[str, Any], number: int) -> float:
    interface = {"network": "red-lan", "ip": f"10.30.1.{100 + number}/24"}
    node = {"kind": "namespace", "tenant": "red", "interfaces": {"eth0": interface}}
    document["nodes"][f"more-{number}"] = node
    document["links"].append({"ends": [f"more-{number}:eth0", "br-2"]})
    wanted = TopologyDocument(topology=Topology.model_validate(document))
    began = time.monotonic()
    done = client.apply(wanted, wait=SECONDS)
    took = time.monotonic() - began
    hosts = {one.host for one in done.hosts if one.state is OperationState.DONE}
    if done.state is not OperationState.DONE or not {"hv2", "hv3"} <= hosts:
        sys.exit(f"bench/scale: a port added is {done.state} on {sorted(hosts)}: {'; '.join(done.errors)}")
    return took


def worlds(sizes: list[int], rounds: int) -> dict[str, float]:
    directory = Path(tempfile.mkdtemp(prefix="vb", dir="/tmp"))
    figures: dict[str, float] = {}
    there = 0
    try:
        with database(directory) as intent:
            settings = settings_of(directory, intent)
            for hosts in sorted(sizes):
                for number in range(there, hosts // HOSTS):
                    store(intent, number)
                there = hosts // HOSTS
                found = measure(intent, hosts, settings, rounds)
                if hosts == min(sizes):
                    figures["listener_us"] = listener_us(intent, hosts)
                print(hosts, {name: round(value, 2) for name, value in found.items()}, flush=True)
                figures |= {f"{name}_{hosts}": value for name, value in found.items()}
            launch.down(settings, True, lambda _: None)
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=15)
    parser.add_argument("--hosts", type=int, nargs="+", default=SIZES, help=f"multiples of {HOSTS}, from 10")
    arguments = parser.parse_args()
    figures: dict[str, Any] = worlds(list(arguments.hosts), arguments.rounds)
    small = min(arguments.hosts)
    large = max(arguments.hosts)
    if small < large:
        grown = figures[f"rss_mb_{large}"] - figures[f"rss_mb_{small}"]
        figures["kb_per_remote_port"] = grown * 1024 / ((large - small) * PORTS)
    figures["port_add_ms"] = statistics.median(port_add_seconds(arguments.rounds)) * 1000
    figures = {name: round(value, 3) for name, value in figures.items()}
    figures |= {"ports_per_host": PORTS, "rounds": arguments.rounds}
    figures["python"] = f"{platform.python_version()} {sys.executable}"
    # Of changes that the daemon is not told of there is nothing to divide by.
    ratios = {
        f"{name.partition('_')[0]}_{large}_vs_{small}": round(
            figures[f"{name}_{large}"] / figures[f"{name}_{small}"], 3
        )
        for name in ("rss_mb", "start_s", "write_ms")
    }
    print(json.dumps({"bench": "scale", "figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
