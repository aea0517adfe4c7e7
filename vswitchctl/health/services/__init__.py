"""Observe libvirt, DHCP services, address ranges and the interfaces of VMs."""

from __future__ import annotations

from vswitchctl.health.observer import HealthSources, Observer


def observers(sources: HealthSources) -> list[Observer]:
    """Return the observers of this package."""
    return []
