"""The recovery of VMs acts only on what is certain, with a real database and a silent host hv3."""

from contextlib import closing
from types import SimpleNamespace

import pytest

from tests.support.database.clients import connect
from tests.support.database.intent_server import unclustered_server
from tests.support.waiting import until
from vswitchctl.errors import Conflict
from vswitchctl.hosts.recovery.dead_hosts import Liveness
from vswitchctl.model.state.joined_nics import JoiningNic
from vswitchctl.model.state.migrated_vms import CLUSTER, Arrival, Move
from vswitchctl.topology.load import load_text
from vswitchctl.vms.recovery.finished_migrations import FinishedMigrations
from vswitchctl.vms.recovery.release import release_vm
from vswitchctl.vms.recovery.restarted_vms import RestartedVms

__all__ = ["connect"]
pytestmark = pytest.mark.ci
server = unclustered_server

TOPOLOGY = """
name: site
hosts: [hv1, hv2, hv3]
networks: {web: {subnets: 10.1.0.0/24, range: 10.1.0.2-10.1.0.254, libvirt: true}}
nodes:
  rack: {kind: lan, hosts: all, interface: eno1, trunk: {web: 101}}
  vm1: {kind: vm, domain: vm1, bridge: br-hv3, interfaces: {"52:54:00:00:00:01": {network: web}}}
  vm2: {kind: vm, domain: vm2, bridge: br-hv3, interfaces: {"52:54:00:00:00:02": {network: web}}}
"""


@pytest.fixture(autouse=True)
def stored_site(connect):
    connect().write(load_text(TOPOLOGY).require(), {})


def assigned_by_the_cluster(server):
    return {row["node"]: row["to"] for row in server.rows("Move") if row["host"] == CLUSTER}


def test_a_vm_that_two_hosts_claim_stays_with_a_host_whose_daemon_is_stopped(server, connect):
    for host, nodes in (("hv1", ["vm1"]), ("hv2", ["vm1", "vm2"])):
        arrivals = [Arrival(host, "site", node, ported=False, running=True) for node in nodes]
        connect(host=host).report_guests([], arrivals)
    member = connect()
    member.wait_for("site")
    sign_of_life = SimpleNamespace(seen=True, evidence="it sends heartbeats")
    worker = RestartedVms(
        member,
        member,
        witness=SimpleNamespace(observe=lambda host: sign_of_life),
        dead_hosts=SimpleNamespace(is_member=True, judge=lambda host: Liveness(False, sign_of_life.evidence)),
        stopped_daemons=SimpleNamespace(find_departed=lambda host, domains: set(domains)),
        record_event=lambda event: None,
    )
    with closing(worker):
        worker.start()
        until(lambda: assigned_by_the_cluster(server), "a VM is reassigned")
    assert assigned_by_the_cluster(server) == {"vm2": "hv2"}


def test_a_name_that_two_lost_vms_share_releases_neither(server, connect):
    for number in (2, 3):
        nic = JoiningNic("site", "web", "", f"uuid-{number}", "twin", f"52:54:00:00:01:0{number}")
        connect(host=f"hv{number}").report_joined_nics([nic])
    member = connect()
    before = server.versions("Member")
    with pytest.raises(Conflict, match="several lost VMs"):
        release_vm(member, lambda host: Liveness(True, ""), "twin")
    assert server.versions("Member") == before
    assert release_vm(member, lambda host: Liveness(host == "hv3", ""), "twin").uuid == "uuid-3"


def test_a_fresh_handover_is_not_sealed_together_with_an_old_one(server, connect):
    member = connect(host="hv3")
    worker = FinishedMigrations(member, member, lambda: True)
    old = Move("hv3", "site", "vm1", 1, "hv2", "br-hv3")
    member.report_guests([old], [])
    worker.seal()
    member.report_guests([old, old._replace(node="vm2")], [])
    worker.seal()
    assert assigned_by_the_cluster(server) == {"vm1": "hv2"}
    worker.seal()
    assert assigned_by_the_cluster(server) == {"vm1": "hv2", "vm2": "hv2"}
