"""The compile steps and the workers that a port of another host runs on a host with gateways and NAT."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.simulation.changing_site import ChangingSite
from vswitchctl.compiler.cache import Cache, Step
from vswitchctl.compiler.compile import Compiler
from vswitchctl.diagnostics.health.namespace_origins import NamespaceOrigins
from vswitchctl.hosts.maintenance.relay_handover import RelayHandover
from vswitchctl.intent.topologies.allocation import allocate_zones
from vswitchctl.model.state.resources import ObservedOvs
from vswitchctl.pipeline.app import load_apps
from vswitchctl.reconcile.feature_hooks import RuntimeContext, create_feature_workers
from vswitchctl.reconcile.host_views import select_views
from vswitchctl.reconcile.passes import Pass, PassChanges, outcomes
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.reconcile.workers import PassWorker

VMS = 48
MAX_STEPS = 40


class Bystander:
    """Stands in for the loop of host hv0, and notes the steps and the workers that each pass runs."""

    host = "hv0"

    def __init__(self, directory, monkeypatch):
        self.site = ChangingSite(3, VMS)
        self.openflow = SimpleNamespace(connected=lambda _: True)
        self._compiler = Compiler(load_apps())
        self._generation = 0
        self._zones = {}
        self._pass = Pass()
        self.steps = []
        self.woken = set()
        store = SimpleNamespace(end_obsolete_holds=None)
        context = RuntimeContext(
            loop=self, store=store, peers=None, appctl=None, state_dir=directory, record_event=None
        )
        workers = [
            *create_feature_workers(context),
            RelayHandover(self, None),
            NamespaceOrigins(self, directory),
        ]
        self.workers = [worker for worker in workers if isinstance(worker, PassWorker)]
        store_result = Cache._store

        def note_step(cache, value, entry):
            if isinstance(value, Step):
                self.steps.append(value.name)
            store_result(cache, value, entry)

        monkeypatch.setattr(Cache, "_store", note_step)
        monkeypatch.setattr(PassWorker, "wake", lambda worker: self.woken.add(worker._name))
        _, self._facts = self.site.inputs()
        self.reconcile()
        for worker in self.workers:
            worker._read_inputs()

    def snapshot(self):
        return Snapshot(self._pass)

    def at(self, bridge):
        return self

    def reconcile(self):
        stored, _ = self.site.inputs()
        self._generation += 1
        self._zones = allocate_zones(stored.topology, self._zones, ())
        intent = {"site": replace(stored, generation=self._generation, zones=self._zones)}
        self.steps.clear()
        self.woken.clear()
        desired = self._compiler.compile(intent, self._facts)
        before = self._pass
        self._pass = Pass(
            outcomes=outcomes(intent, {}, {}, {}, {}),
            desired=desired,
            ovs=ObservedOvs(desired.ovs, self._facts.ofports, {}, {}, frozenset(), ()),
            intent=intent,
            views=select_views(intent, desired, before),
        )
        for worker in self.workers:
            worker.passed(before, self._pass, PassChanges())
        return self._pass


@pytest.fixture
def bystander(tmp_path, monkeypatch):
    return Bystander(tmp_path, monkeypatch)


def test_a_remote_port_runs_only_the_steps_and_workers_that_need_all_endpoints(bystander):
    before = bystander.snapshot().last_pass
    bystander.site.places[VMS] = 1
    after = bystander.reconcile()
    assert after.desired.flows != before.desired.flows
    assert after.views["site"] is before.views["site"]
    assert len(bystander.steps) <= MAX_STEPS, bystander.steps
    assert bystander.woken == {"announcements of addresses", "revoked connections"}


def test_a_change_of_the_view_wakes_the_workers_of_the_gateways(bystander):
    bystander.site.affinity = "client"
    view = bystander.reconcile().views["site"]
    assert view.generation == 2
    assert bystander.woken >= {"election of gateways", "copy NAT connections to the standby host"}
    with pytest.raises(AttributeError):
        _ = view.joined_nics
