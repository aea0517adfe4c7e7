"""Observe uplinks, bonds, VLANs and tunnels."""

from __future__ import annotations

from vswitchctl.health.observer import HealthSources, Observer
from vswitchctl.health.underlay.lacp import LacpNegotiations
from vswitchctl.health.underlay.layout import Layouts
from vswitchctl.health.underlay.peer_readiness import PeerReadiness
from vswitchctl.health.underlay.tunnels import TunnelObserver
from vswitchctl.health.underlay.uplinks import UplinkObserver
from vswitchctl.health.underlay.vlans import VlanObserver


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
