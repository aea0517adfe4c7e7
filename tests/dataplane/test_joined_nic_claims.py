"""A host's certificate cannot claim a NIC that joined by its network's name on another host."""

import contextlib
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import run
from tests.support.database import cluster_hosts
from tests.support.database.clients import SECONDS, Client
from tests.support.database.cluster_hosts import Site
from tests.support.database.joined_nic_hosts import DOMAIN, MAC, JoinedNicHost
from tests.support.waiting import until
from vswitchctl.errors import Conflict, NotFound
from vswitchctl.features.libvirt_networks.health_members import libvirt_network_faults
from vswitchctl.hosts.recovery.dead_hosts import Liveness
from vswitchctl.intent.joined_nics.notes import LOCK, VETO, Note, veto_note
from vswitchctl.model.document.placement import placement
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.joined_nics import JoiningNic
from vswitchctl.model.state.migrated_vms import CLUSTER, Arrival, Move
from vswitchctl.topology.load import load_text
from vswitchctl.vms.recovery.finished_migrations import FinishedMigrations
from vswitchctl.vms.recovery.release import release_vm

TOPOLOGY = """
name: site
hosts: {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}, hv3: {address: 192.0.2.3}}
tenants: {shop: {}, other: {}}
networks:
  web:
    {tenant: shop, subnets: [10.1.0.0/24], libvirt: true, portgroups: {default: {acls: web}, open: {}}}
  lab: {tenant: other, libvirt: true}
nodes:
  br1: {kind: bridge, host: hv1}
  br2: {kind: bridge, host: hv2}
  br3: {kind: bridge, host: hv3}
  mesh: {kind: overlay, encryption: none}
links: [{ends: [br1, mesh]}, {ends: [br2, mesh]}, {ends: [br3, mesh]}]
acls: {web: [{direction: out, action: allow}]}
"""

OTHER_MAC, LOWEST = "52:54:00:00:00:99", -(1 << 63)
OTHER_VM = {"domain": "uuid-0", "name": "thief", "mac": OTHER_MAC, "ip": "", "zone": 9, "meter": 9}

FORGERIES: dict[str, dict[str, Any]] = {
    "same domain": {},
    "same domain in another port group": {"portgroup": "open", "ip": "10.1.0.250/24"},
    "another NIC of the domain": {"mac": OTHER_MAC, "ip": "10.1.0.250/24"},
    "same MAC": {**OTHER_VM, "mac": MAC},
    "same MAC for another tenant": {**OTHER_VM, "mac": MAC, "network": "lab"},
    "same MAC in upper case": {**OTHER_VM, "mac": "52:54:00:00:00:AB"},
    "same address": {name: value for name, value in OTHER_VM.items() if name != "ip"},
    "malformed address": {**OTHER_VM, "ip": "not an address"},
    "domain named by its name": {**OTHER_VM, "domain": "vm1", "mac": MAC},
}
"""The columns in which a forged row differs from the row of the real NIC."""


@dataclass
class Cluster:
    """Three hosts that reach the database with their certificates. The VM starts on hv3."""

    site: Site
    certificates: dict[str, Path]
    hosts: dict[str, JoinedNicHost]
    connect: Callable[[str], Client]
    member: Client

    def transact(self, host: str, *operations: dict[str, Any]) -> list[dict[str, Any]]:
        """Send operations with the certificate of a host, as a thief would."""
        files = {"private-key": "host.key", "certificate": "host.crt", "ca-cert": "ca.crt"}
        identity = [f"--{option}={self.certificates[host] / name}" for option, name in files.items()]
        request = json.dumps(["vswitchctl", *operations])
        replies: list[dict[str, Any]] = json.loads(
            run("ovsdb-client", *identity, "transact", self.site.members[0].gate, request)
        )
        return replies

    def rows(self) -> list[dict[str, Any]]:
        (reply,) = self.transact("hv1", {"op": "select", "table": "Member", "where": []})
        return list(reply["rows"])

    def forge(self, host: str, **columns: Any) -> None:
        """Insert a copy of the real NIC's row for another host, with the lowest possible `since`."""
        real = next(row for row in self.rows() if row["mac"] == MAC)
        row = {name: value for name, value in real.items() if not name.startswith("_")}
        row |= {"host": host, "since": LOWEST, **columns}
        assert "uuid" in self.transact(host, {"op": "insert", "table": "Member", "row": row})[0]

    def settle(self, *names: str) -> None:
        """Let the hosts react to one another until the table no longer changes."""
        for _ in range(10):
            before = sorted(map(str, self.rows()))
            for name in 2 * (names or tuple(self.hosts)):  # A waiting time ends in the second step.
                self.catch_up(self.hosts[name].store)
                self.hosts[name].report()
            if sorted(map(str, self.rows())) == before:
                return
        pytest.fail("the hosts keep rewriting their rows")

    def catch_up(self, store: Any) -> None:
        """Wait until a replica has the current rows. A write returns only after earlier updates."""
        for reason in ("first", "second"):
            store.report("site", 1, "applying", reason)

    def nic(self, store: Any) -> tuple[Any, ...]:
        """Return the host, the interfaces, the bridge and the zone of the VM, as a replica has them."""
        self.catch_up(store)
        stored, end = store.read()["site"], f"vm1:{MAC}"
        node = stored.topology.nodes["vm1"]
        bridges = [link.ends[1] for link in stored.topology.links if link.ends[0] == end]
        return node.host, node.domain, dict(node.interfaces), bridges, stored.zones.get(end)

    def everywhere(self, *names: str) -> list[tuple[Any, ...]]:
        return [self.nic(self.hosts[name].store) for name in names or self.hosts]


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with cluster_hosts.site(1) as made:
        yield made


@pytest.fixture
def cluster(site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    monkeypatch.setattr("vswitchctl.features.libvirt_networks.joined_nic_reports.SETTLED", 0.0)
    names = ("hv1", "hv2", "hv3")
    certificates = {name: site.hosts.issue(tmp_path / name, name) for name in names}
    with contextlib.ExitStack() as stack:

        def connect(name: str) -> Client:
            client = Client(site.gates, host=name, pki_dir=certificates[name], timeout=SECONDS, only_own=True)
            stack.callback(client.close)
            client.wait_for("site")
            return client

        remote = site.members[0].remote
        operator = stack.enter_context(contextlib.closing(Client(remote, host="hv1", timeout=SECONDS)))
        operator.write(load_text(TOPOLOGY).require(), {})
        hosts = {name: JoinedNicHost(name, connect(name)) for name in names}
        hosts["hv3"].set_state("running")
        made = Cluster(site, certificates, hosts, connect, operator)
        made.settle()
        yield made
        wipe = [{"op": "delete", "table": table, "where": []} for table in ("Member", "Move")]
        run("ovsdb-client", "transact", remote, json.dumps(["vswitchctl", *wipe]))


@pytest.mark.parametrize(
    "forgery",
    [pytest.param(name, marks=[pytest.mark.ci] if name == "same domain" else []) for name in FORGERIES],
)
def test_a_forged_row_changes_nothing_and_is_reported(cluster: Cluster, forgery: str) -> None:
    before = cluster.everywhere()
    assert before[0][0] == "hv3"
    cluster.forge("hv1", **FORGERIES[forgery])
    assert cluster.everywhere() == before, "before the VM's host has reacted"
    cluster.settle("hv2", "hv3")
    assert cluster.everywhere() == before
    assert cluster.nic(cluster.connect("hv2")) == before[0], "for a daemon that starts later"
    faults = libvirt_network_faults(cluster.hosts["hv3"].store.read(), "hv3", ObservedDomains())
    assert any("host 'hv1'" in fault.reason or "nodes/thief" in fault.reason for fault in faults)


@pytest.mark.parametrize("column", ["name", "zone"])
def test_a_nic_keeps_its_name_and_its_zone(cluster: Cluster, column: str) -> None:
    before = cluster.everywhere()
    cluster.forge("hv1", **{name: value for name, value in OTHER_VM.items() if name != column})
    assert cluster.everywhere() == before


def test_a_certificate_cannot_delete_or_replace_the_rows_of_another_host(cluster: Cluster) -> None:
    before = cluster.rows()
    for row in before:
        deletion = {"op": "delete", "table": "Member", "where": [["_uuid", "==", row["_uuid"]]]}
        insertion = {"op": "insert", "table": "Member", "uuid": row["_uuid"][1], "row": {"host": "hv1"}}
        assert cluster.transact("hv1", deletion) == [{"count": 0}]
        by_host = {**deletion, "where": [["host", "==", row["host"]]]}
        assert cluster.transact("hv1", by_host)[0]["error"] == "permission error"
        assert cluster.transact("hv1", insertion)[0]["error"] == "duplicate uuid"
    assert cluster.rows() == before


def test_a_daemon_cannot_take_a_vm_from_a_host_that_is_alive(cluster: Cluster) -> None:
    """hv1 runs a copy of the VM and gets no reply from hv3, so hv1 claims the VM as release 0.6.0 does."""
    before = cluster.everywhere()
    cluster.forge("hv1", since=1)
    cluster.catch_up(cluster.hosts["hv1"].store)
    cluster.hosts["hv1"].set_state("running")
    for _ in range(2):
        cluster.hosts["hv1"].report()
    cluster.settle("hv3")
    assert cluster.everywhere() == before
    assert cluster.nic(cluster.connect("hv2")) == before[0], "a new replica does not wait for a dispute"
    messages = [event.message for event in cluster.hosts["hv3"].journal.latest(10)]
    assert any(
        "host 'hv1' reports that it has NIC" in message and "this claim is refused" in message
        for message in messages
    )


@pytest.mark.ci
def test_the_cluster_reassigns_a_vm_and_its_old_host_does_not_get_it_back(cluster: Cluster) -> None:
    before, new_host = cluster.everywhere()[0], cluster.hosts["hv2"]
    arrival = Arrival("hv2", "site", "vm1", ported=False, running=True)
    new_host.store.report_guests([], [arrival])
    cluster.catch_up(cluster.member)
    assert not cluster.member.reassign_vm(arrival, "hv3"), "hv2 has not copied the addresses yet"
    new_host.set_state("running")
    cluster.settle("hv2")
    cluster.catch_up(cluster.member)
    assert not cluster.member.reassign_vm(arrival, "hv1"), "the VM does not belong to hv1"
    assert cluster.member.reassign_vm(arrival, "hv3")
    new_host.store.report_guests([], [])
    recovered = [("hv2", DOMAIN, before[2], ["br2"], before[4])] * 3
    assert cluster.everywhere() == recovered
    assert {row["host"] for row in cluster.rows() if row["problem"] != "veto"} == {"hv2"}
    cluster.settle()  # hv3 is back, and still runs the VM.
    assert cluster.everywhere() == recovered


def test_a_certificate_cannot_write_in_the_name_of_the_cluster(cluster: Cluster) -> None:
    move = Move(CLUSTER, "site", "vm1", 1, "hv1", "br3")._asdict()
    without_host = {column: value for column, value in move.items() if column != "host"}
    for row in (move, without_host):
        (reply, *_) = cluster.transact("hv1", {"op": "insert", "table": "Move", "row": row})
        assert reply["error"] == "permission error"


@pytest.mark.parametrize("is_waiting", [True, False], ids=["rebuilt first", "released first"])
def test_the_address_of_a_released_nic_stays_with_its_mac(cluster: Cluster, is_waiting: bool) -> None:
    """The lost VM has an address that the allocator would not choose for its MAC address."""
    store, address = cluster.hosts["hv2"].store, "10.1.0.7/24"
    update = {"op": "update", "table": "Member", "where": [["mac", "==", MAC]], "row": {"ip": address}}
    run("ovsdb-client", "transact", cluster.site.members[0].remote, json.dumps(["vswitchctl", update]))
    cluster.settle()
    rebuilt = [JoiningNic("site", "web", "", "uuid-2", "vm1", MAC)]
    if is_waiting:
        store.report_joined_nics(rebuilt)
        cluster.catch_up(store)
        assert f"vswitchctl vm release {DOMAIN}" in str(store.read()["site"].refused_nics["nodes/vm1-shop"])
    cluster.catch_up(cluster.member)
    with pytest.raises(Conflict, match="its host hv3 is not dead"):
        release_vm(cluster.member, lambda _: Liveness(False, ""), "vm1")
    with pytest.raises(NotFound):
        release_vm(cluster.member, lambda _: Liveness(True, ""), "vm9")
    assert release_vm(cluster.member, lambda host: Liveness(host == "hv3", ""), "vm1").uuid == DOMAIN
    cluster.member.prune_recoveries()
    cluster.catch_up(store)
    store.report_joined_nics(rebuilt)
    cluster.settle("hv3")  # The lost host returns after all.
    host, domain, interfaces, *_ = cluster.everywhere()[0]
    assert (host, domain, interfaces[MAC].ip) == ("hv2", "uuid-2", (address,))
    cluster.catch_up(cluster.member)
    cluster.member.prune_recoveries()
    until(lambda: CLUSTER not in {row["host"] for row in cluster.rows()}, "the reservation is deleted")


def test_a_released_address_is_given_to_another_mac_last(cluster: Cluster) -> None:
    store, (released,) = cluster.hosts["hv2"].store, cluster.everywhere()[0][2][MAC].ip
    cluster.catch_up(cluster.member)
    release_vm(cluster.member, lambda _: Liveness(True, ""), DOMAIN)
    nics = [
        JoiningNic("site", "web", "", f"new-{n}", f"new{n}", f"52:54:00:00:01:{n:02x}") for n in range(254)
    ]
    cluster.catch_up(cluster.hosts["hv1"].store)
    cluster.hosts["hv1"].store.report_joined_nics(nics[:100])  # One host's quota does not cover the subnet.
    for count in (253, 254):
        cluster.catch_up(store)
        store.report_joined_nics(nics[100:count])
        cluster.catch_up(store)
        addresses = {member.ip for member in store.read()["site"].joined_nics} - {""}
        assert (len(addresses), released in addresses) == (count, count == 254)


def test_a_takeover_that_an_older_release_has_stored_stays_in_effect(cluster: Cluster) -> None:
    interfaces = cluster.everywhere()[0][2]
    cluster.transact("hv3", veto_note("hv3", "site").deletion())  # The lost host ran an older release too.
    cluster.hosts["hv2"].set_state("running")
    cluster.forge("hv2", since=1)
    cluster.settle("hv2")
    until(lambda: [nic[0] for nic in cluster.everywhere()] == ["hv2"] * 3, "the takeover takes effect")
    recovered = cluster.everywhere()
    assert recovered[0][2:4] == (interfaces, ["br2"])
    assert cluster.nic(cluster.connect("hv1")) == recovered[0], "a daemon that starts later agrees at once"

    cluster.hosts["hv3"].set_state("shut off")  # The host has booted again.
    cluster.settle()
    assert cluster.everywhere() == recovered
    cluster.forge("hv1")
    cluster.settle("hv2", "hv3")
    assert cluster.nic(cluster.connect("hv1")) == recovered[0]


def test_a_vm_stays_with_a_host_whose_daemon_is_stopped(cluster: Cluster) -> None:
    before = cluster.everywhere()
    cluster.forge("hv1")
    assert cluster.everywhere() == before
    assert cluster.nic(cluster.connect("hv2")) == before[0]


def seal(cluster: Cluster, checks: int = 2) -> None:
    """Let a member check for finished migrations, without the pauses between the checks."""
    worker = FinishedMigrations(cluster.member, cluster.member, lambda: True)
    for _ in range(checks):
        cluster.catch_up(cluster.member)
        worker.seal()


@pytest.mark.parametrize("way", ["live", "cold"])
def test_a_host_cannot_take_back_a_joined_vm_after_the_seal(cluster: Cluster, way: str) -> None:
    """After the live migration, hv3 keeps its row for ever instead of handing the locks over."""
    old_rows = [row for row in cluster.rows() if row["host"] == "hv3"]
    cluster.hosts["hv2"].set_state("running")
    if way == "live":
        cluster.settle("hv2")
        cluster.hosts["hv3"].store.report_guests([Move("hv3", "site", "vm1", 1, "hv2", "br3")], [])
    else:
        cluster.hosts["hv3"].set_state("shut off")
        cluster.settle()
    cluster.transact("hv1", Note("hv1", "site", LOCK, VETO, DOMAIN).insertion())  # It looks like hv2's veto.
    moved, rows = cluster.everywhere("hv1", "hv2"), cluster.rows()
    assert moved[0][0] == "hv2"
    seal(cluster, checks=1)
    assert cluster.rows() == rows, "a fresh migration can still fail"
    seal(cluster)
    assert cluster.everywhere("hv1", "hv2") == moved
    assert {row["host"] for row in cluster.rows() if row["problem"] != "veto"} == {"hv2"}

    own = [["host", "==", "hv3"]]
    cluster.transact("hv3", *({"op": "delete", "table": table, "where": own} for table in ("Member", "Move")))
    for row in old_rows:
        columns = {name: value for name, value in row.items() if not name.startswith("_")}
        cluster.transact("hv3", {"op": "insert", "table": "Member", "uuid": row["_uuid"][1], "row": columns})
    cluster.hosts["hv3"].store.report_guests([Move("hv3", "site", "vm1", 9, "hv3", "br2")], [])
    assert cluster.everywhere("hv1", "hv2") == moved
    assert cluster.nic(cluster.connect("hv1")) == moved[0]


NAMESPACE = "{kind: namespace, tenant: shop, movable: true, bridge: br1, interfaces: {eth0: {network: web}}}"
WITH_NAMESPACE = TOPOLOGY.replace("links:", f"  db: {NAMESPACE}\nlinks:")
IMMOVABLE = WITH_NAMESPACE.replace("movable: true, ", "")


def write(cluster: Cluster, text: str) -> None:
    cluster.catch_up(cluster.member)
    cluster.member.write(load_text(text).require(), {})


def move_namespace(cluster: Cluster, source: str, number: int, destination: str) -> None:
    cluster.hosts[source].store.report_guests([Move(source, "site", "db", number, destination, "br1")], [])


def host_of_namespace(cluster: Cluster) -> str:
    cluster.catch_up(cluster.member)
    return placement(cluster.member.read()["site"].topology)["db"]


@pytest.mark.ci
def test_a_host_cannot_take_back_a_declared_node_after_the_seal(cluster: Cluster) -> None:
    write(cluster, WITH_NAMESPACE)
    move_namespace(cluster, "hv1", 1, "hv2")
    seal(cluster)
    assert not cluster.member.open_handovers()
    cluster.hosts["hv1"].store.report_guests([], [])
    assert host_of_namespace(cluster) == "hv2"
    move_namespace(cluster, "hv1", 9, "hv1")
    seal(cluster)
    assert host_of_namespace(cluster) == "hv2"
    move_namespace(cluster, "hv2", 10, "hv3")
    assert host_of_namespace(cluster) == "hv3"


@pytest.mark.parametrize("between", [TOPOLOGY, IMMOVABLE], ids=["deleted", "immovable"])
def test_a_seal_does_not_outlive_its_migration(cluster: Cluster, between: str) -> None:
    write(cluster, WITH_NAMESPACE)
    move_namespace(cluster, "hv1", 1, "hv2")
    seal(cluster)
    write(cluster, between)  # The daemon of hv1 is stopped, and does not delete its own row.
    write(cluster, WITH_NAMESPACE)
    assert host_of_namespace(cluster) == "hv1"


def test_a_node_stays_in_place_when_a_host_on_its_way_leaves_the_topology(cluster: Cluster) -> None:
    write(cluster, WITH_NAMESPACE)
    move_namespace(cluster, "hv1", 1, "hv2")
    move_namespace(cluster, "hv2", 2, "hv3")
    text = WITH_NAMESPACE
    for part in (
        " hv2: {address: 192.0.2.2},",
        "  br2: {kind: bridge, host: hv2}\n",
        " {ends: [br2, mesh]},",
    ):
        text = text.replace(part, "")
    write(cluster, text)
    cluster.hosts["hv2"].store.report_guests([], [])
    assert host_of_namespace(cluster) == "hv3"


def test_a_waiting_forgery_gains_nothing_from_migrations(cluster: Cluster) -> None:
    cluster.forge("hv1")
    cluster.settle("hv3")
    interfaces = cluster.everywhere()[0][2]
    for source, destination in (("hv3", "hv2"), ("hv2", "hv3"), ("hv3", "hv2")):
        move = Move(source, "site", "vm1", 1, destination, f"br{source[-1]}")
        cluster.hosts[destination].set_state("running")
        cluster.settle(destination, source)
        cluster.hosts[source].store.report_guests([move], [])
        cluster.hosts[source].set_state(None)
        for host in (source, source, destination, source):
            cluster.settle(host)
            assert {(nic[0], nic[2] == interfaces) for nic in cluster.everywhere()} == {(destination, True)}
        cluster.hosts[source].store.report_guests([], [])
        assert cluster.nic(cluster.connect("hv1"))[0] == destination


def test_a_cold_move_keeps_the_address_and_the_last_host_leaves_no_rows(cluster: Cluster) -> None:
    interfaces = cluster.everywhere()[0][2]
    cluster.hosts["hv3"].set_state("shut off")
    cluster.hosts["hv2"].set_state("running")
    cluster.settle()
    assert {(nic[0], nic[2] == interfaces) for nic in cluster.everywhere()} == {("hv2", True)}
    assert not cluster.hosts["hv1"].store.read()["site"].refused_claims
    for host in ("hv3", "hv2"):
        cluster.hosts[host].set_state(None)
    cluster.settle()
    assert cluster.rows() == []


@pytest.mark.parametrize("order", [("hv2", "hv3"), ("hv3", "hv2")], ids=["copy first", "holder first"])
def test_two_hosts_with_rows_for_a_nic_renumber_it_alike(cluster: Cluster, order: tuple[str, str]) -> None:
    """Otherwise the address of the running VM would change when the row of its former host goes."""
    cluster.hosts["hv2"].set_state("running")
    cluster.settle("hv2")
    for subnet in ("10.2.0.", "10.1.0."):
        cluster.catch_up(cluster.member)
        cluster.member.write(load_text(TOPOLOGY.replace("10.1.0.", subnet)).require(), {})
        cluster.settle(*order)
        first, second = (row["ip"] for row in cluster.rows() if row["mac"] == MAC and row["network"])
        assert first == second and first.startswith(subnet)


def test_the_rows_of_an_older_version_are_locked_without_a_change(cluster: Cluster) -> None:
    before = cluster.everywhere()
    cluster.transact("hv3", {"op": "delete", "table": "Member", "where": [["network", "==", ""]]})
    assert cluster.everywhere() == before
    cluster.settle()
    cluster.forge("hv1", **FORGERIES["same MAC"])
    assert cluster.everywhere() == before


def test_a_row_in_the_place_of_a_lock_keeps_no_nic_out(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    """The row names an unknown topology, so no daemon's replica contains it."""
    rows = cluster.rows()
    lock = next(row for row in rows if row["domain"] == f"site mac {MAC}")
    cluster.hosts["hv3"].set_state(None)
    cluster.settle()
    row = {"host": "hv1", "topology": "unknown"}
    cluster.transact("hv1", {"op": "insert", "table": "Member", "uuid": lock["_uuid"][1], "row": row})
    cluster.hosts["hv3"].set_state("running")
    cluster.settle("hv3")
    assert cluster.everywhere("hv2")[0][0] == "hv3"
    assert len(cluster.rows()) == len(rows)
    assert f"cannot take the lock 'mac {MAC}'" in caplog.text


def test_the_highest_value_of_since_keeps_no_nic_out(cluster: Cluster) -> None:
    cluster.forge("hv1", **OTHER_VM, since=(1 << 63) - 1)
    store = cluster.hosts["hv2"].store
    cluster.catch_up(store)
    store.report_joined_nics([JoiningNic("site", "web", "", "uuid-2", "vm2", "52:54:00:00:00:02")])
    assert "vm2" in store.read()["site"].topology.nodes
