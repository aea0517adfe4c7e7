"""Measure what 20 assertions on 1,000 VMs add to `vswitchctl validate`, and to the preparation of a write.

The topology has 20 networks that further VMs can join, NAT, and 200 ACL rules. All assertions hold, so the
check cannot stop early. The results are medians of the processor time. The last line is one JSON object.

It also measures `validate --failures` on a chain, a ring and a fat tree of 500 bridges, `compare` on the
1,000 VMs, and the assertion that isolates 200 tenants.
"""

import argparse
import json
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import Any

import networkx as nx
import yaml

from tests.support.samples.hosting import ISOLATED, hosting
from vswitchctl.changes.prepare import prepare
from vswitchctl.changes.requests import ChangeRequest, DocumentRequest, NodeRequest, PolicyRequest
from vswitchctl.intent.topologies.prepared import Basis, absent
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.document.node_change import NodeDocument
from vswitchctl.model.state.intent import PolicyChange
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.load import load

NETWORKS = 20

BRIDGES = 500
PODS = 20
"""A fat tree with this many pods has 500 bridges and 4,000 links between them."""


def rules(number: int) -> list[dict[str, Any]]:
    """Return ten rules, which admit the previous network, some of the own VMs, and SSH from the outside."""
    allow = {"direction": "in", "action": "allow", "protocol": "tcp"}
    previous = {"network": f"n{(number - 1) % NETWORKS}"}
    return [
        {**allow, "ports": 22, "from": "203.0.113.0/24"},
        {**allow, "ports": 9000, "from": {"portgroup": f"n{number}/default"}},
        *({**allow, "ports": 8000 + step, "from": f"10.{number}.0.{16 * step}/28"} for step in range(4)),
        *({**allow, "ports": port, "from": previous} for port in (80, 443)),
        {"direction": "out", "action": "deny", "protocol": "tcp", "ports": 25},
        {"direction": "out", "action": "allow"},
    ]


def assertions() -> dict[str, list[dict[str, Any]]]:
    everyone = {"tenant": "bench"}
    ssh = {"protocol": "tcp", "ports": 22}
    return {
        "never": [
            {"from": everyone, "to": everyone, **ssh},
            {"from": "any", "to": everyone, "protocol": "tcp", "ports": 23},
            {"from": "outside", "to": everyone, "except": [ssh]},
            {"from": everyone, "to": "outside", "protocol": "tcp", "ports": 25},
            *({"from": {"network": f"n{n + 2}"}, "to": {"network": f"n{n}"}} for n in range(8)),
        ],
        "always": [
            {"from": everyone, "to": "outside", "protocol": "tcp", "ports": 443},
            *(
                {
                    "from": {"network": f"n{n}"},
                    "to": {"network": f"n{n + 1}"},
                    "protocol": "tcp",
                    "ports": 443,
                }
                for n in range(7)
            ),
        ],
    }


def topology(vms: int) -> dict[str, Any]:
    networks: dict[str, Any] = {
        f"n{number}": {
            "subnets": f"10.{number}.0.0/20",
            "gateway": f"10.{number}.0.1",
            "libvirt": True,
            "portgroups": {"default": {"acls": f"n{number}"}},
        }
        for number in range(NETWORKS)
    }
    nodes: dict[str, Any] = {"br": {"kind": "bridge"}}
    for vm in range(vms):
        host, number = divmod(vm + 2 * NETWORKS, NETWORKS)
        address = f"10.{number}.{2 * host // 256}.{2 * host % 256}/20"
        nic = {"network": f"n{number}", "ip": address, "acls": f"n{number}"}
        mac = f"52:54:00:aa:{vm // 256:02x}:{vm % 256:02x}"
        nodes[f"vm{vm}"] = {"kind": "vm", "domain": f"vm{vm}", "bridge": "br", "interfaces": {mac: nic}}
    floating = {f"198.51.100.{10 + vm}": f"vm{vm}" for vm in range(NETWORKS)}
    return {
        "name": "bench",
        "networks": networks,
        "routers": {"edge": {"networks": list(networks), "through_host": True, "floating": floating}},
        "acls": {name: rules(number) for number, name in enumerate(networks)},
        "nodes": nodes,
    }


def fat_tree() -> nx.Graph:
    graph = nx.Graph()
    for pod, upper, other in product(range(PODS), range(PODS // 2), range(PODS // 2)):
        graph.add_edge(("agg", pod, upper), ("edge", pod, other))
        graph.add_edge(("agg", pod, upper), ("core", upper, other))
    return nx.convert_node_labels_to_integers(graph)


def fabric(graph: nx.Graph) -> dict[str, Any]:
    """Return a topology with a namespace on each bridge, in routed networks that leave through one uplink."""
    networks = {
        f"n{number}": {"subnets": f"10.{number}.0.0/20", "gateway": f"10.{number}.0.1"}
        for number in range(NETWORKS)
    }
    nodes: dict[str, Any] = {}
    for number in graph:
        interfaces = {"eth0": {"network": f"n{number % NETWORKS}", "ip": "auto"}}
        nodes[f"br{number}"] = {"kind": "bridge"}
        nodes[f"ns{number}"] = {"kind": "namespace", "bridge": f"br{number}", "interfaces": interfaces}
    return {
        "name": "bench",
        "networks": networks,
        "routers": {"edge": {"networks": list(networks), "through_host": True, "bridge": "br0"}},
        "nodes": nodes,
        "links": [{"ends": [f"br{a}", f"br{b}"]} for a, b in graph.edges],
    }


def failure_figures(directory: str, rounds: int) -> dict[str, float]:
    figures = {}
    graphs = {"chain": nx.path_graph(BRIDGES), "ring": nx.cycle_graph(BRIDGES), "fat_tree": fat_tree()}
    for name, graph in graphs.items():
        file = Path(directory, f"{name}.yaml")
        file.write_text(yaml.safe_dump(fabric(graph), sort_keys=False))
        for figure, options in (("validate", ()), ("failures", ("--failures", "--json"))):
            times = [validate_seconds(file, *options) for _ in range(rounds)]
            figures[f"{figure}_{name}_seconds"] = round(statistics.median(times), 3)
    return figures


def review_ratios(directory: str, vms: int, rounds: int) -> dict[str, float]:
    """Return the times of two commands as multiples of a plain `validate`, with which they take turns."""
    changed = topology(vms)
    changed["acls"]["n0"][0]["ports"] = 2222
    del changed["nodes"][f"vm{vms - 1}"]
    changed["routers"]["edge"]["floating"].popitem()
    documents = topology(vms), changed, hosting(200), hosting(200) | {"expect": ISOLATED}
    old, new, tenants, isolated = files = [Path(directory, f"{number}.yaml") for number in range(4)]
    for file, document in zip(files, documents, strict=True):
        file.write_text(yaml.safe_dump(json.loads(json.dumps(document)), sort_keys=False))
    compared = [command_seconds("compare", old, new) / validate_seconds(new) for _ in range(rounds)]
    asserted = [validate_seconds(isolated) / validate_seconds(tenants) for _ in range(rounds)]
    return {
        "compare_vs_validate": round(statistics.median(compared), 2),
        "isolation_vs_without": round(statistics.median(asserted), 2),
    }


def validate_seconds(file: Path, *options: str) -> float:
    return command_seconds("validate", file, *options)


def command_seconds(*arguments: str | Path) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    command = [Path(sys.executable).with_name("vswitchctl"), *arguments]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def acl_write(number: int) -> ChangeRequest:
    changed = [*rules(0), {"direction": "in", "action": "deny", "protocol": "udp", "ports": number + 1}]
    return PolicyRequest("bench", PolicyChange("acls", "n0", tuple(map(Rule.model_validate, changed))))


def node_write(number: int) -> ChangeRequest:
    interface = {"network": "n0", "ip": f"10.0.15.{number + 1}/20", "acls": "n0"}
    node = {"kind": "namespace", "tenant": "bench", "interfaces": {"eth0": interface}}
    return NodeRequest("bench", f"ns{number}", NodeDocument.model_validate({"node": node}))


def write_seconds(file: Path, request: Callable[[int], ChangeRequest], rounds: int) -> float:
    """Return the median time of a series of writes, each of which starts from the result of the last."""
    document = load(file)
    first = DocumentRequest(TopologyDocument(topology=document.require(), sources=document.sources))
    stored = prepare(first, Basis(absent("bench"))).after
    times = []
    for number in range(rounds):
        started = time.process_time()
        stored = prepare(request(number), Basis(replace(stored, generation=1))).after
        times.append(time.process_time() - started)
    return statistics.median(times)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--vms", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=5)
    arguments = parser.parse_args()
    figures = {}
    plain = topology(arguments.vms)
    with tempfile.TemporaryDirectory() as directory:
        for name, document in (("without", plain), ("with", plain | {"expect": assertions()})):
            file = Path(directory, f"{name}.yaml")
            file.write_text(yaml.safe_dump(json.loads(json.dumps(document)), sort_keys=False))
            validations = [validate_seconds(file) for _ in range(arguments.rounds)]
            figures[f"validate_{name}_seconds"] = round(statistics.median(validations), 3)
            for write in (acl_write, node_write):
                figures[f"{write.__name__}_{name}_seconds"] = round(
                    write_seconds(file, write, arguments.rounds), 3
                )
        figures |= failure_figures(directory, arguments.rounds)
        ratios = review_ratios(directory, arguments.vms, arguments.rounds)
    ratios |= {
        "validate_vs_without": round(
            figures["validate_with_seconds"] / figures["validate_without_seconds"], 2
        )
    }
    ratios["failures_vs_validate"] = round(
        figures["failures_chain_seconds"] / figures["validate_chain_seconds"], 2
    )
    print(json.dumps({"bench": "assertions", "figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
