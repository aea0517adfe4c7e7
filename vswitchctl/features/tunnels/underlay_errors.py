"""Finds the topology that causes an error in a host's shared underlay. The module is pure."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from vswitchctl.features.tunnels.compile_underlay import UnderlayCompiler
from vswitchctl.features.tunnels.forged_packets import host_tunnels
from vswitchctl.model.state.resources import Facts, TunnelEnds
from vswitchctl.pipeline.app import App


def find_culprit(
    apps: Sequence[App],
    ends: Sequence[TunnelEnds],
    facts: Facts,
    age: Callable[[TunnelEnds], tuple[bool, ...]],
) -> str | None:
    """Return the first topology whose tunnels make the underlay fail, or None if the underlay compiles.

    The tunnels are added one topology at a time, beginning with the highest `age`. If two
    topologies fail only together, the error is therefore attributed to the topology that changed last.
    """
    accepted: list[TunnelEnds] = []
    for candidate in sorted(ends, key=age, reverse=True):
        accepted = sorted([*accepted, candidate])
        try:
            host_tunnels(accepted, facts.devices)
            UnderlayCompiler(apps).compile(accepted, facts)
        except Exception:  # noqa: BLE001  # The caller already has the error, and reports it.
            return candidate.owner.topology
    return None
