"""Compile the NAT configuration of each bridge on this host.

The configuration depends on the available kernel modules, and on whether this host is the active or a standby
NAT gateway.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import chain

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.inputs import MISSING_MODULES, SYSTEM_DATAPATH
from vswitchctl.compiler.wiring import host_wiring
from vswitchctl.compiler.wiring_builder import Wiring
from vswitchctl.features.conntrack.compile import bridge_helpers
from vswitchctl.features.lan.compile_active_gateway import bridge_gateways
from vswitchctl.features.nat.health_checks.compile_targets import checked_translations
from vswitchctl.model.switch import LanGateway, SwitchNat


@step(host_wiring, SYSTEM_DATAPATH, MISSING_MODULES, compare=True)
def _missing_modules(
    wiring: Wiring, system_datapath: bool, modules: frozenset[str]
) -> dict[str, frozenset[str]]:
    """Map each bridge on the kernel datapath to the NAT helper modules that the kernel lacks."""
    return {
        name: modules
        for name, bridge in wiring.ovs.bridges.items()
        if system_datapath and bridge.datapath_type == "system"
    }


@step(checked_translations, bridge_gateways, _missing_modules, bridge_helpers)
def bridge_nats(
    translations: Mapping[str, Sequence[SwitchNat]],
    gateways: Mapping[str, Sequence[LanGateway]],
    missing: Mapping[str, frozenset[str]],
    has_helpers: Mapping[str, bool],
) -> dict[str, tuple[SwitchNat, ...]]:
    """Return the NAT routers of each bridge, each marked as active or standby on this host.

    Only an active router may use its pool of NAT addresses.
    """
    active_tags = {gateway.tag for gateway in chain.from_iterable(gateways.values()) if gateway.answers}
    return {
        bridge: tuple(
            replace(
                router,
                answers=not router.host or router.tag in active_tags,
                missing_modules=missing.get(bridge, frozenset()),
                has_helpers=has_helpers.get(bridge, True),
            )
            for router in routers
        )
        for bridge, routers in translations.items()
    }
