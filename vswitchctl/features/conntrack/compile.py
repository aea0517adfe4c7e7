"""Find the ports whose conntrack zones contain connections that were transferred from another host."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.feature_hooks import CompileHooks
from vswitchctl.compiler.inputs import TRANSFERRED_ZONES
from vswitchctl.compiler.switch_ports import switch_ports
from vswitchctl.model.switch import PortAcl, SwitchPort


@step(switch_ports, TRANSFERRED_ZONES, compare=True)
def _transferred(
    bridges: Mapping[str, Sequence[SwitchPort]], zones: frozenset[int]
) -> dict[str, tuple[PortAcl, ...]]:
    if not zones:
        return {}
    return {
        bridge: tuple(port.acl for port in ports if port.acl is not None and port.acl.zone in zones)
        for bridge, ports in bridges.items()
    }


HOOKS = CompileHooks(flow_only_fields={"carried": _transferred})
