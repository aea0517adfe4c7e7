"""Measure the processor time in which a plan compares two versions of a large topology.

The topology comes from assertions.py. One change opens SSH at a floating IP to every address, and the other
adds an endpoint. Each is measured with `--vms` VMs, and with ten times as many. The results are medians. The
last line is one JSON object.
"""

import argparse
import json
import statistics
import time
from collections.abc import Callable
from dataclasses import replace

from scripts.bench.assertions import node_write, rules, topology
from vswitchctl.changes.declared.view import declared_plan
from vswitchctl.changes.prepare import prepare
from vswitchctl.changes.requests import ChangeRequest, DocumentRequest, PolicyRequest
from vswitchctl.intent.topologies.prepared import Basis, absent
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.state.intent import PolicyChange, Stored
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.load import load_text


def rule_write(number: int) -> ChangeRequest:
    ssh, *others = rules(number)
    opened = [{**ssh, "from": "0.0.0.0/0"}, *others]
    return PolicyRequest("bench", PolicyChange("acls", f"n{number}", tuple(map(Rule.model_validate, opened))))


def store(vms: int) -> Stored:
    document = load_text(json.dumps(topology(vms)), "json")
    request = DocumentRequest(TopologyDocument(topology=document.require(), sources=document.sources))
    return replace(prepare(request, Basis(absent("bench"))).after, generation=1)


def plan_seconds(stored: Stored, write: Callable[[int], ChangeRequest], rounds: int) -> list[float]:
    """Return the times of a series of plans, each of which starts from the result of the last."""
    times = []
    for number in range(rounds):
        changed = replace(prepare(write(number), Basis(stored)).after, generation=1)
        started = time.process_time()
        traffic = declared_plan(stored, changed).traffic
        times.append(time.process_time() - started)
        if not traffic or (write is rule_write and traffic[0].source != "outside"):
            raise SystemExit(f"the plan does not report the change: {traffic}")
        stored = changed
    return times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--vms", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=5)
    arguments = parser.parse_args()
    figures = {}
    for size, vms in (("small", arguments.vms), ("large", 10 * arguments.vms)):
        stored = store(vms)
        for write in (rule_write, node_write):
            times = plan_seconds(stored, write, arguments.rounds)
            figures[f"{write.__name__}_{size}_seconds"] = round(statistics.median(times), 3)
            figures[f"first_{write.__name__}_{size}_seconds"] = round(times[0], 3)
    ratios = {
        f"{name}_large_vs_small": round(
            figures[f"{name}_large_seconds"] / figures[f"{name}_small_seconds"], 2
        )
        for name in ("rule_write", "node_write")
    }
    print(json.dumps({"bench": "plan", "figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
