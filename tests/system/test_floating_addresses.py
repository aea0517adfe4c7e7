"""Addresses that move between machines, reached from behind a gateway: real packets on three bridges."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.commands import inside
from tests.support.daemon.stack import Stack
from tests.support.daemon.traces import traced
from tests.support.scenarios.acl import SILENCE, ask, pings, server
from tests.support.scenarios.virtual_ips import (
    FLOATING,
    TOPOLOGY,
    announce,
    holding,
    reaches_soon,
)
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

VRRP_MAC, VRRP = "00:00:5e:00:01:07", "10.1.0.107"

CLIENTS = ("near", "far")
"""One is on the bridge of `lb1`, the other on one where `web` has no interface."""


@contextlib.contextmanager
def applied(stack: Stack, file: Path, data: Any) -> Iterator[Stack]:
    file.write_text(yaml.safe_dump(data, sort_keys=False))
    stack.apply(file)
    try:
        for client in CLIENTS:
            until_pinged(client, "fd00:1::11", "IPv6 addresses are usable (RFC 4862)")
        yield stack
    finally:
        stack.cli("destroy", "floating", "--yes")


@pytest.fixture
def pair(stack: Stack, tmp_path: Path) -> Iterator[Stack]:
    """Two machines that are allowed the same addresses."""
    with applied(stack, tmp_path / "floating.yaml", yaml.safe_load(TOPOLOGY)):
        yield stack


@pytest.mark.parametrize("version", FLOATING)
def test_clients_follow_an_address_that_is_announced(pair: Stack, version: int) -> None:
    address = FLOATING[version]
    for holder in ("lb1", "lb2", "lb1"):
        with holding(holder, address):
            for client in CLIENTS:
                reaches_soon(client, address)
                said = traced(pair, client, address)["sentence"]
                assert said == (
                    f"the network delivers the packet from {client}:eth0 to the port of {holder}:eth0, which "
                    f"currently has virtual IP {address}, and would carry a reply"
                )
    assert not pings("far", address, SILENCE)


@pytest.mark.parametrize("version", FLOATING)
def test_a_holder_that_was_never_heard_is_asked_for(pair: Stack, version: int) -> None:
    address = FLOATING[version]
    said = traced(pair, "far", address)
    assert (said["forth"]["verdict"], said["back"]) == ("unknown", None)
    assert said["sentence"] == (
        "far:eth0 can reach lb1:eth0 or lb2:eth0; the gateway has not yet learned the MAC address of "
        f"virtual IP {address}"
    )
    with holding("lb2", address, silent=True):
        for client in CLIENTS:
            until_pinged(client, address, "the gateway asks once a packet goes there")


def test_an_allowed_address_beyond_the_subnets_is_no_virtual_ip(stack: Stack, tmp_path: Path) -> None:
    data = yaml.safe_load(TOPOLOGY)
    data["nodes"]["other"]["interfaces"]["eth0"]["allowed"] = [{"ip": "192.0.2.0/24"}]
    data["routers"]["red"]["routes"] = [{"to": "192.0.2.0/24", "via": "10.1.0.11"}]
    with applied(stack, tmp_path / "floating.yaml", data):
        said = traced(stack, "far", "192.0.2.7")
        assert (said["forth"]["verdict"], said["forth"]["reached"]) == ("delivered", ["lb1:eth0"])
        assert "lb1:eth0 may not send from IP address 192.0.2.7" in said["back"]["sentence"]


@contextlib.contextmanager
def master(namespace: str) -> Iterator[None]:
    """As keepalived with `use_vmac`: a macvlan of the group's MAC has the address (RFC 5798 section 7.3)."""
    inside(
        *("ip", "link", "add", "name", "vrrp7", "link", "eth0", "address", VRRP_MAC),
        *("type", "macvlan", "mode", "private"),
        namespace=namespace,
    )
    try:
        inside("ip", "link", "set", "vrrp7", "up", namespace=namespace)
        inside("ip", "address", "add", f"{VRRP}/32", "dev", "vrrp7", namespace=namespace)
        announce(namespace, VRRP, VRRP_MAC)
        yield
    finally:
        inside("ip", "link", "del", "vrrp7", namespace=namespace)


def test_a_virtual_mac_moves_with_its_address(pair: Stack) -> None:
    for holder in ("lb1", "lb2", "lb1"):
        with master(holder):
            for client in CLIENTS:
                reaches_soon(client, VRRP)
            assert (
                f"to the port of {holder}:eth0, which currently has virtual IP {VRRP}"
                in traced(pair, "far", VRRP)["sentence"]
            )


@pytest.mark.parametrize("version", FLOATING)
def test_an_address_that_one_interface_declares_moves_to_another(
    stack: Stack, tmp_path: Path, version: int
) -> None:
    data, address = yaml.safe_load(TOPOLOGY), FLOATING[version]
    first = data["nodes"]["lb1"]["interfaces"]["eth0"]
    first["ip"] += [f"{FLOATING[4]}/32", f"{FLOATING[6]}/128"]
    del first["allowed"]
    with applied(stack, tmp_path / "floating.yaml", data):
        for client in CLIENTS:
            assert pings(client, address), "at the interface that declares it, unasked"
        assert stack.json("verify", "floating")["differences"] == []
        inside(
            "ip", "address", "del", f"{address}/{128 if version == 6 else 32}", "dev", "eth0", namespace="lb1"
        )
        with holding("lb2", address):
            for client in CLIENTS:
                reaches_soon(client, address)
            assert stack.json("verify", "floating")["differences"] == [], "lb1 has another address"


@pytest.mark.parametrize("version", FLOATING)
def test_only_an_allowed_interface_takes_it_over(stack: Stack, tmp_path: Path, version: int) -> None:
    data, address = yaml.safe_load(TOPOLOGY), FLOATING[version]
    for checked in (True, False):
        data["nodes"]["other"]["interfaces"]["eth0"]["port_security"] = checked
        with applied(stack, tmp_path / "floating.yaml", data), holding("lb1", address):
            reaches_soon("far", address)
            with holding("other", address):
                for client in CLIENTS:
                    said = traced(stack, client, address)["sentence"]
                    assert f"to the port of lb1:eth0, which currently has virtual IP {address}" in said
                    assert pings(client, address)


def test_acls_of_the_holder_hold(stack: Stack, tmp_path: Path) -> None:
    data = yaml.safe_load(TOPOLOGY)
    data["acls"] = {
        "lb": [
            {
                "direction": "in",
                "action": "allow",
                "protocol": "tcp",
                "ports": [80],
                "from": {"network": "office"},
            },
            {"direction": "in", "action": "allow", "protocol": "icmpv6"},
        ]
    }
    for name in ("lb1", "lb2"):
        data["nodes"][name]["interfaces"]["eth0"]["acls"] = "lb"
    with applied(stack, tmp_path / "floating.yaml", data):
        for holder in ("lb1", "lb2"):
            with holding(holder, FLOATING[4], silent=True), server(holder, 80, 81):
                announce(holder, FLOATING[4])
                assert ask("far", FLOATING[4], 80) == "question"
                assert ask("far", FLOATING[4], 81, patience=SILENCE) == "silence"


def test_the_switch_follows_without_the_daemon(pair: Stack) -> None:
    with holding("lb1", FLOATING[4]):
        reaches_soon("far", FLOATING[4])
    pair.kill_daemon()
    try:
        with holding("lb2", FLOATING[4]):
            reaches_soon("far", FLOATING[4])
    finally:
        pair.cli("up")


def test_a_route_follows_its_next_hop(stack: Stack, tmp_path: Path) -> None:
    """Two firewalls with one address, and a network behind them."""
    data = yaml.safe_load(TOPOLOGY)
    data["routers"]["red"]["routes"] = [{"to": "10.9.0.0/24", "via": FLOATING[4]}]
    for name in ("lb1", "lb2"):
        allowed = data["nodes"][name]["interfaces"]["eth0"]["allowed"]
        data["nodes"][name]["interfaces"]["eth0"]["allowed"] = [*allowed, {"ip": "10.9.0.0/24"}]
    with applied(stack, tmp_path / "floating.yaml", data):
        for name in ("lb1", "lb2"):
            inside("ip", "address", "add", "10.9.0.1/32", "dev", "eth0", namespace=name)
        said = traced(stack, "far", "10.9.0.1")["sentence"]
        assert said.startswith(f"lost while the packet travels to next hop {FLOATING[4]}: "), (
            "no firewall has the address"
        )
        for holder in ("lb1", "lb2"):
            with holding(holder, FLOATING[4]):
                for client in CLIENTS:
                    reaches_soon(client, "10.9.0.1")
                until(
                    lambda: traced(stack, "far", "10.9.0.1")["forth"]["fault"] is None, "the next hop replies"
                )
                said = traced(stack, "far", "10.9.0.1")["sentence"]
                assert said == (
                    f"the network delivers the packet from far:eth0 to the port of {holder}:eth0, and "
                    "would carry a reply if 10.9.0.1 answers"
                )
                assert (
                    f"{holder}:eth0"
                    in traced(stack, "far", f"{holder}:eth0", packet="ip_dst=10.9.0.1")["sentence"]
                )
