"""A host redirects the traffic of a migrated VM before it does anything that grows with the number of VMs."""

import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.call_counts import calls
from tests.support.database.clients import Client
from tests.support.samples.many_vms import FEW, MANY, stored
from tests.support.switch.instances import Ovs
from tests.support.waiting import PATIENCE, until
from vswitchctl.compiler.cache import SameObjects
from vswitchctl.compiler.compile import Compiler
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.ovsdb.driver import OvsdbDriver
from vswitchctl.errors import ApplyError
from vswitchctl.intent.reports.runtime_state import RuntimeState
from vswitchctl.model.flow import FlowTable
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.joined_nics import JoiningNic
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.model.state.resources import ObservedNetlink
from vswitchctl.pipeline.app import load_apps
from vswitchctl.reconcile.host_state import HostState
from vswitchctl.reconcile.loop import Loop
from vswitchctl.reconcile.remote.switches import NoKernel, ReadOnlyIntentStore
from vswitchctl.reconcile.snapshot import PREDICTED_TOPOLOGIES
from vswitchctl.topology.load import load_text

MOVE = Move("hv1", "t", "vm1", 1, "hv0", "br1")

SITE = """
name: t
hosts: {hv0: {address: 192.0.2.1}, hv1: {address: 192.0.2.2}}
networks: {web: {subnets: [10.1.0.0/16], libvirt: true}}
nodes: {br0: {kind: bridge, host: hv0}, br1: {kind: bridge, host: hv1}}
links: [{ends: [br0, br1], encryption: none}]
"""


class Kernel(NoKernel):
    """While `is_readable` is false, a pass ends where it begins to read the host."""

    is_readable = True

    def read(self) -> ObservedNetlink:
        if not self.is_readable:
            raise ApplyError("the pass ends here")
        return super().read()


class Host:
    """The reconcile loop of hv2 on a real switch, which has prepared `MOVE`."""

    def __init__(self, stack: contextlib.ExitStack, ovs: Ovs, vms: int) -> None:
        self.ovs = ovs
        self.kernel = Kernel()
        self.moves: tuple[Move, ...] = ()
        self._stored = stored("overlay", vms)
        self._runtime = RuntimeState()
        ovsdb = stack.enter_context(contextlib.closing(OvsdbDriver(ovs.db)))
        self._openflow = stack.enter_context(contextlib.closing(OpenFlowDriver(ovs.rundir)))
        state = HostState(self.kernel, ovsdb, Compiler(load_apps()), lambda: True, host="hv2")
        self.loop = Loop(ReadOnlyIntentStore(self._intent), state, self._openflow)
        until(lambda: self.loop.reconcile().outcomes["t"].verified, "the host is in sync")
        self.loop.submit(PREDICTED_TOPOLOGIES, SameObjects(self._runtime.predict([MOVE])))
        self.loop.reconcile()

    def _intent(self) -> Intent:
        return {"t": self._runtime(self._stored, self.moves, frozenset())}

    def flows(self) -> FlowTable:
        return self._openflow.read("br2").owned

    def begin_pass(self, *moves: Move) -> int:
        """Run a pass until it reads the host, and return the number of its calls."""
        self.moves = moves
        self.kernel.is_readable = False
        count = calls(self.loop.reconcile)
        self.kernel.is_readable = True
        return count


MakeHost = Callable[[int], Host]


@pytest.fixture
def make_host(make_ovs: Callable[..., Ovs]) -> Iterator[MakeHost]:
    with contextlib.ExitStack() as stack:
        yield lambda vms: Host(stack, make_ovs(dummy=True), vms)


def test_the_flows_change_first_and_with_the_same_work_among_more_vms(make_host: MakeHost) -> None:
    def work(vms: int) -> int:
        host = make_host(vms)
        before = host.flows()
        count = host.begin_pass(MOVE)
        redirected = host.flows()
        assert redirected != before
        finished = host.loop.reconcile()
        assert redirected == finished.desired.flows["br2"].whole
        assert not finished.changes
        return count

    few = work(FEW)
    assert work(MANY) < few + (MANY - FEW) / 10


def test_the_prepared_flows_outlast_a_pass_that_has_missed_the_handover(make_host: MakeHost) -> None:
    host = make_host(FEW)
    before = host.flows()
    host.loop.submit(PREDICTED_TOPOLOGIES, SameObjects(()))
    host.loop.reconcile()
    host.begin_pass(MOVE)
    assert host.flows() != before


@pytest.mark.parametrize("moves", [(), (MOVE._replace(to="hv3"),)], ids=["none", "to another host"])
def test_the_prepared_flows_wait_for_their_handover(make_host: MakeHost, moves: tuple[Move, ...]) -> None:
    host = make_host(FEW)
    before = host.flows()
    host.begin_pass(*moves)
    assert host.flows() == before


def test_a_bridge_that_has_lost_its_flows_does_not_get_the_prepared_ones(make_host: MakeHost) -> None:
    """They may be outdated, and for example make this host the active gateway again."""
    host = make_host(FEW)
    host.ovs.ofctl("del-flows", "br2")
    host.loop.mark("br2")
    host.begin_pass(MOVE)
    assert not host.flows()
    assert host.loop.reconcile().desired.flows["br2"].whole == host.flows()


def joining_nic(number: int) -> JoiningNic:
    mac = f"52:54:00:00:{number >> 8:02x}:{number & 255:02x}"
    return JoiningNic("t", "web", "", f"uuid-{number}", f"vm{number}", mac)


@pytest.fixture
def source(intent_db_socket: Path) -> Iterator[Client]:
    with contextlib.closing(Client(f"unix:{intent_db_socket}", host="hv1", timeout=PATIENCE)) as store:
        store.write(load_text(SITE).require(), {})
        yield store


def test_reading_a_predicted_handover_costs_the_same_among_more_joined_vms(source: Client) -> None:
    def work(vms: int) -> int:
        source.report_guests([], [])
        source.report_joined_nics([joining_nic(number) for number in range(vms)])
        (predicted,) = source.predict([MOVE])
        source.report_guests([MOVE], [])
        count = calls(source.read)
        assert source.read()["t"] is predicted
        assert len(predicted.joined_nics) == vms
        return count

    few = work(FEW)
    assert work(MANY) < few + (MANY - FEW) / 10


def test_a_handover_ends_the_refusal_of_the_new_host(source: Client, intent_db_socket: Path) -> None:
    source.report_joined_nics([joining_nic(1)], running=["uuid-1"])
    with contextlib.closing(Client(f"unix:{intent_db_socket}", host="hv0", timeout=PATIENCE)) as destination:
        until(lambda: destination.read()["t"].joined_nics, "the destination knows the VM")
        destination.report_joined_nics([joining_nic(1)], running=["uuid-1"])
    until(lambda: source.read()["t"].refused_claims, "the destination's claim is refused")
    source.report_guests([MOVE], [])
    assert not source.read()["t"].refused_claims
    source.report_guests([], [])
    assert source.read()["t"].refused_claims
