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
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import NamedTuple

from scripts.bench.helpers import every_task
from scripts.bench.helpers.every_task import MAY_BE_SLOW, THEN
from scripts.bench.helpers.running_site import Output, PastLimit, RunningSite, running_site
from scripts.bench.helpers.seeded_site import Shape
from scripts.bench.helpers.usage import cpu_seconds, resident_kb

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


class Tasks:
    """The tasks on a running site, and their costs."""

    def __init__(self, site: RunningSite) -> None:
        self._site = site

    def list_all(self) -> Iterator[Steps]:
        """Yield the routes first, because they name the operation and the generation of the first apply."""
        for line in every_task.ROUTES:
            yield {line: partial(self._site.request, line)}
        in_sequences = THEN.join(every_task.METHOD_SEQUENCES).split(THEN)
        alone = [name for name in every_task.METHODS if name not in in_sequences]
        for task in (*alone, *every_task.METHOD_SEQUENCES):
            yield {f"Client.{name}": partial(self._call, name) for name in task.split(THEN)}
        for task in every_task.COMMANDS:
            yield {line: partial(self._site.command, line) for line in task.split(THEN)}

    def _call(self, method: str) -> Output:
        reset_peak_memory(os.getpid())
        result = every_task.METHODS[method](self._site.client)
        size = len(result) if isinstance(result, tuple | list) else len(repr(result))
        return Output(size, resident_kb(os.getpid(), "VmHWM"))

    def measure(self, steps: Steps) -> dict[str, Cost]:
        for name in ("bundle.tar.gz", "backup.db"):  # A repeated command would refuse to overwrite its file.
            Path(name).unlink(missing_ok=True)
        if any(re.search(r"conn(s|ections)", name) for name in steps):
            self._open_connections()
        return {name: self._measure_step(step) for name, step in steps.items()}

    def _open_connections(self) -> None:
        count = str(CONNECTIONS_PER_ENDPOINT * self._site.endpoints)
        self._site.client.ping("t1-1", "t1-2")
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
    with running_site(shape) as site:
        tasks = Tasks(site)
        for steps in tasks.list_all():
            if not any(re.search(pattern, name) for name in steps):
                continue
            try:
                best = tasks.measure(steps)
            except PastLimit as error:
                print(error, flush=True)
                continue
            for _ in range(ROUNDS - 1):
                if any(is_doubtful(name, cost) for name, cost in best.items()):
                    time.sleep(CACHE_SECONDS)
                    best = {name: min(best[name], cost) for name, cost in tasks.measure(steps).items()}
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
