"""The work for table Member follows the changed rows, and has the same result as a new replica."""

from random import Random

import pytest

from tests.support.database.clients import Client, Open, connect
from tests.support.database.intent_server import IntentServer, unclustered_server
from tests.support.waiting import until
from vswitchctl.drivers.ovsidl.rows import PlainColumns
from vswitchctl.intent.joined_nics import rows as joined_nic_rows
from vswitchctl.intent.joined_nics.notes import read_notes
from vswitchctl.intent.joined_nics.rows import JoinedNicsCommand
from vswitchctl.intent.reports.own_rows import read_joined_nics
from vswitchctl.intent.topologies.tables import MEMBER
from vswitchctl.model.document.interfaces import JoinedInterface
from vswitchctl.model.state.joined_nics import JoiningNic
from vswitchctl.topology.load import load_text

__all__ = ["connect"]

server = unclustered_server

SITE = """
name: site
hosts: {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}}
networks: {web: {subnets: [10.1.0.0/24], libvirt: true, portgroups: {default: {acls: web}}}}
nodes: {br1: {kind: bridge, host: hv1}, br2: {kind: bridge, host: hv2}}
links: [{ends: [br1, br2], encryption: none}]
acls: {web: [{direction: out, action: allow}]}
"""


def nic(number: int, name: str = "") -> JoiningNic:
    return JoiningNic("site", "web", "", f"u-{number}", name or f"vm{number}", f"52:54:00:00:00:{number:02x}")


def host_with(connect: Open, count: int) -> tuple[Client, list[JoiningNic]]:
    client, nics = connect(host="hv1"), [nic(number) for number in range(count)]
    client.write(load_text(SITE).require(), {})
    for _ in range(2):
        client.report_joined_nics(nics)
    return client, nics


def decoded(client: Client) -> tuple[object, object]:
    with client._reading():
        tables = client._replica.tables
        return read_joined_nics(tables), {name: notes.all for name, notes in read_notes(tables).items()}


def test_one_more_vm_decodes_and_builds_only_its_own_rows(
    connect: Open, monkeypatch: pytest.MonkeyPatch
) -> None:
    client, nics = host_with(connect, 30)
    rows, built, plain, init = set(), [], PlainColumns.plain, JoinedInterface.__init__

    def read(self, name):
        if self._table.name == MEMBER:
            rows.add(id(self))
        return plain(self, name)

    monkeypatch.setattr(PlainColumns, "plain", read)
    monkeypatch.setattr(JoinedInterface, "__init__", lambda self, **keys: built.append(init(self, **keys)))
    client.report_joined_nics([*nics, nic(30)])
    assert len(client.read()["site"].joined_nics) == 31
    assert len(rows) == 6, "the NIC and its five locks"
    assert len(built) == 1


def test_the_start_of_a_vm_neither_allocates_nor_judges_claims(
    connect: Open, monkeypatch: pytest.MonkeyPatch
) -> None:
    client, nics = host_with(connect, 5)
    monkeypatch.setattr(joined_nic_rows, "Claims", lambda *_: pytest.fail("the rows were calculated again"))
    client.report_joined_nics(nics, running={"u-3"})


@pytest.mark.parametrize("seed", range(3))
def test_a_host_wants_the_same_rows_as_after_a_restart(
    connect: Open, server: IntentServer, seed: int
) -> None:
    random, hosts = Random(seed), {"hv1": host_with(connect, 3)[0], "hv2": connect(host="hv2")}
    for step in range(12):
        name, client = random.choice(sorted(hosts.items()))
        if step % 4 == 3:
            where = [["domain", "==", f"u-{random.randrange(5)}"]]
            server.transact({"op": "update", "table": MEMBER, "where": where, "row": {"name_rank": step}})
        fresh = connect(host=name)
        until(lambda: decoded(client) == decoded(fresh), "both replicas have the same rows")  # noqa: B023
        nics = [nic(number, random.choice(["", "", "twin"])) for number in random.sample(range(5), 3)]
        for running in ((), [one.domain for one in nics]):
            wanted = []
            for replica in (client, connect(host=name)):
                with replica._reading():
                    command = JoinedNicsCommand(replica._replica, name, nics, (), running)
                    notes = read_notes(replica._replica.tables)
                    rows = command._desired(notes)
                    wanted.append((rows, command._desired_notes(rows, notes)))
            assert wanted[0] == wanted[1]
        client.report_joined_nics(nics, running=running)


def test_rows_that_the_library_discards_without_events_are_forgotten(connect: Open) -> None:
    """The library does that when a server sends the whole database again."""
    client, _ = host_with(connect, 2)
    assert all(decoded(client))
    with client._reading():
        client._replica.tables[MEMBER].rows.clear()
    assert decoded(client) == ({}, {})
