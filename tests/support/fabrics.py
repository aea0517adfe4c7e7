"""Topologies in the shapes of a textbook, for the tests of drawings."""

from collections.abc import Iterable
from itertools import product
from typing import Any

Pair = tuple[str, str]


def fabric(pairs: Iterable[Pair], leaves: Iterable[str], **link_keys: Any) -> dict[str, Any]:
    """Return a file that links pairs of bridges, and has the namespace h-NAME on each of the `leaves`."""
    nodes: dict[str, Any] = {}
    links = []
    for pair in pairs:
        nodes |= {name: {"kind": "bridge"} for name in pair}
        links.append({"ends": list(pair), **link_keys})
    for number, leaf in enumerate(leaves, 1):
        interface = {"network": "lan", "ip": f"10.0.0.{number}/24"}
        nodes[f"h-{leaf}"] = {"kind": "namespace", "interfaces": {"eth0": interface}}
        links.append({"ends": [f"h-{leaf}:eth0", leaf]})
    return {"name": "fabric", "networks": {"lan": {"subnets": "10.0.0.0/24"}}, "nodes": nodes, "links": links}


def ring_links(size: int) -> list[Pair]:
    return [(f"s{number}", f"s{number % size + 1}") for number in range(1, size + 1)]


def ring(size: int, **link_keys: Any) -> dict[str, Any]:
    return fabric(ring_links(size), [name for name, _ in ring_links(size)], **link_keys)


def leaf_spine_links(leaves: int, spines: int) -> list[Pair]:
    numbers = product(range(1, leaves + 1), range(1, spines + 1))
    return [(f"leaf{leaf}", f"spine{spine}") for leaf, spine in numbers]


def fat_tree(pods: int = 4, **link_keys: Any) -> dict[str, Any]:
    positions = range(1, pods // 2 + 1)
    pairs = []
    for pod, upper, other in product(range(1, pods + 1), positions, positions):
        pairs.append((f"agg-{pod}-{upper}", f"edge-{pod}-{other}"))
        pairs.append((f"agg-{pod}-{upper}", f"core-{upper}-{other}"))
    return fabric(pairs, sorted({name for _, name in pairs if name.startswith("edge")}), **link_keys)
