"""Observe gateways, next hops and NAT."""

from __future__ import annotations

from functools import partial

from vswitchctl.diagnostics.health.observer import HealthSources, Observer
from vswitchctl.features.lan.health_gateways import GatewayObserver
from vswitchctl.features.nat.health import NatObserver
from vswitchctl.features.routing.health import observe_next_hops


def observers(sources: HealthSources) -> list[Observer]:
    """Return the observers of this package."""
    return [
        Observer(("gateway",), GatewayObserver(sources.loop).observe),
        Observer(("next-hop",), partial(observe_next_hops, sources.loop)),
        Observer(("nat",), NatObserver(sources).observe),
    ]
