"""Find the bridges that use conntrack helpers, and the ports with connections from another host."""

from collections.abc import Mapping, Sequence

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.feature_hooks import CompileHooks
from vswitchctl.compiler.inputs import TRANSFERRED_ZONES, WITHOUT_HELPERS
from vswitchctl.compiler.switch_ports import switch_ports
from vswitchctl.compiler.wiring import host_wiring
from vswitchctl.compiler.wiring_builder import Wiring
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


@step(host_wiring, WITHOUT_HELPERS, compare=True)
def bridge_helpers(wiring: Wiring, datapaths: frozenset[str]) -> dict[str, bool]:
    """Return for each bridge whether it uses the helpers for FTP and TFTP."""
    return {name: bridge.datapath_type not in datapaths for name, bridge in wiring.ovs.bridges.items()}


# Apps read the ports with transferred connections from `Switch.carried`, whose name is a released interface.
HOOKS = CompileHooks(flow_only_fields={"carried": _transferred, "has_helpers": bridge_helpers})
