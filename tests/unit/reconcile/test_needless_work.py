"""A change causes no work for the services, conntrack zones and subscriptions that it cannot affect."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from ovs.db.idl import ConditionState

from tests.support.samples.acl_lan import lan
from vswitchctl.features.conntrack.revoked_connections import RevokedConnections
from vswitchctl.intent.scope import Scope, monitor_conditions
from vswitchctl.migration.incoming_connections import ConnectionReceiver
from vswitchctl.model.state.holders import InstalledHolders
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import DesiredState, Owner
from vswitchctl.reconcile.device_pass import DevicePass
from vswitchctl.topology.queries.number_holders import holder_of


@pytest.mark.parametrize(
    ("entity", "is_checked"),
    [("nodes/new", False), ("links/br--new:eth0", False), ("networks/web", True), ("networks/web/br", True)],
)
def test_only_a_changed_device_of_a_network_makes_a_pass_check_every_dnsmasq(entity, is_checked):
    checks = []
    services = SimpleNamespace(bring=lambda _, moved: checks.append(moved) or {})
    devices = object.__new__(DevicePass)
    devices._state = SimpleNamespace(services=services, lock=SimpleNamespace(progress=lambda *_: None))
    devices._tried = {Owner("site", entity)}
    devices._failures = {}
    devices.desired = DesiredState()
    devices.update_services()
    assert checks == [is_checked]


def test_a_zone_that_no_flow_has_used_is_not_searched_for_revoked_connections(monkeypatch):
    topology = lan({"out": [{"direction": "out", "action": "allow"}]})
    searched = []
    module = "vswitchctl.features.conntrack.revoked_connections"
    monkeypatch.setattr(f"{module}.bridge_by_datapath", lambda _: {"netdev": "br"})
    monkeypatch.setattr(f"{module}.dump_connections", lambda zones, *_, **__: searched.extend(zones) or [])
    holders = InstalledHolders({2: holder_of(topology, "interfaces/e1:i")})
    snapshot = SimpleNamespace(holders=holders, last_pass=SimpleNamespace(desired=DesiredState()))
    worker = RevokedConnections(dict, SimpleNamespace(snapshot=lambda: snapshot, openflow=None), None)
    worker._end(Stored(topology, 1, {}), {1: "e0:i", 2: "e1:i"})
    assert searched == [2]


@pytest.mark.parametrize(("zones", "wakes"), [(frozenset(), 0), (frozenset({7}), 1)])
def test_the_receiver_of_connections_sleeps_while_no_vm_arrives(zones, wakes, monkeypatch):
    loop = SimpleNamespace(snapshot=lambda: SimpleNamespace(fact=lambda _: zones))
    calls = []
    receiver = ConnectionReceiver(dict, loop, None, None)
    monkeypatch.setattr(receiver._worker, "wake", lambda: calls.append(1))
    receiver.follow([])
    assert len(calls) == wakes


def test_acknowledged_conditions_are_examined_again_only_for_a_new_topology():
    tables = {
        name: SimpleNamespace(rows={}, condition_state=ConditionState())
        for name in monitor_conditions("hv1", ())
    }
    replica = SimpleNamespace(
        tables=tables, cond_change=lambda name, new: tables[name].condition_state.init(new)
    )
    scope = Scope(replica, "hv1")
    for topology in "first", "second":
        tables["Topology"].rows[topology] = SimpleNamespace(name=topology)
        assert scope.follow() and scope.follow()
        for table in tables.values():
            table.condition_state.request()
            table.condition_state.ack()
        assert not scope.follow()
    tables["Unreadable"] = None
    assert not scope.follow()
