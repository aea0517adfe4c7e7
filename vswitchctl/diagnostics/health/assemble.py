"""Create the health monitor and the fault detectors of a host from the hooks of all features."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial

from vswitchctl.diagnostics.health import processes
from vswitchctl.diagnostics.health.check import Check, HealthSnapshot, Needs, check_on_request
from vswitchctl.diagnostics.health.external_bridges import observe_external_bridges
from vswitchctl.diagnostics.health.external_namespaces import NamespaceObserver, check_own_routes
from vswitchctl.diagnostics.health.fault_detectors import FaultDetector
from vswitchctl.diagnostics.health.feature_hooks import HealthHooks, HealthSources
from vswitchctl.diagnostics.health.foreign_flows import observe_foreign_flows
from vswitchctl.diagnostics.health.libvirt import observe_libvirt
from vswitchctl.diagnostics.health.monitor import HealthMonitor
from vswitchctl.diagnostics.health.scans import find_scans
from vswitchctl.diagnostics.health.state_disk import find_disk_faults
from vswitchctl.diagnostics.health.upgrade_keys import find_exposures
from vswitchctl.diagnostics.health.vm_interfaces import InterfaceObserver
from vswitchctl.errors import Unreachable
from vswitchctl.feature import load_hooks
from vswitchctl.model.state.intent import Intent, topologies_on


def create_health_checks(
    sources: HealthSources,
    process_problems: Callable[[], tuple[str, ...]],
    further: Iterable[Check] = (),
    available: Needs = Needs.SWITCH,
) -> tuple[HealthMonitor, list[FaultDetector]]:
    """Create the health monitor with all its checks, and the detectors for faults such as loops.

    `further` has the checks of packages that are not features. A check that needs more than is `available`
    is left out.
    """
    loop = sources.loop

    def snapshot() -> HealthSnapshot:
        intent: Intent = {}
        with suppress(Unreachable):  # Ignore database errors here. `vswitchctl doctor` reports them.
            intent = topologies_on(loop.host, sources.read_intent())
        return HealthSnapshot(loop.host, intent, loop.snapshot().last_pass)

    features = [hooks.create(sources) for hooks in load_hooks(HealthHooks).values()]
    checks = [
        *processes.list_checks(sources, process_problems),
        Check(lambda _: find_disk_faults(sources.settings()), needs=Needs.HOST, order=25),
        Check(partial(observe_libvirt, loop), ("libvirt",), order=90),
        Check(InterfaceObserver(loop).observe, ("vm-interface",), order=120),
        Check(observe_external_bridges, ("switch",)),
        Check(NamespaceObserver(loop).observe, ("switch",)),
        check_on_request(check_own_routes),
        Check(find_exposures),
        Check(partial(find_scans, loop)),
        Check(observe_foreign_flows, ("switch",)),
        *(check for feature in features for check in feature.checks),
        *further,
    ]
    detectors = [detector for feature in features for detector in feature.fault_detectors]
    return HealthMonitor(snapshot, [check for check in checks if check.needs <= available]), detectors
