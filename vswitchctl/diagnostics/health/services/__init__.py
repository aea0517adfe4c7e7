"""Observe libvirt, DHCP services, address ranges, VM interfaces and VM names."""

from __future__ import annotations

from functools import partial

from vswitchctl.diagnostics.health.libvirt import observe_libvirt
from vswitchctl.diagnostics.health.observer import HealthSources, Observer
from vswitchctl.diagnostics.health.vm_interfaces import InterfaceObserver
from vswitchctl.features.dhcp.health import observe_dhcp
from vswitchctl.features.libvirt_networks.health import RangeObserver
from vswitchctl.features.libvirt_networks.health_vm_names import NameObserver


def observers(sources: HealthSources) -> list[Observer]:
    """Return the observers of this package."""
    return [
        Observer(("libvirt",), partial(observe_libvirt, sources.loop)),
        Observer(("dhcp",), partial(observe_dhcp, sources.loop)),
        Observer(("address-range",), RangeObserver().observe),
        Observer(("vm-interface",), InterfaceObserver(sources.loop).observe),
        Observer(("vm-name",), NameObserver().observe),
    ]
