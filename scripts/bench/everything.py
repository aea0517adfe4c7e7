"""Time each command, reading route and method of the Python client, on a usual site and on a larger one.

A seed chooses the shape of the site, which has about 50 namespaces and runs on a real daemon. The table lists
the worst task first, and the last line of the output is JSON.

CPU     The milliseconds of all processes: the command or client, the daemon, the switch and the databases.
memory  The peak megabytes that the daemon and the command or client use together, on the larger site.
growth  The CPU time on the larger site, divided by that on the usual one. `output` is the same for the bytes.

A task is marked if it grows more than 1.2 times as much as both the site and its output, or if it needs more
than two seconds on the usual site. A marked task runs up to three times, and its cheapest run counts, because
the daemon and the switch also work by themselves. A command that a stated limit refuses is only named.
"""

import argparse
import json
import os
import re
import resource
import select
import shlex
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, chdir, suppress
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import httpx
import yaml

from scripts.bench.helpers import every_task, seeded_site
from scripts.bench.helpers.every_task import MAY_BE_SLOW, THEN
from scripts.bench.helpers.seeded_site import NEXT_HOP, UPLINK, Shape
from scripts.bench.helpers.usage import cpu_seconds, resident_kb
from vswitchctl.client import Client
from vswitchctl.drivers.syscalls import pidfd_open

VSWITCHCTL = str(Path(sys.executable).with_name("vswitchctl"))
API_ADDRESS = "127.0.0.1:8443"
TIMEOUT = 900
MAX_USUAL_MS = 2000
MAX_EXCESS = 1.2
ROUNDS = 3
CACHE_SECONDS = 1.1
"""After this time, the daemon no longer answers from its caches of counters and health."""

CONNECTIONS_PER_ENDPOINT = 15
SEND_DATAGRAMS = """
import socket, sys, time
sender = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
sender.bind(("", 1999))
for port in range(2000, 2000 + int(sys.argv[1])):
    sender.sendto(b"x", ("10.1.0.11", port))
    time.sleep(0.0005)
"""


class PastLimit(RuntimeError):
    """A command has refused a site that exceeds one of the product's limits."""


class Output(NamedTuple):
    """The bytes that a step has produced, and the peak memory of its client."""

    size: int
    peak_kb: int


class Cost(NamedTuple):
    cpu_ms: float
    memory_mb: float
    size: int


Steps = Mapping[str, Callable[[], Output]]


class Row(NamedTuple):
    name: str
    usual: Cost
    large: Cost
    factor: int

    @property
    def growth(self) -> float:
        return self.large.cpu_ms / self.usual.cpu_ms

    @property
    def output_growth(self) -> float:
        return max(self.large.size, 1) / max(self.usual.size, 1)

    @property
    def excess(self) -> float:
        """Return the growth as a multiple of what the site or the output explains."""
        return self.growth / max(self.factor, self.output_growth)

    @property
    def badness(self) -> float:
        """Return the cost as a multiple of the nearest limit."""
        return max(self.excess / MAX_EXCESS, slowness(self.name, self.usual))


def slowness(name: str, cost: Cost) -> float:
    return 0.0 if name in MAY_BE_SLOW else cost.cpu_ms / MAX_USUAL_MS


def read_cpu_seconds() -> dict[int, float]:
    """Return the CPU time of each process in this PID namespace. That of finished commands has the key 0."""
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    pids = (int(process.name) for process in Path("/proc").glob("[0-9]*"))
    return {0: commands.ru_utime + commands.ru_stime} | {pid: cpu_seconds(pid) for pid in pids}


def reset_peak_memory(pid: int) -> None:
    Path(f"/proc/{pid}/clear_refs").write_text("5")  # See proc_pid_clear_refs(5).


def watch_peak_memory(pid: int) -> int:
    """Wait until a process ends. The peak that wait4(2) reports would include the memory of its parent."""
    peak_kb = 0
    with os.fdopen(pidfd_open(pid), "rb") as process:
        while not select.select([process], [], [], 0.02)[0]:
            with suppress(StopIteration):  # The process has just ended.
                peak_kb = resident_kb(pid, "VmHWM")
    return peak_kb


def run_command(line: str) -> Output:
    """Run a vswitchctl command. Only a plan may end with 2, which means that it has found changes."""
    with tempfile.TemporaryFile() as output:
        command = [VSWITCHCTL, *shlex.split(line)]
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process:
            peak_kb = watch_peak_memory(process.pid)
        size = output.seek(0, os.SEEK_END)
        if process.returncode not in ((0, 2) if line.startswith("plan") else (0,)):
            output.seek(max(0, size - 2000))
            text = output.read().decode(errors="replace")
            error = PastLimit if "but the limit is" in text else RuntimeError
            raise error(f"vswitchctl {line} failed:\n{text}")
    return Output(size, peak_kb)


def write_files(shape: Shape) -> dict[str, Any]:
    """Write the files that the commands read, and return the bodies of the requests."""
    site = seeded_site.build_site(shape)
    endpoint = seeded_site.build_endpoint(shape, tenant=1, number=200)
    bridge = {"br-small": {"kind": "bridge"}}
    files = {
        "site": site,
        "changed": seeded_site.build_site(shape, first_port=9000),
        "empty": {"name": site["name"], "nodes": bridge},
        "small": {"name": "small", "nodes": bridge},
        "acl": site["acls"]["t1-a1"],
        "group": site["groups"]["t1"],
        "node": endpoint,
    }
    for name, content in files.items():
        Path(f"{name}.yaml").write_text(yaml.safe_dump(content, sort_keys=False))
    run_command("convert site.yaml -o graph.graphml")
    run_command("convert changed.yaml -o changed.json")
    interface = {"network": "t1", "ip": ["10.1.0.250/24"]}
    return {
        "text": {"text": Path("changed.yaml").read_text()},
        "changed": {"topology": json.loads(Path("changed.json").read_text())},
        "edits": {"edits": [{"op": "set", "path": ["qos", "t1", "max_rate"], "value": "2Gbit"}]},
        "node": {
            "node": {"kind": "namespace", "tenant": "t1", "interfaces": {"eth0": interface}},
            "links": [{"ends": ["spare:eth0", "s1"]}],
        },
        "trace": {"source": "t1-1", "to": "t1-2"},
        "filter": {"table_id": 0},
    }


class Site:
    """A daemon with an applied topology, in the current directory."""

    def __init__(self, stack: ExitStack, shape: Shape) -> None:
        self._endpoints = shape.tenants * shape.endpoints
        self._bodies = write_files(shape)
        stack.callback(subprocess.run, ["ip", "netns", "delete", "outer"])
        stack.callback(subprocess.run, ["ip", "link", "delete", UPLINK])
        for line in (
            "netns add outer",
            f"link add {UPLINK} up type veth peer name eth0 netns outer",
            f"-n outer address add {NEXT_HOP}/16 dev eth0",
            "-n outer link set eth0 up",
        ):
            subprocess.run(["ip", *line.split()], check=True)
        stack.callback(run_command, "down --purge")
        run_command("pki init")
        run_command("pki issue --here --address 127.0.0.1")
        run_command("up")
        run_command(f"apply site.yaml --yes --timeout {TIMEOUT}")
        transport = httpx.HTTPTransport(uds="run/api.sock")
        self._http = httpx.Client(base_url="http://localhost", transport=transport, timeout=TIMEOUT)
        stack.enter_context(self._http)
        token = self._http.post(
            "/api/v1/tokens", json={"name": "t1", "role": "viewer", "tenant": "t1"}
        ).json()
        self._tenant_http = httpx.Client(
            base_url=f"https://{API_ADDRESS}",
            headers={"Authorization": f"Bearer {token['secret']}"},
            verify=ssl.create_default_context(cafile="state/pki/ca.crt"),
            timeout=TIMEOUT,
            trust_env=False,
        )
        stack.enter_context(self._tenant_http)
        self._client = stack.enter_context(Client(socket=Path("run/api.sock").resolve()))
        self._values = {
            "endpoints": self._endpoints,
            "operation": self._client.apply("site.yaml").id,
            "dpid": int(self._client.bridges()[0].dpid, 16),
            "host": self._http.get("/api/v1/hosts").json()[0]["name"],
        }

    def list_tasks(self) -> Iterator[Steps]:
        """Yield the routes first, because they name the operation and the generation of the first apply."""
        for line in every_task.ROUTES:
            yield {line: partial(self._request, line)}
        in_sequences = THEN.join(every_task.METHOD_SEQUENCES).split(THEN)
        alone = [name for name in every_task.METHODS if name not in in_sequences]
        for task in (*alone, *every_task.METHOD_SEQUENCES):
            yield {f"Client.{name}": partial(self._call, name) for name in task.split(THEN)}
        for task in every_task.COMMANDS:
            yield {line: partial(run_command, line.format_map(self._values)) for line in task.split(THEN)}

    def _request(self, line: str) -> Output:
        request, _, body = line.format_map(self._values).partition(" < ")
        request, _, tenant = request.partition(" as ")
        method, path = request.split()
        http = self._tenant_http if tenant else self._http
        link: str | None = every_task.full_path(path)
        size = 0
        while link:
            reply = http.request(method, link, json=self._bodies.get(body))
            if reply.is_error:
                raise RuntimeError(f"{line} failed: {reply.text[:2000]}")
            size += len(reply.content)
            link = reply.links.get("next", {}).get("url")
        return Output(size, peak_kb=0)

    def _call(self, method: str) -> Output:
        reset_peak_memory(os.getpid())
        result = every_task.METHODS[method](self._client)
        size = len(result) if isinstance(result, tuple | list) else len(repr(result))
        return Output(size, resident_kb(os.getpid(), "VmHWM"))

    def measure(self, steps: Steps) -> dict[str, Cost]:
        for name in ("bundle.tar.gz", "backup.db"):  # A repeated command would refuse to overwrite its file.
            Path(name).unlink(missing_ok=True)
        if any(re.search(r"conn(s|ections)", name) for name in steps):
            self._open_connections()
        return {name: self._measure_step(step) for name, step in steps.items()}

    def _open_connections(self) -> None:
        count = str(CONNECTIONS_PER_ENDPOINT * self._endpoints)
        self._client.ping("t1-1", "t1-2")
        subprocess.run(
            ["ip", "netns", "exec", "t1-1", sys.executable, "-c", SEND_DATAGRAMS, count], check=True
        )

    def _measure_step(self, step: Callable[[], Output]) -> Cost:
        pid_file = Path("run/daemon.pid")
        reset_peak_memory(int(pid_file.read_text()))
        before = read_cpu_seconds()
        output = step()
        spent = sum(max(0.0, now - before.get(pid, 0.0)) for pid, now in read_cpu_seconds().items())
        peak_kb = output.peak_kb + resident_kb(int(pid_file.read_text()), "VmHWM")
        return Cost(1000 * spent, peak_kb / 1024, output.size)


def measure_site(shape: Shape, pattern: str, is_doubtful: Callable[[str, Cost], bool]) -> dict[str, Cost]:
    """Return the cost of each step of the tasks that match a pattern, and repeat the doubtful ones."""
    print(shape, flush=True)
    costs: dict[str, Cost] = {}
    with tempfile.TemporaryDirectory(prefix="vb") as directory, chdir(directory), ExitStack() as stack:
        os.environ.update(VSWITCHCTL_RUN_DIR=f"{directory}/run", VSWITCHCTL_STATE_DIR=f"{directory}/state")
        site = Site(stack, shape)
        for steps in site.list_tasks():
            if not any(re.search(pattern, name) for name in steps):
                continue
            try:
                best = site.measure(steps)
            except PastLimit as error:
                print(error, flush=True)
                continue
            for _ in range(ROUNDS - 1):
                if any(is_doubtful(name, cost) for name, cost in best.items()):
                    time.sleep(CACHE_SECONDS)
                    best = {name: min(best[name], cost) for name, cost in site.measure(steps).items()}
            costs |= best
    return costs


def compare_sizes(shape: Shape, factor: int, pattern: str) -> list[Row]:
    usual = measure_site(shape, pattern, lambda name, cost: slowness(name, cost) > 1)

    def grows_too_much(name: str, cost: Cost) -> bool:
        return Row(name, usual[name], cost, factor).excess > MAX_EXCESS

    large = measure_site(shape.times(factor), pattern, grows_too_much)
    rows = [Row(name, usual[name], large[name], factor) for name in large]
    return sorted(rows, key=lambda row: row.badness, reverse=True)


def print_rows(rows: list[Row]) -> None:
    print(f"  {'usual CPU':>9} {'large CPU':>9} {'memory':>6} {'growth':>6} {'output':>6}  task")
    for row in rows:
        mark = "!" if row.badness > 1 else " "
        costs = f"{row.usual.cpu_ms:9.0f} {row.large.cpu_ms:9.0f} {row.large.memory_mb:6.0f}"
        print(f"{mark} {costs} {row.growth:6.1f} {row.output_growth:6.1f}  {row.name}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--seeds", type=int, nargs="+", default=[1])
    parser.add_argument("--factor", type=int, default=10, choices=range(1, 11), metavar="1..10")
    parser.add_argument("--tasks", default="", metavar="REGEX", help="time only the tasks that match")
    options = parser.parse_args()
    os.environ.update(VSWITCHCTL_CONFIG="", VSWITCHCTL_LIBVIRT_URIS="none", VSWITCHCTL_API_LISTEN=API_ADDRESS)
    rows = []
    for seed in options.seeds:
        of_seed = compare_sizes(Shape.of(seed), options.factor, options.tasks)
        print_rows(of_seed)
        rows += of_seed
    figures = {"tasks": len(rows), "marked": [row.name for row in rows if row.badness > 1]}
    ratios = {"largest_growth_vs_size": round(max(row.excess for row in rows), 3)}
    print(json.dumps({"bench": "everything", "figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
