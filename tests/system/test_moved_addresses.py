"""An address that an apply gives to another MAC is reached at once: neighbours' caches are changed.

Left alone, they would send to the former MAC until it ages, some 40 s.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import inside
from tests.support.daemon.stack import Stack
from tests.support.daemon.two_hosts import two_hosts
from tests.support.scenarios.outsiders import outsider
from tests.support.waiting import until
from vswitchctl.model.document.derived_macs import derived_mac

V4, V6 = "10.6.0.5", "2001:db8:6::5"
OLD, NEW = "02:00:00:00:06:0a", "02:00:00:00:06:0b"
NEIGHBOURS = ("mv-near", "mv-far", "mv-out", "mv-lan")
"""On each of two bridges, behind an uplink, and behind a Linux bridge."""


def machine(*ip: str, mac: str | None = None) -> dict[str, Any]:
    interface = {"network": "lan", "ip": ip} | ({"mac": mac} if mac else {})
    return {"kind": "namespace", "tenant": "red", "interfaces": {"eth0": interface}}


def document(*machines: tuple[str, str, str, bool], routed: bool = False) -> str:
    """machines: name, bridge, MAC, and whether it has the address. routed: the address is the gateway's."""
    nodes = {
        "mv-a": {"kind": "bridge"},
        "mv-b": {"kind": "bridge"},
        "mv-br": {"kind": "linux-bridge", "network": "lan"},
        "mv-wan": {"kind": "uplink", "interface": "mvwan0", "network": "lan"},
        "mv-near": machine("10.6.0.1/24", "2001:db8:6::1/64"),
        "mv-far": machine("10.6.0.2/24", "2001:db8:6::2/64"),
    }
    links = [("mv-a", "mv-b"), ("mv-br", "mv-b"), ("mv-wan", "mv-a"), ("mv-near:eth0", "mv-a")]
    links.append(("mv-far:eth0", "mv-b"))
    for number, (name, bridge, mac, has) in enumerate(machines, 50):
        nodes[name] = machine(*([f"{V4}/24", f"{V6}/64"] if has else [f"10.6.0.{number}/24"]), mac=mac)
        links.append((f"{name}:eth0", bridge))
    lan = {"tenant": "red", "subnets": ["10.6.0.0/24", "2001:db8:6::/64"]}
    return json.dumps(
        {
            "name": "moving",
            "tenants": {"red": {}},
            "networks": {"lan": lan | ({"gateway": [V4, V6]} if routed else {})},
            "routers": {"r": {"tenant": "red", "networks": ["lan"]}} if routed else {},
            "nodes": nodes,
            "links": [{"ends": ends} for ends in links],
        }
    )


@pytest.fixture
def outside(stack: Stack) -> Iterator[Stack]:
    with outsider("mv-out", "mvwan0", "10.6.0.3/24"):
        inside("ip", "addr", "add", "2001:db8:6::3/64", "dev", "eth0", "nodad", namespace="mv-out")
        yield stack
        stack.cli("destroy", "moving", "--yes")


def apply(stack: Stack, tmp_path: Path, text: str) -> None:
    file = tmp_path / "moving.json"
    file.write_text(text)
    stack.apply(file)


def known(neighbour: str, address: str) -> str:
    """The MAC to which a neighbour sends for the address, as `ip neigh` says it."""
    entries = json.loads(inside("ip", "-j", "neigh", "show", address, namespace=neighbour))
    return next((entry.get("lladdr", "") for entry in entries), "")


def answers(neighbour: str, address: str) -> bool:
    """One packet, once: what is lost is not sent again."""
    argv = ("ping", "-c", "1", "-W", "1", address)
    return " 0% packet loss" in inside(*argv, namespace=neighbour, check=False)


def meet(neighbours: tuple[str, ...], mac: str) -> None:
    for neighbour in neighbours:
        for address in (V4, V6):
            until(lambda: answers(neighbour, address), f"{neighbour} reaches {address}")  # noqa: B023
            assert known(neighbour, address) == mac


def follow(neighbours: tuple[str, ...], mac: str, stack: Stack) -> None:
    """Their caches change without a packet of theirs, and the first that they send arrives."""
    for neighbour in neighbours:
        for address in (V4, V6):
            until(
                lambda: known(neighbour, address) == mac,  # noqa: B023
                f"{neighbour} has {address} at {mac}\n{stack.log()}",
            )
            assert answers(neighbour, address), (neighbour, address)


def test_neighbours_follow_an_address_that_an_apply_moves(outside: Stack, tmp_path: Path) -> None:
    stack = outside
    one, two = ("mv-one", "mv-a", OLD), ("mv-two", "mv-b", NEW)
    apply(stack, tmp_path, document((*one, True), (*two, False)))
    with outsider("mv-lan", "mvlan0", "10.6.0.4/24", master="mv-br"):
        inside("ip", "addr", "add", "2001:db8:6::4/64", "dev", "eth0", "nodad", namespace="mv-lan")
        meet(NEIGHBOURS, OLD)
        apply(stack, tmp_path, document((*one, False), (*two, True)))
        follow(NEIGHBOURS, NEW, stack)
        # Another machine takes the place of one that an apply before removed.
        apply(stack, tmp_path, document())
        apply(stack, tmp_path, document(("mv-three", "mv-a", OLD, True)))
        follow(NEIGHBOURS, OLD, stack)
        # And a router's gateway takes it over, which every bridge answers for.
        apply(stack, tmp_path, document(routed=True))
        follow(NEIGHBOURS, derived_mac("moving", "gateway::lan"), stack)


def test_neighbours_on_all_hosts_follow(tmp_path: Path) -> None:
    def file(on: str) -> Path:
        interface = {"network": "lan", "ip": [f"{V4}/24", f"{V6}/64"], "mac": OLD if on == "br-1" else NEW}
        moving = {"kind": "namespace", "tenant": "red", "interfaces": {"eth0": interface}}
        links = [("mv-1:eth0", "br-1"), ("mv-2:eth0", "br-2"), (f"mv-on-{on}:eth0", on)]
        whole = {
            "name": "moving",
            "tenants": {"red": {}},
            "hosts": {f"hv{n}": {"address": f"192.0.2.{n}/24", "underlay": "under"} for n in (1, 2)},
            "networks": {"lan": {"tenant": "red", "subnets": ["10.6.0.0/24", "2001:db8:6::/64"]}},
            "nodes": {
                **{f"br-{n}": {"kind": "bridge", "host": f"hv{n}"} for n in (1, 2)},
                **{f"mv-{n}": machine(f"10.6.0.{n}/24", f"2001:db8:6::{n}/64") for n in (1, 2)},
                f"mv-on-{on}": moving,
            },
            "links": [{"ends": ["br-1", "br-2"], "encryption": "none"}, *({"ends": ends} for ends in links)],
        }
        path = tmp_path / "moving.json"
        path.write_text(json.dumps(whole))
        return path

    with two_hosts() as (first, second):
        first.apply(file("br-1"))
        meet(("mv-1", "mv-2"), OLD)
        second.apply(file("br-2"))
        follow(("mv-1", "mv-2"), NEW, first)
        first.cli("destroy", "moving", "--yes")
