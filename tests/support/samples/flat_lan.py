"""A topology whose namespaces h1, h2 and so on share one bridge and one network."""

from typing import Any


def flat_lan(size: int, **bridge: str) -> dict[str, Any]:
    """Return the topology 't'. The keyword arguments are further keys of its bridge s1."""
    nodes: dict[str, Any] = {"s1": {"kind": "bridge", **bridge}}
    links = []
    for number in range(1, size + 1):
        interface = {"network": "lan", "ip": f"10.0.0.{number}/24"}
        nodes[f"h{number}"] = {"kind": "namespace", "interfaces": {"eth0": interface}}
        links.append({"ends": [f"h{number}:eth0", "s1"]})
    return {"name": "t", "networks": {"lan": {"subnets": ["10.0.0.0/24"]}}, "nodes": nodes, "links": links}
