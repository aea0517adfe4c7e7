"""A restore into a real database, whose hosts are clients that report their VMs."""

import contextlib
import json
import socket
from itertools import permutations

import pytest

from tests.support.database import cluster_hosts
from tests.support.database.clients import SECONDS, Client, lans
from tests.support.promises.releases import database_folders
from tests.support.waiting import until
from vswitchctl.daemon.host_name import settle_name
from vswitchctl.drivers.processes.database_copy import DATABASE, read_rows, read_schema, transact
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.errors import UserError
from vswitchctl.hosts.membership.store import RosterStore
from vswitchctl.intent.copies.restore import Restore
from vswitchctl.model.state.joined_nics import JoiningNic
from vswitchctl.model.state.migrated_vms import CLUSTER, Move
from vswitchctl.model.views.tokens import Role, StoredToken
from vswitchctl.settings import Settings
from vswitchctl.topology.load import load_text

TOPOLOGY = """
name: site
hosts: [hv1, hv2]
networks: {web: {subnets: 10.1.0.0/29, libvirt: true}}
nodes:
  br1: {kind: bridge, host: hv1}
  br2: {kind: bridge, host: hv2}
"""
ADDRESSES = 6
"""The subnet has room for so many NICs, so that most of them compete for the same address."""


def nic(number):
    return JoiningNic("site", "web", "", f"uuid-{number}", f"vm{number}", f"52:54:00:00:00:{number:02x}")


def namespaces(count):
    interface = "{eth0: {network: web, ip: auto}}"
    return "".join(
        f"  ns{number}: {{kind: namespace, bridge: br1, movable: true, interfaces: {interface}}}\n"
        for number in range(count)
    )


class Site:
    """The database of hv1. Each call uses a new client, which has therefore seen all earlier writes."""

    def __init__(self, server):
        self.server = server
        server.embedded.up_intent()

    def on(self, host):
        address = f"192.0.2.{host[2:]}:6644"
        return contextlib.closing(Client(self.server.remote, host=host, address=address, timeout=SECONDS))

    def apply(self, text=TOPOLOGY):
        with self.on("hv1") as client:
            return client.write(load_text(text, "yaml").require(), {})

    def report(self, host, numbers):
        with self.on(host) as client:
            client.register()
            client.report_joined_nics([nic(number) for number in numbers])

    def join(self, host, *numbers):
        """Define the VMs on a host one after the other."""
        for count in range(len(numbers)):
            self.report(host, numbers[: count + 1])

    def rows(self, table):
        return read_rows(self.server.remote, read_schema(self.server.remote, DATABASE), [table])[table]

    def addresses(self):
        return {row["name"]: row["ip"] for row in self.rows("Member").values() if row["network"]}

    def backup(self, file):
        self.server.upkeep.backup(file)
        return file

    def restore(self, file, **options):
        return Restore(self.server.settings, file, **options).run()[1]


@pytest.fixture
def old():
    with cluster_hosts.hosts(1) as (server,):
        site = Site(server)
        site.apply()
        yield site


@pytest.fixture
def fresh():
    with cluster_hosts.hosts(1) as (server,):
        yield Site(server)


@pytest.fixture
def file(tmp_path):
    return tmp_path / "backup.db"


def test_vms_get_their_addresses_in_another_order_and_on_other_hosts(old, fresh, file):
    old.join("hv1", 1, 2, 3)
    old.join("hv2", 4, 5, 6)
    fresh.apply()
    fresh.join("hv1", 6, 5, 4, 3, 2, 1)
    assert fresh.addresses() != old.addresses(), "without a restore, the order must matter"
    fresh.report("hv1", ())

    result = fresh.restore(old.backup(file))

    assert {one.vm: one.addresses[0] for one in result.reserved} == old.addresses()
    fresh.report("hv1", ())
    fresh.join("hv1", 6, 5, 4)
    fresh.join("hv2", 3, 2, 1)
    assert fresh.addresses() == old.addresses()


def test_reserved_addresses_survive_new_vms_new_nodes_and_another_restore(old, fresh, file, tmp_path):
    old.join("hv1", 1, 2, 3)
    fresh.restore(old.backup(file))
    fresh.restore(fresh.backup(tmp_path / "second.db"))
    fresh.apply(TOPOLOGY + namespaces(2))
    fresh.join("hv2", 9)
    fresh.join("hv1", 3, 2, 1)
    assert fresh.addresses().items() > old.addresses().items()


def test_a_node_takes_a_reserved_address_if_no_other_is_free(old, fresh, file):
    old.join("hv1", *range(ADDRESSES))
    fresh.restore(old.backup(file))
    stored = fresh.apply(TOPOLOGY + namespaces(1))
    assert stored.topology.interface("ns0:eth0").ip[0] in old.addresses().values()


def test_a_vm_that_has_lost_its_reservation_displaces_no_other_vm(old, fresh, file):
    old.join("hv1", *range(ADDRESSES))
    fresh.restore(old.backup(file))
    fresh.join("hv2", ADDRESSES)
    (taken,) = fresh.addresses().values()
    (loser,) = (name for name, address in old.addresses().items() if address == taken)

    fresh.join("hv1", *sorted(range(ADDRESSES), key=lambda number: nic(number).name != loser))

    assert fresh.addresses().items() >= {**old.addresses(), loser: ""}.items()


@pytest.mark.parametrize("kept_bytes", [100, -100])
def test_a_truncated_backup_is_refused(old, file, kept_bytes):
    file.write_bytes(old.backup(file).read_bytes()[:kept_bytes])
    with pytest.raises(UserError, match=f"cannot read the backup {file}"):
        old.restore(file)


def test_a_restore_leaves_the_rows_and_locks_of_running_vms_alone(old, file):
    old.join("hv1", 1, 2)
    old.backup(file)
    old.join("hv2", 3)
    members, hosts = old.rows("Member"), old.rows("Host")
    assert old.restore(file).reserved == []
    assert (old.rows("Member"), old.rows("Host")) == (members, hosts)


@pytest.mark.parametrize("order", list(permutations(range(1, ADDRESSES + 1)))[-1::-300], ids=str)
def test_vms_that_came_back_before_the_restore_get_their_addresses(old, fresh, file, order):
    old.join("hv1", *range(1, ADDRESSES + 1))
    fresh.apply()
    fresh.join("hv2", *order)
    wrong = dict(fresh.addresses().items() - old.addresses().items())

    warnings = fresh.restore(old.backup(file)).warnings

    fresh.report("hv2", order)
    assert fresh.addresses() == old.addresses()
    assert {text.split()[0] for text in warnings if "gets its former address" in text} == set(wrong)


def test_a_new_vm_keeps_its_address_and_the_restore_names_the_loser(old, fresh, file):
    old.join("hv1", *range(1, ADDRESSES + 1))
    fresh.apply()
    fresh.join("hv2", 9)
    taken = fresh.addresses()
    (loser,) = (name for name, address in old.addresses().items() if address == taken["vm9"])

    result = fresh.restore(old.backup(file))

    assert fresh.addresses() == taken
    assert {one.vm for one in result.reserved} == old.addresses().keys() - {loser}
    assert any(text.startswith(loser) and "because vm9 " in text for text in result.warnings)


def test_a_refused_claim_in_the_backup_reserves_nothing(old, fresh, file):
    old.join("hv1", 1)
    old.report("hv2", ())
    (row,) = (row for row in old.rows("Member").values() if row["network"])
    forged = row | {"host": "hv2", "domain": "uuid-0", "name": "thief", "mac": nic(0).mac, "since": -9}
    transact(old.server.remote, DATABASE, [{"op": "insert", "table": "Member", "row": forged}])
    assert [one.vm for one in fresh.restore(old.backup(file)).reserved] == ["vm1"]


def test_reports_of_lost_hosts_are_not_restored(old, fresh, file):
    for host in ("hv1", "hv2"):
        with old.on(host) as client:
            client.register()
            client.report("site", 1, "in-sync", "")
    key = {"op": "insert", "table": "Tunnel_Key", "row": {"host": "hv2", "public_key": "lost"}}
    transact(old.server.remote, DATABASE, [key])
    with fresh.on("hv1") as client:
        client.write(lans("later"), {})

    missing, destroyed = fresh.restore(old.backup(file)).warnings

    assert "not part of this site yet: hv2." in missing and destroyed.endswith("does not have: later")
    assert fresh.rows("Applied") == fresh.rows("Host") == fresh.rows("Tunnel_Key") == {}


def test_only_declared_nodes_return_to_the_host_to_which_they_had_migrated(old, fresh, file):
    old.apply(TOPOLOGY + namespaces(1))
    old.join("hv1", 1)
    with old.on("hv1") as client:
        client.report_guests([Move("hv1", "site", node, 1, "hv2", "br1") for node in ("ns0", "vm1")], ())

    fresh.restore(old.backup(file))

    fresh.join("hv1", 1)
    with fresh.on("hv1") as client:
        assert client.read()["site"].moves == (Move(CLUSTER, "site", "ns0", 1, "hv2", "br1"),)


def test_a_vm_that_joins_during_the_restore_is_not_overlooked(old, fresh, file, monkeypatch):
    old.join("hv1", *range(1, ADDRESSES + 1))
    fresh.apply()
    pending = [lambda: fresh.join("hv2", 9)]

    def overtaken(*arguments):
        while pending:
            pending.pop()()
        return transact(*arguments)

    monkeypatch.setattr("vswitchctl.intent.copies.restore.transact", overtaken)
    assert len(fresh.restore(old.backup(file)).reserved) == ADDRESSES - 1


@pytest.mark.parametrize("release", database_folders(), ids=lambda folder: folder.name)
def test_the_database_of_each_release_runs_on_a_host_with_another_name(fresh, release, monkeypatch):
    unnamed = Settings(run_dir=fresh.server.settings.run_dir, state_dir=fresh.server.settings.state_dir)
    monkeypatch.setattr(socket, "gethostname", lambda: "replacement")
    restoring = Restore(unnamed.renewed(), release / "state/intent.db")
    _, planned = restoring.read_topologies()
    _, result = restoring.run()
    assert settle_name(unnamed.renewed(), is_standalone=True).host == result.host
    with fresh.on("hv1") as client:
        intent = until(client.read, "the topologies are there")
    for shown in release.glob("show-*.json"):
        stored = intent[json.loads(shown.read_text())["document"]["name"]]
        assert stored.concerns(result.host), result.warnings
        assert planned.decode(stored.topology.name).topology == stored.declared


def add_tokens(site, *names):
    with site.on("hv1") as client:
        for name in names:
            client.add_token(StoredToken(f"id-{name}", name, Role.ADMIN, digest=name, created=1))


def revoke(site, name):
    with site.on("hv1") as client:
        client.remove_token(f"id-{name}")


def token_names(site):
    return sorted(row["name"] for row in site.rows("Token").values())


def test_a_revoked_token_stays_revoked_and_undoing_the_restore_loses_no_other(old, file):
    add_tokens(old, "leaver", "monitoring")
    old.backup(file)
    revoke(old, "leaver")
    add_tokens(old, "later")
    previous, result = Restore(old.server.settings, file).run()
    assert (result.tokens, result.revoked_tokens) == (["monitoring"], ["leaver"])
    assert token_names(old) == ["monitoring"]
    old.restore(file)
    assert token_names(old) == ["monitoring"]
    old.restore(previous)
    assert token_names(old) == ["later", "monitoring"]
    revoke(old, "later")
    old.restore(previous)
    assert token_names(old) == ["monitoring"]


def test_a_new_site_revives_no_token_unless_it_is_asked_to(old, fresh, file):
    add_tokens(old, "leaver", "monitoring")
    old.backup(file)
    revoke(old, "leaver")
    for _ in range(2):
        result = fresh.restore(file)
        assert (result.tokens, result.left_out_tokens) == ([], ["leaver", "monitoring"])
        assert token_names(fresh) == []
    assert fresh.restore(file, with_tokens=True).left_out_tokens == []
    assert token_names(fresh) == ["leaver", "monitoring"]


def test_a_new_site_gets_the_tokens_and_remembers_its_own_revocations(old, fresh, file):
    add_tokens(old, "a", "b", "c", "leaver")
    fresh.apply()
    fresh.restore(old.backup(file), with_tokens=True)
    assert token_names(fresh) == ["a", "b", "c", "leaver"]
    revoke(fresh, "leaver")
    fresh.restore(file)
    assert token_names(fresh) == ["a", "b", "c"]


def test_a_new_site_with_more_writes_than_the_lost_one_gets_the_tokens(old, fresh, file):
    add_tokens(old, "monitoring")
    add_tokens(fresh, *"abcdefgh")
    assert fresh.restore(old.backup(file), with_tokens=True).revoked_tokens == []
    assert token_names(fresh) == ["monitoring"]


def test_a_new_site_learns_the_revocations_of_the_lost_one_from_its_backup(old, fresh, file, tmp_path):
    add_tokens(old, "leaver", "monitoring")
    old.backup(file)
    revoke(old, "leaver")
    fresh.restore(old.backup(tmp_path / "later.db"))
    assert fresh.restore(file, with_tokens=True).revoked_tokens == ["leaver"]
    assert token_names(fresh) == ["monitoring"]


@pytest.mark.parametrize("later_writes", [0, 10])
def test_a_database_that_has_lost_its_end_knows_only_its_own_revocations(old, file, later_writes):
    add_tokens(old, "leaver")
    intact = old.server.file.read_bytes()
    add_tokens(old, "a", "b", "c")
    old.backup(file)
    old.server.embedded.down()
    old.server.file.write_bytes(intact)
    IntentServer(old.server.settings).mark.renew()
    old.server.embedded.up_intent()
    revoke(old, "leaver")
    add_tokens(old, *map(str, range(later_writes)))
    assert old.restore(file).left_out_tokens == ["a", "b", "c"]
    assert old.restore(file, with_tokens=True).revoked_tokens == ["leaver"]
    assert token_names(old) == ["a", "b", "c"]


def test_a_revocation_outlasts_the_records_of_a_cluster(old, fresh, file):
    add_tokens(old, "leaver")
    fresh.restore(old.backup(file), with_tokens=True)
    revoke(fresh, "leaver")
    RosterStore(fresh.server.settings).clear()
    assert fresh.restore(file).revoked_tokens == ["leaver"]


def test_a_token_that_has_ended_with_its_tenant_does_not_return_with_it(old, fresh, file, tmp_path):
    with old.on("hv1") as client:
        client.add_token(StoredToken("1", "customer", Role.VIEWER, digest="d", created=1, tenant="site"))
        old.backup(file)
        client.delete("site")
    assert old.restore(file).revoked_tokens == ["customer"]
    assert token_names(old) == []
    fresh.restore(old.backup(tmp_path / "later.db"))
    assert fresh.restore(file).revoked_tokens == ["customer"]
