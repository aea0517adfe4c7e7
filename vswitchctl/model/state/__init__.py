"""Data types for a host's desired and observed state. `__all__` is the public API for OpenFlow apps."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vswitchctl.model.state.resources import (
        OWNER_KEY,
        OWNER_PREFIX,
        ROOT,
        ROUTE_PROTOCOL,
        AnsweredGateway,
        BondSpec,
        DesiredState,
        Device,
        Facts,
        Foreign,
        HostPortSpec,
        LinuxBridgeSpec,
        NamespaceSpec,
        NetlinkState,
        ObservedNetlink,
        ObservedOvs,
        OvsBridgeSpec,
        OvsPortSpec,
        OvsState,
        Owner,
        PortKey,
        Remark,
        RouteSpec,
        ServiceSpec,
        TapSpec,
        TunnelEnds,
        TunnelSpec,
        TunSpec,
        UnderlaySpec,
        VethEnd,
        VethSpec,
        VifMarks,
        carries_bond,
        carries_tunnels,
        parse_alias,
        parse_owner,
        whole_topology,
    )

__all__ = [
    "OWNER_KEY",
    "OWNER_PREFIX",
    "ROOT",
    "ROUTE_PROTOCOL",
    "AnsweredGateway",
    "BondSpec",
    "DesiredState",
    "Device",
    "Facts",
    "Foreign",
    "HostPortSpec",
    "LinuxBridgeSpec",
    "NamespaceSpec",
    "NetlinkState",
    "ObservedNetlink",
    "ObservedOvs",
    "OvsBridgeSpec",
    "OvsPortSpec",
    "OvsState",
    "Owner",
    "PortKey",
    "Remark",
    "RouteSpec",
    "ServiceSpec",
    "TapSpec",
    "TunSpec",
    "TunnelEnds",
    "TunnelSpec",
    "UnderlaySpec",
    "VethEnd",
    "VethSpec",
    "VifMarks",
    "carries_bond",
    "carries_tunnels",
    "parse_alias",
    "parse_owner",
    "whole_topology",
]


def __getattr__(name: str) -> object:
    """Import the module `resources` lazily (PEP 562), because most commands do not need it."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from vswitchctl.model.state import resources

    return getattr(resources, name)
