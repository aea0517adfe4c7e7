"""Measure how long a user without root waits for the shell of `vswitchctl sandbox`, and an idle lab's memory.

The times end when the shell has run its first command. The memory is the proportional set size of all
processes of the user, without a topology and with the example two-tenants. Shared pages count only in part,
so run nothing else from this Python environment. The last line is one JSON object with the medians,
whose ratio compares the start with `vswitchctl up` as root.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).parents[2]
USER = "60600"
SETTLE_SECONDS = 3


@contextmanager
def shell(sandbox: list[str]) -> Iterator[float]:
    """Keep a shell open, and yield the seconds until it has answered."""
    started = time.perf_counter()
    command = [*sandbox, "bash", "-c", "echo ready; read"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        if process.stdout is None or not process.stdout.readline():
            sys.exit("bench/sandbox: the sandbox has not started")
        yield time.perf_counter() - started


def idle_megabytes() -> float:
    time.sleep(SETTLE_SECONDS)
    kibibytes = subprocess.check_output(["ps", "--user", USER, "-o", "pss="]).split()
    return sum(map(int, kibibytes)) * 1024 / 1e6


def time_up_as_root() -> float:
    with tempfile.TemporaryDirectory() as directory:
        settings = [f"VSWITCHCTL_RUN_DIR={directory}/run", f"VSWITCHCTL_STATE_DIR={directory}/state"]
        command = ["env", *settings, "VSWITCHCTL_LIBVIRT_URIS=none", "vswitchctl"]
        started = time.perf_counter()
        subprocess.check_output([*command, "up"])
        seconds = time.perf_counter() - started
        subprocess.check_output([*command, "down"])
        return seconds


def measure(home: str) -> dict[str, float]:
    sandbox = [str(ROOT / "scripts/lib/as-user"), USER, home, "vswitchctl", "sandbox"]
    with shell(sandbox) as start:
        empty = idle_megabytes()
        with shell(sandbox) as join:
            example = str(ROOT / "topologies/two-tenants.yaml")
            subprocess.check_output([*sandbox, "vswitchctl", "apply", example, "--yes"])
        return {"start_seconds": start, "join_seconds": join, "empty_mb": empty, "lab_mb": idle_megabytes()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    count = parser.parse_args().rounds
    with tempfile.TemporaryDirectory() as home:
        rounds = [{"up_seconds": time_up_as_root(), **measure(home)} for _ in range(count)]
    figures = {name: round(statistics.median(one[name] for one in rounds), 2) for name in rounds[0]}
    figures["load"], *_ = os.getloadavg()
    ratios = {"start_vs_up": round(figures["start_seconds"] / figures["up_seconds"], 2)}
    print(json.dumps({"bench": "sandbox", "figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
