"""A change causes no work for the services, conntrack zones and subscriptions that it cannot affect."""

from functools import partial
from types import SimpleNamespace

import pytest
from ovs.db.idl import ConditionState

from tests.support.call_counts import calls
from tests.support.samples import many_vms
from tests.support.samples.acl_lan import lan
from tests.support.samples.observed_nics import URI, domain, netlink, nic, ovs
from vswitchctl.compiler.compile import Compiler
from vswitchctl.daemon.loop_setup import ChangeNotifier
from vswitchctl.diagnostics.telemetry.derive_events import derive_events
from vswitchctl.features.conntrack.revoked_connections import RevokedConnections
from vswitchctl.features.libvirt_networks.definitions import NetworkDefinitions
from vswitchctl.intent.scope import Scope, monitor_conditions
from vswitchctl.model.state.domains import LibvirtNetwork, ObservedDomains
from vswitchctl.model.state.holders import InstalledHolders
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import network_uuid
from vswitchctl.model.state.resources import DesiredState, Owner
from vswitchctl.reconcile.device_pass import DevicePass
from vswitchctl.reconcile.host_state import HostState
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.topology.queries.number_holders import holder_of
from vswitchctl.vms.migration.incoming_connections import ConnectionReceiver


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
    snapshot = Snapshot(holders=holders)
    worker = RevokedConnections(SimpleNamespace(snapshot=lambda: snapshot, openflow=None), None)
    worker._end(Stored(topology, 1, {}), {1: "e0:i", 2: "e1:i"})
    assert searched == [2]


@pytest.mark.parametrize(("zones", "wakes"), [(frozenset(), 0), (frozenset({7}), 1)])
def test_the_receiver_of_connections_sleeps_while_no_vm_arrives(zones, wakes, monkeypatch):
    loop = SimpleNamespace(snapshot=lambda: SimpleNamespace(fact=lambda _: zones))
    woken = []
    receiver = ConnectionReceiver(dict, loop, None, None)
    monkeypatch.setattr(receiver._worker, "wake", lambda: woken.append(1))
    receiver.follow([])
    assert len(woken) == wakes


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


def test_the_events_of_devices_wake_no_worker_that_follows_only_the_vms():
    woken = []
    notifier = ChangeNotifier()
    notifier.loop = SimpleNamespace(mark=lambda *_: woken.append("loop"))
    notifier.subscribe(partial(woken.append, "VMs"))
    for notify, expected in (
        (notifier.notify, ["loop", "VMs"]),
        (notifier.notify_loop, ["loop"]),
        (partial(notifier.notify_loop, "br0"), ["loop"]),
    ):
        woken.clear()
        notify()
        assert woken == expected


def test_libvirt_is_searched_for_a_new_tap_device_only_until_its_vm_is_known():
    searches = []
    libvirt = SimpleNamespace(read=ObservedDomains, look_again=searches.append)
    state = HostState(SimpleNamespace(uses=dict), None, Compiler(()), lambda: False, libvirt)
    state.facts(ovs(), netlink({"vnet0": ""}))
    assert searches == [set()]
    libvirt.read = partial(ObservedDomains, (domain(nic()),))
    state.facts(ovs(), netlink({"vnet0": ""}))
    assert searches == [set()]
    state.facts(ovs(), netlink({}))
    assert searches == [set(), {"u-1"}]


def test_a_vm_has_the_networks_in_libvirt_checked_only_if_it_may_have_left_one_unused():
    network = LibvirtNetwork(URI, "web", network_uuid("site", "web"), active=True)
    user = nic(type="network", source="web")
    before = Pass(domains=ObservedDomains((domain(user, active=False),), (network,)))

    def is_checked(vm, *networks):
        after = Pass(domains=ObservedDomains((vm,), networks))
        return NetworkDefinitions(None).may_have_drifted(before, after, PassChanges())

    assert not is_checked(domain(user), network)
    assert is_checked(domain(nic()), network)
    assert is_checked(domain(user))


def test_the_events_of_a_starting_vm_take_as_many_calls_on_a_full_host():
    def count_calls(vms):
        others = [domain(nic(mac=many_vms.mac(n)), name=f"vm{n}", uuid=f"vm-{n}") for n in range(vms)]
        before = Pass(domains=ObservedDomains((*others, domain(nic(), state="shut off"))))
        after = Pass(domains=ObservedDomains((*others, domain(nic()))))
        derive = partial(derive_events, before, after, PassChanges(), {})
        events, _ = derive()
        assert [event.kind for event in events] == ["domain.changed"]
        return calls(derive)

    assert count_calls(50) == count_calls(5)
