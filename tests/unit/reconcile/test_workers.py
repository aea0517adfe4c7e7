"""A worker wakes exactly if one of its declared inputs is new, and it can read nothing else."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from vswitchctl.errors import InternalError
from vswitchctl.model.state.resources import DesiredState, ObservedOvs, OvsState, PortKey
from vswitchctl.reconcile.passes import Pass, PassChanges, PassStep
from vswitchctl.reconcile.snapshot import Fact, Snapshot
from vswitchctl.reconcile.workers import PassWorker, query

COLOUR = Fact("the colour", "red")
SIZE = Fact("the size", 0)
OVS = ObservedOvs(OvsState(), {}, {}, {}, frozenset(), ())
START = Snapshot(Pass(ovs=OVS))


@query
def speed(_, snapshot):
    return 1 // (1 - int(snapshot.last_pass.seconds))


class Reader(PassWorker):
    reads = ("last_pass.ovs.down", "last_pass.desired.uplinks", "step.total", COLOUR, speed)

    def __init__(self):
        self.state = START
        self.is_woken = False
        super().__init__("reader", self._read_inputs, SimpleNamespace(snapshot=lambda: self.state))
        self.inputs = self._run_work()

    def wake(self):
        self.is_woken = True

    def is_woken_by(self, snapshot):
        self.state = snapshot
        self.is_woken = False
        self.passed(Pass(), snapshot.last_pass, PassChanges())
        return self.is_woken


@pytest.mark.parametrize(
    "snapshot",
    [
        Snapshot(Pass(ovs=None)),
        Snapshot(Pass(ovs=replace(OVS, down={PortKey("br", "eth0"): True}))),
        Snapshot(Pass(ovs=OVS, desired=DesiredState(uplinks=frozenset({"eth0"})))),
        Snapshot(Pass(ovs=OVS, seconds=2)),
        replace(START, facts={COLOUR: "blue"}),
    ],
)
def test_a_new_input_wakes_the_worker_until_it_has_run(snapshot):
    reader = Reader()
    assert reader.is_woken_by(snapshot)
    assert reader.is_woken_by(snapshot)
    reader._run_work()
    assert not reader.is_woken_by(snapshot)


def test_other_fields_and_equal_values_wake_no_worker():
    ovs = replace(OVS, ofports={PortKey("br", "eth0"): 1}, down={})
    assert not Reader().is_woken_by(Snapshot(Pass(number=7, ovs=ovs), facts={SIZE: 3, COLOUR: "red"}))


def test_a_value_that_the_worker_saw_only_during_a_pass_wakes_it_afterwards():
    reader = Reader()
    reader.state = replace(START, step=PassStep(total=4))
    reader._read_inputs()
    assert reader.is_woken_by(START)


def test_the_error_of_a_query_reaches_the_worker_instead_of_the_loop():
    reader = Reader()
    assert reader.is_woken_by(Snapshot(Pass(ovs=OVS, seconds=1)))
    with pytest.raises(ZeroDivisionError):
        reader._run_work()


def test_an_undeclared_input_is_an_error():
    inputs = Reader().inputs
    assert (inputs.last_pass.ovs.down, inputs.fact(COLOUR), inputs.fact(speed)) == ({}, "red", 1)
    for source, name in (inputs, "verdicts"), (inputs.last_pass, "intent"), (inputs.last_pass.ovs, "ofports"):
        with pytest.raises(AttributeError):
            getattr(source, name)
    with pytest.raises(InternalError, match="the size"):
        inputs.fact(SIZE)
