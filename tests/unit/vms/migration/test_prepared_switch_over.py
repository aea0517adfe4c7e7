"""Each host compiles a switch-over in advance, and uses the result only if it is still correct."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.call_counts import calls
from tests.support.samples.many_vms import FEW, MANY, mac, stored
from tests.support.simulation.compiled import compiled_with_ports
from vswitchctl.compiler.cache import SameObjects
from vswitchctl.compiler.compile import Compiler, compile_topology, with_placeholder_ofports
from vswitchctl.diagnostics.telemetry.sources import find_sources
from vswitchctl.intent.reports.runtime_state import RuntimeState
from vswitchctl.model.flow import table_id
from vswitchctl.model.state.domains import ObservedDomains, Vif, VifKey, VmFacts
from vswitchctl.model.state.migrated_vms import Arrival, Move
from vswitchctl.model.state.resources import Facts, NetlinkState, ObservedNetlink, ObservedOvs, OvsState
from vswitchctl.pipeline.app import load_apps
from vswitchctl.pipeline.tables import OUTSIDE_TABLES
from vswitchctl.reconcile.host_state import HostState
from vswitchctl.reconcile.passes import Pass
from vswitchctl.reconcile.snapshot import PREDICTED_TOPOLOGIES
from vswitchctl.vms.migration.state_machine import expected_moves
from vswitchctl.vms.migration.vm_states import VmStateReader

MOVE = Move("hv1", "t", "vm1", 1, "hv0", "br1")
ARRIVAL = Arrival("hv0", "t", "vm1", ported=True)
NETLINK = ObservedNetlink(NetlinkState(), {}, {}, {})


class Host:
    """The parts of a daemon that lead from the database's records to the desired flows."""

    def __init__(self, name, vms=FEW):
        self.stored = stored("overlay", vms)
        self.runtime = RuntimeState()
        self.reader = VmStateReader(name)
        facts = Facts(host=name, system_datapath=True)
        ofports = with_placeholder_ofports(compile_topology(self.stored, facts, ()), facts).ofports
        self.ovs = ObservedOvs(OvsState(), {}, {}, {}, frozenset(), ())
        self.ovs = replace(self.ovs, ofports=ofports, datapath_types=frozenset({"system"}))
        self.state = HostState(
            SimpleNamespace(uses=dict), None, Compiler(load_apps()), lambda: True, host=name
        )

    def intent(self, *moves):
        return {"t": self.runtime(self.stored, tuple(sorted(moves)), frozenset())}

    def compile(self, *moves):
        return self.state.compile(self.intent(*moves), self.ovs, NETLINK)

    def prepare(self, arrival, *moves):
        intent = self.intent(*moves)
        documents = {"t": self.stored.topology}
        self.reader.guests(documents, ObservedDomains(), {}, (), moves, [arrival], set())
        expected = expected_moves(self.reader.migrating(moves, [arrival]))
        self.state.submitted = {PREDICTED_TOPOLOGIES: SameObjects(self.runtime.predict(expected))}
        self.state.prepare_switch_overs(intent, self.ovs, NETLINK)
        return expected


@pytest.mark.parametrize("name", ["hv0", "hv1", "hv2"], ids=["destination", "source", "third host"])
def test_the_flows_change_only_when_the_source_host_has_reported_the_move(name):
    host = Host(name)
    before = Host(name).compile()
    after = Host(name).compile(MOVE)
    assert before.flows != after.flows
    assert host.prepare(ARRIVAL) == [MOVE]
    assert host.compile() == before
    assert host.compile(MOVE) == after
    assert host.compile() == before, "the migration has failed, and the VM has resumed on its source host"


@pytest.mark.parametrize("name", ["hv0", "hv1"], ids=["destination", "source"])
def test_a_switch_over_changes_no_port_or_flow_whose_counters_must_be_read_first(name):
    site = stored("nat", FEW)
    nic = VifKey(site.topology.nodes["vm1"].domain, mac(1))
    facts = Facts(host=name, system_datapath=True, vms=VmFacts({nic: Vif("vnet0", ours=True)}))

    def counted(*moves):
        moved = RuntimeState()(site, moves, frozenset())
        desired = compiled_with_ports(moved, facts)
        # The last bytes need their labels even if the daemon has never seen the VM's link to this bridge.
        assert find_sources(Pass(desired=desired, intent={"t": moved}))["vnet0"].labels[2] == "vm1"
        flows = desired.flows[name.replace("hv", "br")].whole
        return desired.ovs.ports, {key: flows[key] for key in flows if table_id(key) in OUTSIDE_TABLES}

    assert counted() == counted(MOVE)
    assert all(counted())


@pytest.mark.parametrize("earlier", [(), (Move("hv3", "t", "vm1", 2, "hv1", "br1"),)], ids=["first", "third"])
def test_a_prepared_switch_over_costs_the_same_among_any_number_of_vms(earlier):
    def work(vms):
        host = Host("hv2", vms)
        replaced = [MOVE._replace(to="hv3")] if earlier else []
        (move,) = host.prepare(ARRIVAL, *replaced, *earlier)
        return calls(lambda: host.compile(move, *earlier))

    assert work(MANY) == work(FEW)


def test_a_prediction_is_ignored_after_any_other_change():
    host = Host("hv2")
    unprepared = Host("hv2")
    host.prepare(ARRIVAL)
    assert host.compile(MOVE._replace(to="hv3")) == unprepared.compile(MOVE._replace(to="hv3"))
    host.prepare(ARRIVAL)
    renumbered = {port: number + 100 for port, number in host.ovs.ofports.items()}
    host.ovs = unprepared.ovs = replace(host.ovs, ofports=renumbered)
    assert host.compile(MOVE) == unprepared.compile(MOVE)
    host.prepare(ARRIVAL)
    host.stored = unprepared.stored = stored("overlay", FEW + 1)
    assert host.compile(MOVE) == unprepared.compile(MOVE)


def test_a_completed_switch_over_and_a_vm_without_a_port_are_not_predicted():
    assert Host("hv2").prepare(ARRIVAL, MOVE) == []
    assert Host("hv2").prepare(ARRIVAL._replace(ported=False)) == []
