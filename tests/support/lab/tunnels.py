"""Builds and applies a topology whose hosts are joined by tunnels."""

from pathlib import Path
from typing import Any

from tests.support.lab.segment import HOSTS, Host
from tests.support.waiting import until


def topology(underlay: str, encapsulation: str, spine: bool = False) -> dict[str, Any]:
    """A bridge and an endpoint on each host. underlay: '192.0.2.{}/24', for the host's number.

    spine: instead of a full mesh, the first host has a tunnel to each other one.
    """
    nodes: dict[str, Any] = (
        {} if spine else {"fabric": {"kind": "overlay", "encapsulation": encapsulation, "encryption": "none"}}
    )
    links = []
    for number, host in enumerate(HOSTS, 1):
        addresses = [f"10.1.0.{number}/24", f"fd00:1::{number}/64"]
        interfaces = {"eth0": {"network": "web", "ip": addresses}}
        nodes[f"br-{number}"] = {"kind": "bridge", "host": host}
        nodes[f"web{number}"] = {"kind": "namespace", "tenant": "red", "interfaces": interfaces}
        links.append({"ends": [f"br-{number}", f"web{number}:eth0"]})
        if not spine:
            links.append({"ends": [f"br-{number}", "fabric"]})
        elif number > 1:
            links.append({"ends": ["br-1", f"br-{number}"], "kind": encapsulation, "encryption": "none"})
    return {
        "name": "net",
        "hosts": {
            host: {"address": underlay.format(number), "underlay": "eth1"}
            for number, host in enumerate(HOSTS, 1)
        },
        "tenants": {"red": {}},
        "networks": {"web": {"tenant": "red", "subnets": ["10.1.0.0/24", "fd00:1::/64"]}},
        "nodes": nodes,
        "links": links,
    }


def apply(hosts: dict[str, Host], file: Path, name: str = "net", *, working: bool = True) -> None:
    """From the first host; returns once each has its part, and its tunnels work, where they can."""
    hosts["hv1"].apply(file)
    for host in hosts.values():
        until(lambda host=host: host.in_sync(name), f"{host.name} is in sync")  # type: ignore[misc]
    for host in hosts.values() if working else ():
        until(lambda host=host: not host.waiting_tunnels(), f"tunnels of {host.name} work")  # type: ignore[misc]
