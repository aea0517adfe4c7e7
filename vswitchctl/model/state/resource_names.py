"""List the names that the resources of a host occupy, spelt like claims: 'dev:NAME' or 'netns:NAME'."""

from collections.abc import Iterator, Mapping
from typing import Any

from vswitchctl.model.state.changes import Kind
from vswitchctl.model.state.resources import ROOT, NetlinkState, OvsState, Owner


def needed_names(kind: Kind, key: Any, spec: Any) -> list[str]:
    """Return the devices in the root namespace, and the namespaces, that a resource creates or uses."""
    if kind in (Kind.NAMESPACE, Kind.TUN):
        return [f"netns:{key}"]
    if kind in (Kind.LINUX_BRIDGE, Kind.BRIDGE):
        return [f"dev:{key}"]
    if kind is Kind.VETH:
        ends = spec.a, spec.b
        return [f"dev:{end.name}" if end.namespace == ROOT else f"netns:{end.namespace}" for end in ends]
    if kind is Kind.PORT:
        return [f"dev:{name}" for name in (key.name, *spec.devices(key.name))]
    return []


def name_users(netlink: NetlinkState, ovs: OvsState) -> Iterator[tuple[str, Owner]]:
    """Yield each name that the resources need, with the object that needs it."""
    by_kind: Mapping[Kind, Mapping[Any, Any]] = {
        Kind.NAMESPACE: netlink.namespaces,
        Kind.LINUX_BRIDGE: netlink.linux_bridges,
        Kind.VETH: netlink.veths,
        Kind.BRIDGE: ovs.bridges,
        Kind.PORT: ovs.ports,
    }
    for kind, specs in by_kind.items():
        for key, spec in specs.items():
            for name in needed_names(kind, key, spec):
                yield name, spec.owner
    for device, tap in netlink.taps.items():
        yield f"dev:{device}", tap.owner


def describe_name(resource: str) -> str:
    kind, _, name = resource.partition(":")
    return f"network namespace '{name}'" if kind == "netns" else f"device '{name}'"
