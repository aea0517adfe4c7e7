"""Create the health monitor and the fault detectors of a host from the hooks of all features."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from vswitchctl.diagnostics.health import processes
from vswitchctl.diagnostics.health.external_bridges import observe_external_bridges
from vswitchctl.diagnostics.health.fault_detectors import FaultDetector
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks, HealthSources
from vswitchctl.diagnostics.health.foreign_flows import observe_foreign_flows
from vswitchctl.diagnostics.health.libvirt import observe_libvirt
from vswitchctl.diagnostics.health.monitor import HealthMonitor
from vswitchctl.diagnostics.health.observer import HealthSnapshot, Observer
from vswitchctl.diagnostics.health.uplinks import UplinkObserver
from vswitchctl.diagnostics.health.vm_interfaces import InterfaceObserver
from vswitchctl.errors import Unreachable
from vswitchctl.feature import load_hooks
from vswitchctl.model.state.intent import Intent


def create_health_checks(
    sources: HealthSources, process_problems: Callable[[], tuple[str, ...]], *further: FeatureHealth
) -> tuple[HealthMonitor, list[FaultDetector]]:
    """Create the health monitor with all its checks, and the detectors for faults such as loops.

    `further` has the checks of packages that are not features.
    """
    loop = sources.loop

    def snapshot() -> HealthSnapshot:
        intent: Intent = {}
        with suppress(Unreachable):  # Ignore database errors here. `vswitchctl doctor` reports them.
            intent = {
                name: stored for name, stored in sources.read_intent().items() if stored.concerns(loop.host)
            }
        return HealthSnapshot(loop.host, intent, loop.snapshot().last_pass)

    features = [hooks.create(sources) for hooks in load_hooks(HealthHooks).values()]
    features += further
    judges = [judge for feature in features for judge in feature.uplink_judges]
    observers = [
        *processes.observers(sources, process_problems),
        Observer(("uplink", "bond"), UplinkObserver(loop, judges).observe, order=30),
        Observer(("libvirt",), partial(observe_libvirt, loop), order=90),
        Observer(("vm-interface",), InterfaceObserver(loop).observe, order=120),
        *(observer for feature in features for observer in feature.observers),
    ]
    extensions = [
        Observer(("switch",), observe_external_bridges),
        Observer(("switch",), observe_foreign_flows),
        *(extension for feature in features for extension in feature.extensions),
    ]
    for extension in extensions:
        position = [observer.kinds for observer in observers].index(extension.kinds)
        observers[position] = _extend(observers[position], extension)
    detectors = [detector for feature in features for detector in feature.fault_detectors]
    return HealthMonitor(snapshot, observers), detectors


def _extend(observer: Observer, extension: Observer) -> Observer:
    return replace(observer, observe=lambda state: (*observer.observe(state), *extension.observe(state)))
