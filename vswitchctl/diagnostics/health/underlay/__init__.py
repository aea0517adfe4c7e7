"""Observe uplinks, bonds, VLANs and tunnels."""

from __future__ import annotations

from vswitchctl.diagnostics.health.observer import HealthSources, Observer
from vswitchctl.diagnostics.health.underlay_layout import Layouts
from vswitchctl.features.bonds.health import LacpNegotiations
from vswitchctl.features.lan.health import UplinkObserver
from vswitchctl.features.lan.health_vlans import VlanObserver
from vswitchctl.features.lan.peer_readiness import PeerReadiness
from vswitchctl.features.tunnels.health import TunnelObserver


def observers(sources: HealthSources) -> list[Observer]:
    """Return the observers of this package."""
    loop, layouts = sources.loop, Layouts()
    negotiations = LacpNegotiations(loop)
    loop.watch(negotiations)
    return [
        Observer(("uplink", "bond"), UplinkObserver(loop, layouts, negotiations).observe),
        Observer(("vlan",), VlanObserver(loop, layouts, PeerReadiness(sources.peers)).observe),
        Observer(("tunnel",), TunnelObserver(loop, layouts).observe),
    ]
