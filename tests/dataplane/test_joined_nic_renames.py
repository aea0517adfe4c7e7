"""A renamed VM stays under the rules that named it, on each host to which it moves, in a real database."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.database.clients import Client
from tests.support.database.joined_nic_hosts import JoinedNicHost
from tests.support.waiting import PATIENCE, until
from vswitchctl.model.state.domains import Domain, DomainInterface, ObservedDomains
from vswitchctl.model.state.intent import Stored
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.vm_references import named_ends
from vswitchctl.topology.resolved.references import vm_references

SITE = """
name: site
hosts: {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}}
networks:
  web: {subnets: 10.1.0.0/24, libvirt: true, addresses: {old: 10.1.0.77}, portgroups: {default: {acls: web}}}
nodes: {br1: {kind: bridge, host: hv1}, br2: {kind: bridge, host: hv2}}
links: [{ends: [br1, br2], encryption: none}]
acls:
  web: [{direction: in, action: deny, from: {interface: web/old}}, {direction: in, action: allow}]
"""

Hosts = list[JoinedNicHost]


@pytest.fixture
def hosts(intent_db_socket: Path) -> Iterator[Hosts]:
    with contextlib.ExitStack() as stack:
        both = []
        for name in ("hv1", "hv2"):
            client = Client(f"unix:{intent_db_socket}", host=name, timeout=PATIENCE)
            both.append(JoinedNicHost(name, stack.enter_context(contextlib.closing(client))))
        write(both, SITE)
        yield both


def write(hosts: Hosts, text: str) -> None:
    stored = hosts[0].store.write(load_text(text).require(), {})
    hosts[1].store.wait_for("site", stored.generation)


def define(host: JoinedNicHost, **numbers: int) -> None:
    """Give a host these running VMs. The number of a VM stands for its UUID and its MAC address."""
    domains = []
    for name, number in numbers.items():
        nic = DomainInterface(f"52:54:00:00:00:0{number}", "network", source="web")
        domains.append(Domain("qemu:///system", name, f"uuid-{number}", "running", True, (nic,)))
    host.observed = ObservedDomains(tuple(domains))


def settle(hosts: Hosts) -> Stored:
    for host in hosts * 3:
        host.report()
        until(lambda: len({one.store.read()["site"].joined_nics for one in hosts}) == 1, "the hosts agree")
    return hosts[1].store.read()["site"]


def matched(stored: Stored, name: str) -> list[int]:
    return [int(end[-1]) for end in named_ends(stored.topology, f"web/{name}")]


def addresses(stored: Stored) -> list[tuple[str, str]]:
    return [(nic.host, nic.ip) for nic in stored.joined_nics]


def test_both_names_follow_a_vm_to_another_host_until_the_file_drops_the_former(hosts: Hosts) -> None:
    define(hosts[0], old=1)
    settle(hosts)
    define(hosts[0], new=1)
    stored = settle(hosts)
    assert matched(stored, "old") == matched(stored, "new") == [1]
    assert not stored.refused_claims and not stored.refused_nics

    define(hosts[1], new=1)
    settle(hosts)
    define(hosts[0])
    stored = settle(hosts)
    assert matched(stored, "old") == matched(stored, "new") == [1]
    assert addresses(stored) == [("hv2", "10.1.0.77/24")]

    write(hosts, SITE.replace("old", "new"))
    stored = hosts[1].store.read()["site"]
    assert matched(stored, "new") == [1] and not stored.refused_nics, "even before the host reports again"
    stored = settle(hosts)
    assert matched(stored, "old") == [] and matched(stored, "new") == [1]
    assert addresses(stored) == [("hv2", "10.1.0.77/24")]


@pytest.mark.parametrize(("renamed", "holder"), [(0, 2), (1, 1)], ids=["the original", "the duplicate"])
def test_renaming_a_namesake_ends_the_conflict(hosts: Hosts, renamed: int, holder: int) -> None:
    define(hosts[0], old=1)
    settle(hosts)
    define(hosts[1], old=2)
    settle(hosts)
    define(hosts[renamed], new=renamed + 1)
    stored = settle(hosts)
    (reference,) = vm_references(stored.declared, stored.joined_nics)
    assert matched(stored, "old") == [holder] and not reference.rivals


def test_a_successor_on_another_host_gets_the_former_name(hosts: Hosts) -> None:
    define(hosts[0], old=1)
    settle(hosts)
    define(hosts[0], new=1)
    settle(hosts)
    define(hosts[1], old=2)
    stored = settle(hosts)
    assert matched(stored, "old") == [2] and matched(stored, "new") == [1]
    assert ("hv2", "10.1.0.77/24") in addresses(stored)


def test_a_renamed_vm_takes_its_new_name_from_no_other_vm(hosts: Hosts) -> None:
    define(hosts[0], old=1)
    settle(hosts)
    define(hosts[1], admin=2)
    settle(hosts)
    define(hosts[0], admin=1)
    stored = settle(hosts)
    assert matched(stored, "old") == [1] and matched(stored, "admin") == [2]


def test_beside_the_previous_release_a_vm_keeps_only_its_former_name(hosts: Hosts) -> None:
    define(hosts[0], old=1)
    before = settle(hosts).joined_nics
    hosts[0]._read_versions = lambda: ["0.14.0", "0.15.0"]
    define(hosts[0], new=1)
    assert settle(hosts).joined_nics == before
