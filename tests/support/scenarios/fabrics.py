"""Builds topologies whose bridges form a graph, and breaks their links."""

import json
import struct
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.traffic import frames
from tests.support.waiting import until
from vswitchctl.model.document.links import link_key
from vswitchctl.topology.queries.bridge_links import link_ports

NAME = "fabric"


def link(a: str, b: str, kind: str = "veth", cost: int = 1) -> dict[str, Any]:
    return {"ends": [a, b], "kind": kind, "cost": cost}


def leaf_spine(kind: str) -> list[dict[str, Any]]:
    """Return the links of two leaves and two spines. The costs make all traffic cross s1."""
    return [
        link("l1", "s1", kind),
        link("l2", "s1", kind),
        link("l1", "s2", kind, 2),
        link("l2", "s2", kind, 2),
    ]


def fabric(links: list[dict[str, Any]], with_endpoint: Iterable[str]) -> dict[str, Any]:
    """Return a topology in which each bridge of `with_endpoint` has a namespace, such as `at-l1`.

    The addresses of the namespaces count from 10.1.0.1 and fd00:1::1.
    """
    nodes: dict[str, Any] = {end: {"kind": "bridge"} for entry in links for end in entry["ends"]}
    for number, bridge in enumerate(with_endpoint, 1):
        interface = {"network": "web", "ip": [f"10.1.0.{number}/24", f"fd00:1::{number}/64"]}
        nodes[f"at-{bridge}"] = {"kind": "namespace", "bridge": bridge, "interfaces": {"eth0": interface}}
    networks = {"web": {"subnets": ["10.1.0.0/24", "fd00:1::/64"]}}
    return {"name": NAME, "networks": networks, "nodes": nodes, "links": links}


def apply(stack: Stack, document: dict[str, Any], directory: Path) -> Path:
    """Apply a topology, wait for its BFD sessions, and return its file."""
    file = directory / f"{NAME}.json"
    file.write_text(json.dumps(document))
    stack.apply(file)
    wait_for_bfd(stack)
    return file


def ports_with_bfd(stack: Stack, *conditions: str) -> set[str]:
    found = stack.vsctl("--bare", "--columns=name", "find", "interface", "bfd:enable=true", *conditions)
    return set(found.split())


def wait_for_bfd(stack: Stack) -> None:
    def is_up() -> bool:
        # An end uses the short interval only after it has heard that the other end is up too.
        return ports_with_bfd(stack, "bfd_status:state=up", "bfd_status:remote_state=up") == ports_with_bfd(
            stack
        )

    until(is_up, "all BFD sessions are up")


def devices(a: str, b: str, number: int = 1) -> list[str]:
    return [port.name for port in link_ports(NAME, *link_key(a, b, number))]


@contextmanager
def dropping(names: Iterable[str]) -> Iterator[None]:
    """Make devices drop every frame that they send, while they keep their carrier."""
    names = list(names)
    for name in names:
        run("tc", "qdisc", "replace", "dev", name, "root", "pfifo", "limit", "0")
    try:
        yield
    finally:
        for name in names:
            run("tc", "qdisc", "del", "dev", name, "root")


@contextmanager
def holding(stack: Stack, a: str, b: str) -> Iterator[None]:
    """Hold a link down through the API, even if that splits a network."""
    path = f"/links/{NAME}/{a}/{b}/hold"
    with stack.http() as http:
        http.put(path, params={"allow_split": True}).raise_for_status()
        try:
            yield
        finally:
            http.delete(path).raise_for_status()


def bfd_down_frame(source_mac: str, destination_mac: str) -> bytes:
    """Return a BFD packet that ends any session which takes it (RFC 5880 section 6.8.6)."""
    message = struct.pack("!BBBB5I", 0x20, 0x40, 3, 24, 7, 0, 10**6, 10**6, 0)
    datagram = frames.udp(49152, 3784, message)
    return frames.ipv4(source_mac, destination_mac, "10.1.0.1", "10.1.0.2", 17, datagram, ttl=255)


def link_faults(stack: Stack) -> dict[str, str]:
    """Return the health of each faulty link, by its name."""
    faults = stack.get("/health?kind=link&faults=true")
    return {fault["cause"].removeprefix(f"link:{NAME}/"): fault["health"] for fault in faults}
