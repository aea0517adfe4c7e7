"""Measure the speed and the memory of compiling 10,000 ports in ten networks with 200 ACL rules.

A compiler with empty caches turns a stored topology into encoded flows. The ports have invented numbers, so
the benchmark needs no devices and no Open vSwitch.

flows_per_s  The rate in elapsed time. flows_per_cpu_s uses the CPU time, which other programs do not change.
rss_mb       The peak memory of the process. rss_before_mb is its memory with only the topology.
floor        The time that Python needs just to copy the bytes of each flow into a new dictionary.

The last line is one JSON object.
"""

import argparse
import gc
import json
import platform
import resource
import statistics
import sys
import time
from collections.abc import Callable
from typing import Any

from scripts.bench.helpers.estate import NETWORKS, RULES, estate, stored
from scripts.bench.helpers.stand_ins import BRIDGE
from vswitchctl.compiler.compile import TopologyCompiler, compile_topology, with_placeholder_ofports
from vswitchctl.model.flow import FlowTable
from vswitchctl.model.state.resources import Facts
from vswitchctl.pipeline.app import load_apps


def rss_mb() -> float:
    """Return the peak memory so far, which getrusage(2) counts in KiB."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024


def timed(work: Callable[[], FlowTable]) -> tuple[float, float, int]:
    """Return the elapsed seconds, the CPU seconds and the number of flows."""
    gc.collect()
    began = time.perf_counter()
    own = time.process_time()
    flows = len(work())
    return time.perf_counter() - began, time.process_time() - own, flows


def copied(table: FlowTable) -> FlowTable:
    return {bytes(bytearray(key)): bytes(bytearray(value)) for key, value in table.items()}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--ports", type=int, default=10_000)
    parser.add_argument("--rounds", type=int, default=5)
    arguments = parser.parse_args()
    apps = load_apps()
    declared = stored(estate(arguments.ports))
    facts = Facts({}, False)
    facts = with_placeholder_ofports(compile_topology(declared, facts, apps), facts)
    before = rss_mb()

    def compiled() -> FlowTable:
        return TopologyCompiler(apps).compile(declared, facts).flows[BRIDGE].whole

    rounds = [timed(compiled) for _ in range(arguments.rounds)]
    most = rss_mb()
    table = compiled()
    floors = [timed(lambda: copied(table)) for _ in range(arguments.rounds)]
    seconds, own, flows = (statistics.median(column) for column in zip(*rounds, strict=True))
    floor = statistics.median(found[1] for found in floors)
    figures: dict[str, Any] = {
        "flows_per_s": round(flows / seconds),
        "flows_per_cpu_s": round(flows / own),
        "floor_flows_per_s": round(flows / floor),
        "rss_mb": round(most, 1),
        "rss_before_mb": round(before, 1),
        "flows": round(flows),
        "compile_s": round(seconds, 3),
        "compile_cpu_s": round(own, 3),
        "floor_cpu_s": round(floor, 3),
        "ports": arguments.ports,
        "networks": NETWORKS,
        "rules": NETWORKS * RULES,
        "rounds": arguments.rounds,
        "python": f"{platform.python_version()} {sys.executable}",
    }
    print(
        json.dumps(
            {"bench": "compile", "figures": figures, "ratios": {"cpu_vs_floor": round(own / floor, 3)}}
        )
    )


if __name__ == "__main__":
    main()
