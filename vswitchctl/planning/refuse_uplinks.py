"""Refuse uplinks that would cut the host off from a device that it uses itself. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from vswitchctl.compiler.used_uplinks import KernelUplink, abandoned, coming, hindrance
from vswitchctl.diagnostics.doctor.addresses import idle_addresses
from vswitchctl.errors import Conflict
from vswitchctl.model.state.host_device import DeviceUse
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import ObservedNetlink, ObservedOvs
from vswitchctl.model.topology import Topology

Uses = Callable[[Collection[str]], Mapping[str, DeviceUse]]
"""The host's own use of devices, by name, without those that are not there."""


def refuse_used_uplinks(
    candidate: Stored,
    uplinks: Sequence[KernelUplink],
    ovs: ObservedOvs,
    uses: Uses,
    moved: Collection[str] = (),
) -> None:
    """Raise Conflict where a device that this host needs would become a port of the kernel's datapath.

    uplinks: those on this host. moved: devices with a port that the host uses in their place.
    A reconcile pass decides likewise: `add_uplink` in compiler/wiring_uplinks.py.
    """
    devices = coming((one.device for one in uplinks), ovs)
    found = uses(devices) if devices else {}
    for one in uplinks:
        use = found.get(one.device)
        why = abandoned(one, moved) or (None if use is None else hindrance(one, use))
        if why is not None:
            source = candidate.source(f"nodes/{one.name}")
            where = f"nodes/{one.name}{f' ({source})' if source else ''}"
            raise Conflict(f"{where}: {why.what}", why.remedy)


def idle_warnings(here: Topology, netlink: ObservedNetlink, ovs: ObservedOvs) -> Iterator[str]:
    """Warnings of host addresses on devices where they are unreachable."""
    kernel = {name for name, spec in ovs.owned.bridges.items() if spec.datapath_type == "system"}
    for one in idle_addresses(here, netlink.addressed, kernel):
        yield f"{one.entity}: {one.found}; {one.remedy}"
