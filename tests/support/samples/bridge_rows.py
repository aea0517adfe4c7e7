"""Topologies whose bridges are linked in a row."""

from typing import Any


def bridge_row(links: int, *, parallel: int = 1) -> dict[str, Any]:
    """Return a row of bridges. `first`, `near` and `far` are on its first and its two last bridges."""
    nodes: dict[str, Any] = {f"b{number}": {"kind": "bridge"} for number in range(links + 1)}
    for host, (name, bridge) in enumerate({"first": 0, "near": links - 1, "far": links}.items(), 1):
        interfaces = {"eth0": {"network": "lan", "ip": f"10.1.0.{host}/24"}}
        nodes[name] = {"kind": "namespace", "bridge": f"b{bridge}", "interfaces": interfaces}
    row = []
    for bridge in range(links):
        ends = [f"b{bridge}", f"b{bridge + 1}"]
        row += [{"ends": ends.copy(), "number": number + 1} for number in range(parallel)]
    return {"name": "row", "networks": {"lan": {"subnets": "10.1.0.0/24"}}, "nodes": nodes, "links": row}
