"""What a live migration costs a host among many VMs: ten times as many, about ten times the work at most.

A switch-over is compiled during the VM's downtime. Work is counted in calls of functions, which no load of
the machine changes.
"""

from dataclasses import replace

import pytest

from tests.support.call_counts import MOST, calls
from tests.support.samples.many_vms import FEW, HOSTS, MANY, mac, stored
from vswitchctl.compiler.compile import TopologyCompiler, with_placeholder_ofports
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.document.placement import placement
from vswitchctl.model.state.domains import Domain, ObservedDomains, Vif, VifKey, VmFacts
from vswitchctl.model.state.intent import PolicyChange
from vswitchctl.model.state.migrated_vms import Arrival, Move
from vswitchctl.model.state.resources import Facts
from vswitchctl.pipeline.app import load_apps
from vswitchctl.topology.queries.current_hosts import Relocation, apply_migrations
from vswitchctl.vms.migration.vm_states import VmStateReader

MOVES = (Move("hv1", "t", "vm1", 1, "hv0", "br1"),)
SHAPES = ("overlay", "lan", "dhcp", "nat", "guaranteed")


class Destination:
    """hv0 with the ports of its own VMs, and that of the one that comes."""

    def __init__(self, shape: str, vms: int) -> None:
        self.stored = stored(shape, vms)
        here = [1, *range(0, vms, HOSTS)]
        vifs = {VifKey(f"vm{n}", mac(n)): Vif(f"vnet{n}", f"u-{n}", f"i-{n}") for n in here}
        facts = Facts(
            vms=VmFacts(vifs, frozenset(key.domain for key in vifs)), host="hv0", system_datapath=True
        )
        self._compiler = TopologyCompiler(load_apps())
        self._relocated = Relocation()
        self._facts = with_placeholder_ofports(self._compiler.compile(self.stored, facts), facts)
        self._compiler.compile(self.stored, self._facts)

    def compile_moved(self) -> None:
        now = self._relocated(self.stored, MOVES)
        assert placement(now.topology)["vm1"] == "hv0"
        self._compiler.compile(now, self._facts)

    def change_a_rule(self) -> None:
        change = PolicyChange("acls", "a", (Rule(direction="in", action="allow"),))
        self.stored = replace(self.stored, topology=change.applied(self.stored.topology))


@pytest.mark.parametrize("shape", SHAPES)
def test_a_switch_over_among_ten_times_the_vms(shape: str) -> None:
    few, many = (calls(Destination(shape, vms).compile_moved) for vms in (FEW, MANY))
    assert many <= MOST * few


@pytest.mark.parametrize("shape", SHAPES)
def test_a_changed_rule_looks_at_no_vm_after_one_has_migrated(shape: str) -> None:
    def work(vms: int) -> int:
        host = Destination(shape, vms)
        host.compile_moved()
        host.change_a_rule()
        return calls(host.compile_moved)

    few, many = map(work, (FEW, MANY))
    assert many < few + (MANY - FEW) / 10


def test_what_is_kept_of_a_migration_follows_policy_and_layout() -> None:
    kept = Relocation()
    before = stored("overlay", FEW)
    kept(before, MOVES)
    change = PolicyChange("acls", "a", ())
    for now in (replace(before, topology=change.applied(before.topology)), stored("overlay", FEW + 1)):
        assert kept(now, MOVES) == apply_migrations(now, MOVES)


def test_the_guests_of_a_host_among_ten_times_the_vms() -> None:
    def work(vms: int) -> int:
        documents = {"t": stored("overlay", vms).topology}
        return calls(
            lambda: VmStateReader("hv1").guests(documents, ObservedDomains(), {}, (), MOVES, (), set())
        )

    assert work(MANY) <= MOST * work(FEW)


def test_a_host_lists_the_vms_that_it_has_or_had_a_part_in() -> None:
    machines = VmStateReader("hv0")
    documents = {"t": stored("overlay", 2 * HOSTS).topology}
    copy = ObservedDomains((Domain("qemu:///system", "vm2", "u-2", "shut off", False),))
    moves = (*MOVES, Move("hv1", "t", "vm6", 1, "hv2", "br1"))
    arrivals = Arrival("hv0", "t", "vm3", True, False), Arrival("hv1", "t", "vm7", True, False)
    assert {one.node for one in machines.guests(documents, ObservedDomains(), {}, (), (), (), set())} == {
        "vm0",
        "vm5",
    }
    guests = machines.guests(documents, copy, {}, (), moves, arrivals, {("t", "vm4")})
    assert [one.node for one in guests if one.at == "hv0"] == ["vm1"]
    later = machines.guests(documents, ObservedDomains(), {}, (), (), (), set())
    for listed in (guests, later):
        assert [one.node for one in listed] == [f"vm{number}" for number in range(1, 5)]


def test_a_vm_that_never_migrated_is_listed_only_after_a_change() -> None:
    reader = VmStateReader("hv0")
    documents = {"t": stored("overlay", 2 * HOSTS).topology}
    first, second = (Domain("qemu:///system", name, f"u-{name}", "running", True) for name in ("vm0", "vm5"))

    def listed(*domains, arrivals=()):
        guests = reader.guests(documents, ObservedDomains(domains), {}, (), (), arrivals, set())
        return {guest.node: guest.state.name for guest in guests}

    assert listed(first) == {"vm0": "RUNNING", "vm5": "ABSENT"}
    assert listed(first) == {}
    assert listed(first, second) == {"vm5": "RUNNING"}
    assert listed(second) == {"vm0": "ABSENT"}
    documents["t"] = stored("overlay", 2 * HOSTS + 1).topology
    assert listed(second) == {"vm10": "ABSENT"}
    edited = documents["t"].nodes["vm5"].model_copy(update={"description": "edited"})
    documents["t"] = documents["t"].model_copy(update={"nodes": {**documents["t"].nodes, "vm5": edited}})
    assert listed(second) == {"vm5": "RUNNING"}
    assert listed(second) == {}
    assert listed(second, arrivals=[Arrival("hv1", "t", "vm5", True)]) == {"vm5": "RUNNING"}
    assert listed(second) == {"vm5": "RUNNING"}
