"""Decide which existing devices can be reused for the desired Linux bridges and veth pairs."""

import errno
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from vswitchctl.drivers.netlink.namespace_cache import HostNamespaces
from vswitchctl.drivers.netlink.reader import LocatedLink, are_peers, ends_by_owner
from vswitchctl.drivers.netlink.requests import refused
from vswitchctl.model.state.changes import Change, Kind
from vswitchctl.model.state.resources import ROOT, VethEnd, VethSpec


@dataclass(slots=True)
class Placement:
    """A plan that says which existing Linux bridges and veth pairs to reuse or delete.

    - `bridges` and `pairs` identify the reusable devices. Their key is the `id()` of a requested change.
    - `doomed` maps each device to delete to the change that requires it, or to None for a crash leftover.
    - `refused` lists the requested changes that cannot be applied, each with an error message.
    """

    bridges: set[int] = field(default_factory=set)
    pairs: dict[int, tuple[LocatedLink, LocatedLink]] = field(default_factory=dict)
    doomed: dict[LocatedLink, Change | None] = field(default_factory=dict)
    refused: list[tuple[Change, str]] = field(default_factory=list)


def plan_placement(host: HostNamespaces, bridges: Sequence[Change], veths: Sequence[Change]) -> Placement:
    """Decide which existing devices to reuse or delete, and which changes to refuse."""
    placement = Placement()
    for change in bridges:
        _place_bridge(host, change, placement)
    owned = ends_by_owner(host.contents)
    for change in veths:
        _place_pair(host, change, owned, placement)
    # Reuse a veth pair only if neither of its interfaces is scheduled for deletion.
    placement.pairs = {
        change_id: pair
        for change_id, pair in placement.pairs.items()
        if not any(end in placement.doomed for end in pair)
    }
    return placement


def _place_bridge(host: HostNamespaces, change: Change, placement: Placement) -> None:
    link = host.link(ROOT, str(change.key))
    if link is None:
        return
    if link.owner is None and not link.unfinished:
        placement.refused.append((change, _describe_name_conflict(link.name)))
    elif link.kind == "bridge" and not link.unfinished:
        placement.bridges.add(id(change))
    else:
        placement.doomed[LocatedLink(ROOT, link)] = change


def _place_pair(
    host: HostNamespaces, change: Change, owned: Mapping[str, list[LocatedLink]], placement: Placement
) -> None:
    """Reuse the veth pair of a change if possible, and doom the other devices that carry its tag."""
    spec: VethSpec = change.desired
    tagged_ends = owned.get(str(change.key), [])
    pair = _find_reusable_pair(host, spec, tagged_ends)
    if pair is not None:
        placement.pairs[id(change)] = pair
    else:  # A new pair is needed, so its two names must become free.
        for end in (spec.a, spec.b):
            occupant = _find_existing_device(host, end)
            if occupant is None or occupant in tagged_ends:
                continue
            is_unmanaged = occupant.link.owner is None and not occupant.link.unfinished
            if is_unmanaged and not _is_peer_of(occupant, tagged_ends, host):
                placement.refused.append((change, _describe_name_conflict(end.name, end.namespace)))
                return
            placement.doomed[occupant] = change
    for stray in tagged_ends:
        if pair is None or stray not in pair:
            placement.doomed[stray] = change


def _find_existing_device(host: HostNamespaces, end: VethEnd) -> LocatedLink | None:
    link = host.link(end.namespace, end.name)
    return LocatedLink(end.namespace, link) if link is not None else None


def _find_reusable_pair(
    host: HostNamespaces, spec: VethSpec, tagged_ends: Sequence[LocatedLink]
) -> tuple[LocatedLink, LocatedLink] | None:
    """Return the two interfaces of an existing veth pair if the pair can be reused, or else None.

    Both interfaces must have the desired name and namespace. At least one interface must carry the expected
    ownership tag in its alias.
    """
    a = _find_existing_device(host, spec.a)
    b = _find_existing_device(host, spec.b)
    if a is None or b is None or not are_peers(a, b, host.contents):
        return None
    return (a, b) if a in tagged_ends or b in tagged_ends else None


def _is_peer_of(located: LocatedLink, tagged_ends: Sequence[LocatedLink], host: HostNamespaces) -> bool:
    """Return whether a device is the veth peer of any of the given interfaces."""
    return any(are_peers(located, end, host.contents) for end in tagged_ends)


def describe_creation_error(change: Change, error: OSError, part: str = "") -> str:
    """Return the error message for a device that could not be created.

    Either another device has taken the name since the last read, or the kernel has refused the request.
    """
    if error.errno != errno.EEXIST:
        return refused(change, error, part)
    if change.kind is Kind.LINUX_BRIDGE:
        return _describe_name_conflict(change.name)
    spec: Any = change.desired
    # The message puts quotes around the name, so a pair of names needs only the inner quotes.
    return _describe_name_conflict(f"{spec.a.name}' or '{spec.b.name}")


def _describe_name_conflict(name: str, namespace: str = ROOT) -> str:
    if namespace != ROOT:
        return (
            f"device '{name}' already exists in namespace '{namespace}' and is not managed by vswitchctl; "
            "rename the interface or delete the device"
        )
    return (
        f"device '{name}' already exists and is not managed by vswitchctl; rename the node or "
        "delete the device"
    )
