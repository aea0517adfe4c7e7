"""The diagnostic engines assemble the hooks of the features completely and in a fixed order."""

import inspect
from collections.abc import Callable
from functools import partial
from inspect import unwrap
from types import CodeType, FunctionType, SimpleNamespace
from typing import Any, get_args

from vswitchctl.diagnostics.doctor import kernel, vms
from vswitchctl.diagnostics.doctor.autostart import autostart_faults
from vswitchctl.diagnostics.doctor.checks import HOST_CHECKS, list_daemon_checks
from vswitchctl.diagnostics.health.assemble import create_health_checks
from vswitchctl.diagnostics.health.check import Check, Needs
from vswitchctl.diagnostics.health.fault_detectors import Detection
from vswitchctl.diagnostics.health.feature_hooks import HealthSources
from vswitchctl.diagnostics.health.monitor import HealthMonitor
from vswitchctl.diagnostics.telemetry.fault_events import POLL_INTERVAL, FaultEvents
from vswitchctl.diagnostics.telemetry.feature_hooks import MetricsHooks
from vswitchctl.diagnostics.telemetry.instruments import Instruments
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.diagnostics.telemetry.metric_families import FAMILIES
from vswitchctl.diagnostics.tracing.feature_hooks import TraceHooks
from vswitchctl.errors import Unreachable
from vswitchctl.feature import load_hooks
from vswitchctl.features.libvirt_networks.health_members import libvirt_network_faults
from vswitchctl.model.health_parts import PARTS, PartKind
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.passes import Pass
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.settings import Settings


def create_monitor(watchers: list[object], available: Needs = Needs.SWITCH) -> HealthMonitor:
    loop = SimpleNamespace(snapshot=lambda: Snapshot(Pass()), watch=watchers.append)
    sources = HealthSources(
        settings=Settings,
        loop=loop,
        appctl=None,
        peers=None,
        read_intent=dict,
        read_names=None,
        mac_table=None,
    )
    further = (*HOST_CHECKS, *list_daemon_checks(loop, None))
    monitor, _ = create_health_checks(sources, tuple, further, available)
    return monitor


def functions_of(check: Check) -> list[Callable[..., Any]]:
    """Return the functions that judge for a check, without the partial or the lambda around them."""
    run = getattr(check.run, "func", check.run)
    if run.__name__ != "<lambda>":
        return [run]
    names = inspect.getclosurevars(run)
    return [
        value for value in (*names.nonlocals.values(), *names.globals.values()) if inspect.isfunction(value)
    ]


def test_each_kind_of_part_has_one_check() -> None:
    watchers: list[object] = []
    kinds = [kind for check in create_monitor(watchers)._part_checks for kind in check.kinds]
    assert sorted(kinds) == sorted(get_args(PartKind))
    assert " ".join(kinds) == (
        "host switch uplink bond vlan tunnel link gateway mirror vpn next-hop exit nat forward-target "
        "libvirt dhcp address-range vm-interface vm-name"
    )
    assert [type(watcher).__name__ for watcher in watchers] == ["LacpNegotiations", "VmHistory"]


def test_doctor_sorts_the_checks_of_features_among_its_own_without_a_daemon() -> None:
    monitor = create_monitor([], Needs.HOST)
    modules = [function.__module__ for check in monitor._host_checks for function in functions_of(check)]
    areas = [module.removesuffix(".health").rpartition(".")[2] for module in modules]
    assert " ".join(areas) == (
        "processes cluster_address switch state_disk ftp_helpers database backups files certificates kernel "
        "mtu qos addresses foreign libvirt subnets dhcp protections"
    )
    assert [check.kinds for check in monitor._part_checks] == [("bond",), ("tunnel",), ("dhcp",)]


def test_no_table_belongs_to_two_stages_of_a_trace() -> None:
    stages = [stage for hooks in load_hooks(TraceHooks).values() for stage in hooks.stages]
    tables = [table.id for stage in stages for table in stage.tables]
    assert len(tables) == len(set(tables)) > 0


def test_each_metric_of_a_feature_is_declared_and_has_one_supplier() -> None:
    names = [
        family.name
        for hooks in load_hooks(MetricsHooks).values()
        for family in (gauge.family for gauge in hooks.gauges)
    ]
    assert len(names) == len(set(names)) > 0
    assert set(names) <= {family.name for family in FAMILIES}


def test_faults_are_recorded_once_when_all_detectors_have_replied() -> None:
    journal, errors = Journal(), [Unreachable("the switch does not reply")]

    def detect_first() -> Detection:
        return Detection(events={("first",): NewEvent(EventKind.BPDU_SEEN, "first")})

    def detect_second() -> Detection:
        if errors:
            raise errors.pop()
        return Detection(events={("second",): NewEvent(EventKind.NAT_EXHAUSTED, "second")})

    events = FaultEvents([detect_first, detect_second], journal, Instruments())
    assert events.poll() == POLL_INTERVAL
    assert not journal.after(0).events
    events.poll()
    events.poll()
    assert [event.message for event in journal.after(0).events] == ["first", "second"]


def find_severities(check: Callable[..., Any]) -> set[str]:
    """Return the severities that a check names, also through the other functions of its module."""
    assert isinstance(check, FunctionType)
    seen = set[str]()
    texts = set[str]()
    pending: list[object] = [check]
    while pending:
        item = pending.pop()
        if isinstance(item, Health):
            texts.add(item.name)
        elif isinstance(item, partial):
            pending += item.keywords.values()
        elif isinstance(item, FunctionType) and item.__module__ == check.__module__:
            pending.append(unwrap(item).__code__)
        elif isinstance(item, CodeType):
            pending += item.co_consts
            pending += [check.__globals__.get(name) for name in set(item.co_names) - seen]
            seen.update(item.co_names)
            texts.update(item.co_names)
    return texts & set(Health.__members__)


def test_the_checks_that_run_only_on_request_report_no_errors() -> None:
    """The periodic status check skips them, so their errors would reach neither the log nor an alert."""
    assert "DOWN" in find_severities(kernel.find_faults)
    skipped_checks: list[Callable[..., Any]] = [autostart_faults, libvirt_network_faults, vms.find_faults]
    for declared in create_monitor([])._host_checks:
        if not declared.is_continuous:
            skipped_checks += functions_of(declared)
    assert len(skipped_checks) >= 14
    for check in skipped_checks:
        assert find_severities(check) - {"OK"} == {"DEGRADED"}, f"{check.__module__}.{check.__name__}"


def test_each_kind_of_part_has_its_labels() -> None:
    assert set(PARTS) == set(get_args(PartKind))
