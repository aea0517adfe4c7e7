"""The hosts agree on the domain that NETWORK/DOMAIN matches, in a real database."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.database.clients import Client
from tests.support.waiting import PATIENCE, until
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.state.joined_nics import JoiningNic
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.vm_references import named_ends
from vswitchctl.topology.resolved.references import vm_references

SITE = """
name: site
hosts: {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}}
tenants: {shop: {}}
networks:
  web:
    tenant: shop
    subnets: [10.1.0.0/24]
    libvirt: true
    portgroups: {default: {acls: web}, lb: {allowed: [{ip: 10.1.0.100}, {mac: "00:00:5e:00:01:07"}]}}
nodes: {br1: {kind: bridge, host: hv1}, br2: {kind: bridge, host: hv2}}
links: [{ends: [br1, br2], encryption: none}]
acls:
  web:
    - {direction: in, action: allow, from: {interface: web/web1}}
    - {direction: in, action: allow, from: {portgroup: web/lb}}
"""

Hosts = list[IntentDatabase]


def nic(number: int, name: str = "web1") -> JoiningNic:
    return JoiningNic("site", "web", "", f"uuid-{number}", name, f"52:54:00:00:00:{number:02x}")


def connect(socket: Path, host: str) -> contextlib.closing[IntentDatabase]:
    return contextlib.closing(Client(f"unix:{socket}", host=host, timeout=PATIENCE))


@pytest.fixture
def hosts(intent_db_socket: Path) -> Iterator[Hosts]:
    with connect(intent_db_socket, "hv1") as first, connect(intent_db_socket, "hv2") as second:
        first.write(load_text(SITE).require(), {})
        second.wait_until(lambda stored: stored is not None, "site")
        yield [first, second]


def report(hosts: Hosts, reporter: int, *nics: JoiningNic) -> list[str]:
    """Report the NICs of one host. Return the holder of the name and its rivals, on which all hosts agree."""
    hosts[reporter].report_joined_nics(nics)
    until(lambda: len({host.read()["site"].joined_nics for host in hosts}) == 1, "all hosts have the rows")
    stored = hosts[0].read()["site"]
    (reference,) = vm_references(stored.declared, stored.joined_nics)
    holders = [] if reference.member is None else [reference.member]
    for host in hosts:
        ends = named_ends(host.read()["site"].topology, "web/web1")
        assert [end.partition(":")[2] for end in ends] == [holder.mac for holder in holders]
    return [member.domain for member in (*holders, *reference.rivals)]


def test_the_new_keys_are_stored(hosts: Hosts) -> None:
    assert hosts[1].read()["site"].topology == load_text(SITE).require()


def test_an_older_vm_that_is_renamed_waits_for_the_name(hosts: Hosts, intent_db_socket: Path) -> None:
    assert report(hosts, 0, nic(1, "oldest"), nic(2, "older")) == []
    assert report(hosts, 1, nic(3)) == ["uuid-3"]
    assert report(hosts, 0, nic(1, "oldest"), nic(2)) == ["uuid-3", "uuid-2"]
    assert report(hosts, 0, nic(1), nic(2)) == ["uuid-3", "uuid-2", "uuid-1"]
    with connect(intent_db_socket, "hv2") as restarted:
        assert report([hosts[0], restarted], 1, nic(3)) == ["uuid-3", "uuid-2", "uuid-1"]
    assert report(hosts, 1, nic(3, "retired")) == ["uuid-2", "uuid-1"]
    assert report(hosts, 0, nic(1), nic(2)) == ["uuid-2", "uuid-1"]
    assert report(hosts, 1, nic(3)) == ["uuid-2", "uuid-1", "uuid-3"]


def test_the_name_stays_with_a_vm_that_moves_or_gets_another_nic(hosts: Hosts) -> None:
    report(hosts, 1, nic(1, "older"))
    report(hosts, 0, nic(2))
    assert report(hosts, 1, nic(1)) == ["uuid-2", "uuid-1"]
    assert report(hosts, 1, nic(1), nic(2)) == ["uuid-2", "uuid-1"]
    assert report(hosts, 0) == ["uuid-2", "uuid-1"]
    assert report(hosts, 1, nic(1), nic(2)._replace(mac="52:54:00:00:00:99")) == ["uuid-2", "uuid-1"]
    assert report(hosts, 1, nic(1)) == ["uuid-1"]
