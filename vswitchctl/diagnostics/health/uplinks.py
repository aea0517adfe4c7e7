"""Check the health of uplinks, based on the link states of their network devices.

Each kind of uplink, such as a bond, has its own function that evaluates the link states.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import TypeVar

from vswitchctl.diagnostics.health.observer import HealthSnapshot
from vswitchctl.diagnostics.health.underlay_layout import UplinkPlace, list_layouts, read_switch
from vswitchctl.drivers.netlink.link_state import read_link_states
from vswitchctl.errors import InternalError
from vswitchctl.model.document.placement import is_switch
from vswitchctl.model.state.link_state import LinkState
from vswitchctl.model.state.resources import ObservedOvs
from vswitchctl.model.views.health import Blockage, Health, HealthView
from vswitchctl.reconcile.handle import LoopHandle

_Item = TypeVar("_Item")

UplinkJudge = Callable[[UplinkPlace, Mapping[str, LinkState], ObservedOvs | None], HealthView | None]
"""An `UplinkJudge` is a function that computes the health of one kind of uplink, such as a bond.

The function returns None for every other kind of uplink.
"""


class UplinkObserver:
    """Checks the health of the uplinks on this host and on the remote switches that it manages."""

    def __init__(self, loop: LoopHandle, judges: Sequence[UplinkJudge]) -> None:
        self._loop = loop
        self._judges = judges

    def observe(self, snapshot: HealthSnapshot) -> Iterator[HealthView]:
        for stored, layout in list_layouts(snapshot):
            for uplink in layout.uplinks.values():
                # Skip an uplink that has no port yet, because the sync status reports that problem.
                if uplink.host == snapshot.host and uplink.port in snapshot.last_pass.desired.ovs.ports:
                    ovs = read_switch(self._loop, stored, uplink.place)
                    yield self._view(uplink, ovs).model_copy(update={"source": uplink.source(stored)})

    def _view(self, uplink: UplinkPlace, ovs: ObservedOvs | None) -> HealthView:
        if not is_switch(uplink.place):
            states = read_link_states(uplink.node.interfaces)
        elif ovs is not None and uplink.device_port in ovs.owned.ports:
            states = _remote_states(uplink, ovs)
        else:
            reason = (
                f"the state of uplink {uplink.name} is unknown, because vswitchctl could not read the "
                f"uplink's port from switch {uplink.place}"
            )
            build_view = uplink_view(uplink)
            return build_view(health=Health.UNCHECKED, reason=reason)
        for judge in self._judges:
            view = judge(uplink, states, ovs)
            if view is not None:
                return view
        raise InternalError(f"no feature reports the health of uplink {uplink.name}")


def _remote_states(uplink: UplinkPlace, ovs: ObservedOvs) -> dict[str, LinkState]:
    """Read the link states of an uplink's NICs from the OVSDB of a remote switch.

    A NIC that is administratively down is reported as NO_CARRIER.
    """
    bond = ovs.bonds.get(uplink.device_port)
    if bond is not None:
        return {member.name: LinkState.UP if member.up else LinkState.NO_CARRIER for member in bond.members}
    if uplink.device_port not in ovs.down:
        state = LinkState.UP
    elif ovs.down[uplink.device_port]:  # The port has worked before, so it has only lost its link.
        state = LinkState.NO_CARRIER
    else:
        state = LinkState.MISSING
    return dict.fromkeys(uplink.node.interfaces, state)


def uplink_view(uplink: UplinkPlace) -> partial[HealthView]:
    """Return a function that builds health reports with the uplink's name and ports filled in."""
    networks = [network for network in (uplink.node.network, *uplink.node.trunk) if network]
    return partial(
        HealthView,
        topology=uplink.topology,
        entity=uplink.entity,
        kind="bond" if uplink.node.bonded else "uplink",
        name="+".join(uplink.node.interfaces),
        ports=_without_duplicates([uplink.device_port.name, uplink.port.name]),
        networks=_without_duplicates(networks),
        cause=uplink.cause,
    )


def uplink_blocks(uplink: UplinkPlace) -> tuple[Blockage, ...]:
    """Return the bridge ports that cannot forward traffic while the uplink is down."""
    ports = _without_duplicates([uplink.port, uplink.device_port])
    return tuple(Blockage(bridge=port.bridge, port=port.name) for port in ports)


def _without_duplicates(items: Iterable[_Item]) -> tuple[_Item, ...]:
    return tuple(dict.fromkeys(items))
