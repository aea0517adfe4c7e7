"""The grouping of faults by cause, the health monitor, and the commands that show the health."""

import json
import threading

import pytest

from tests.support.api.command_line import CommandLine
from vswitchctl.cli.status import _closing_lines
from vswitchctl.diagnostics.doctor.site_status import mark_outdated_parts, site_status
from vswitchctl.diagnostics.doctor.site_warnings import with_warnings
from vswitchctl.diagnostics.health import monitor
from vswitchctl.diagnostics.health.check import Check, HealthSnapshot
from vswitchctl.diagnostics.health.problems import group_faults
from vswitchctl.errors import Unreachable
from vswitchctl.model.faults import Fault
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.health import Health, HealthView
from vswitchctl.model.views.inventory import PartView
from vswitchctl.reconcile.passes import Pass


def fault(cause, *explained_by, health="down", host="hv1", kind="tunnel", **fields):
    return HealthView(
        host=host,
        kind=kind,
        name=cause,
        health=health,
        reason=f"{cause} is broken on {host}",
        remedy=f"Repair {cause}.",
        cause=cause,
        explained_by=explained_by,
        **fields,
    )


def causes(*faults):
    return {problem.cause: len(problem.consequences) for problem in group_faults(faults)}


def test_a_chain_of_consequences_is_one_problem():
    assert causes(fault("gateway", "vlan"), fault("vlan", "uplink"), fault("uplink", "host")) == {"uplink": 2}


def test_two_hosts_that_see_one_cause_are_one_problem():
    (problem,) = group_faults([fault("tunnel", health="degraded"), fault("tunnel", host="hv2")])
    assert (problem.hosts, problem.severity) == (("hv1", "hv2"), "down")
    assert problem.consequences == ()


def test_a_fault_does_not_hide_a_cause_that_it_explains_only_in_part():
    faults = [fault("uplink"), fault("next hop", "uplink"), fault("next hop", "other uplink", host="hv2")]
    assert causes(*faults).keys() == {"uplink", "next hop"}


def test_a_degraded_part_explains_no_outage():
    assert causes(fault("bond", health="degraded"), fault("next hop", "bond")) == {"bond": 0, "next hop": 0}


def test_faults_that_explain_each_other_are_still_reported():
    assert list(causes(fault("a", "b"), fault("b", "a")).values()) == [1]


def test_parts_that_are_off_or_unchecked_are_no_problem():
    parts = [HealthView(kind="vm-interface", name="a", health=health) for health in ("inactive", "unchecked")]
    assert site_status(parts, [], [], []).healthy


def test_a_failed_topology_and_an_error_of_doctor_are_problems():
    part = PartView(host="hv1", topology="shop", generation=0, status="failed", reason="no such device")
    findings = [
        FindingView(host="hv1", area="certificates", check="certificate", level="error", found="expired"),
        FindingView(host="hv1", area="kernel", check="clock", level="warning", found="not synchronised"),
        FindingView(host="hv1", area="paths", check="tunnels", level="error", found="dead", cause="tunnel"),
    ]
    status = site_status([fault("tunnel")], ["shop"], [part], findings)
    assert [problem.kind for problem in status.problems] == ["tunnel", "sync", "doctor"]
    status = with_warnings(status, findings, {})
    assert (status.healthy, status.topologies_in_sync, status.warnings) == (False, 0, 1)
    assert "Warning: clock on hv1: not synchronised" in _closing_lines(status)


def create_monitor(*observers, passes=None):
    passes = passes or [Pass()]
    return monitor.HealthMonitor(lambda: HealthSnapshot("hv1", {}, passes[-1]), observers)


def working_uplink(snapshot):
    return [Fault(Health.OK, kind="uplink", name="eno1")]


@pytest.mark.parametrize("error", [Unreachable("no switch"), OSError("no socket"), KeyError("defect")])
def test_an_observer_that_fails_is_unknown_and_hides_no_other(error):
    def fail(snapshot):
        raise error

    views = create_monitor(Check(fail, ("tunnel",)), Check(working_uplink, ("uplink",))).views()
    assert [(view.kind, view.health) for view in views] == [("tunnel", "unknown"), ("uplink", "ok")]
    assert not site_status(views, [], [], []).healthy


def test_an_observer_that_hangs_is_unknown_and_is_not_started_twice(monkeypatch):
    monkeypatch.setattr(monitor, "OBSERVATION_TIMEOUT", 0.05)
    release = threading.Event()
    starts = threading.Semaphore(0)

    def hang(snapshot):
        starts.release()
        release.wait(60)
        return []

    health = create_monitor(Check(hang, ("tunnel",)))
    try:
        assert [view.health for _ in range(2) for view in health.views()] == ["unknown", "unknown"]
        assert starts.acquire(timeout=60) and not starts.acquire(blocking=False)
    finally:
        release.set()


def test_a_result_is_cached_until_the_next_pass(monkeypatch):
    monkeypatch.setattr(monitor, "CACHE_INTERVAL", 600)
    snapshots = []
    passes = [Pass(number=1)]
    health = create_monitor(
        Check(lambda snapshot: snapshots.append(snapshot) or [], ("uplink",)), passes=passes
    )
    health.views(["tunnel"])
    assert not snapshots
    health.views()
    health.views(["uplink"])
    assert len(snapshots) == 1
    passes.append(Pass(number=2))
    health.views()
    assert len(snapshots) == 2


def test_an_uncached_observer_runs_for_each_request(monkeypatch):
    monkeypatch.setattr(monitor, "CACHE_INTERVAL", 600)
    snapshots = []
    health = create_monitor(
        Check(lambda snapshot: snapshots.append(snapshot) or [], ("switch",), is_cached=False)
    )
    health.views()
    health.views()
    assert len(snapshots) == 2


@pytest.fixture
def broken(cli: CommandLine, api):
    """A topology that is in sync, and whose bridge has a fault."""
    api.service.health_views = (fault("switch", topology="pair", entity="nodes/br-a", kind="switch"),)
    return cli


def test_apply_names_the_fault_and_succeeds(broken):
    result = broken.run("apply", "--yes", broken.write_topology())
    assert result.code == 0
    assert "'pair' is in sync, but not everything works:\n  switch is broken on hv1\n" in result.err


def test_only_an_apply_that_edits_a_topology_accepts_earlier_probes(cli: CommandLine, api, monkeypatch):
    asked = []
    monkeypatch.setattr(
        api.service.health,
        "views",
        lambda kinds, after_change, only_faults=False, recent=False: asked.append(after_change) or (),
    )
    file = cli.write_topology()
    assert cli.run("apply", "--yes", file).code == 0
    assert cli.run("apply", "--yes", file).code == 0
    api.service.past_documents["pair"].pop()  # The service then keeps the generation, as the daemon would.
    assert cli.run("apply", "--yes", file).code == 0
    assert asked == [False, True, False]


@pytest.mark.parametrize("noun", [("topologies",), ("topology", "pair"), ("bridges",), ("health",)])
def test_show_has_the_health_and_its_reason(broken, noun):
    broken.run("apply", "--yes", broken.write_topology())
    output = broken.run("show", *noun).out
    assert "HEALTH" in output
    assert "down: switch is broken on hv1" in output.splitlines()
    assert '"health": "down"' in broken.run("show", *noun, "--json").out


def test_a_fault_degrades_only_the_objects_that_contain_its_part(cli, api):
    cli.run("apply", "--yes", cli.write_topology())
    (network,) = (view["name"] for view in json.loads(cli.run("show", "networks", "--json").out))

    def health_with(part):
        api.service.health_views = (HealthView(kind="host", name="hv1", host="hv1", health="ok"), part)
        nouns = ("hosts", "topologies", "networks")
        return [json.loads(cli.run("show", noun, "--json").out)[0]["health"] for noun in nouns]

    next_hop = fault("router", kind="next-hop", topology="pair", entity="routers/edge")
    assert health_with(next_hop) == ["ok", "degraded", None]
    uplink = fault("eno1", kind="uplink", topology="pair", entity="nodes/up", networks=(network,))
    assert health_with(uplink) == ["degraded", "degraded", "degraded"]


def test_status_exits_with_1_only_if_there_is_a_problem(broken, api):
    result = broken.run("status")
    assert result.code == 1
    assert (
        "down: switch is broken on hv1\n  Where:  host hv1; pair/nodes/br-a\n  Remedy: Repair" in result.out
    )
    assert json.loads(broken.run("status", "--json").out)["healthy"] is False
    api.service.health_views = ()
    result = broken.run("status")
    assert (result.code, result.out.splitlines()[-1]) == (0, "All is well.")


def test_apply_hides_the_same_consequences_as_status(api, cli):
    """The uplink explains the dead next hop on only one of the two hosts, so the next hop is named too."""
    api.service.health_views = (
        fault("uplink"),
        fault("vlan", "uplink"),
        fault("next hop", "uplink", host="hv1"),
        fault("next hop", "other uplink", host="hv2"),
        fault("a", "b"),
        fault("b", "a"),
    )
    lines = cli.run("apply", "--yes", cli.write_topology()).err.splitlines()
    reasons = {problem.reason for problem in group_faults(api.service.health_views)}
    assert len(reasons) == 3
    assert {line.strip() for line in lines if line.startswith("  ")} == reasons


@pytest.mark.parametrize("stored_here", [1, 2])
def test_a_host_that_matches_an_old_generation_is_not_in_sync(stored_here):
    parts = [
        PartView(host=host, topology="t", generation=generation, status="in-sync")
        for host, generation in (("hv1", 2), ("hv3", 1))
    ]
    view = site_status([], ["t"], mark_outdated_parts(parts, {"t": stored_here}), [])
    (problem,) = view.problems
    assert (view.topologies_in_sync, problem.hosts) == (0, ("hv3",))
    assert problem.reason.endswith("the host has applied generation 1, but not 2")
