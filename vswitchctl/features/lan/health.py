"""Observe uplinks and bonds: the state of their devices, and LACP."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from functools import partial

from vswitchctl.diagnostics.health.observer import HostSnapshot
from vswitchctl.diagnostics.health.underlay.switch_state import read_switch
from vswitchctl.diagnostics.health.underlay_layout import Layouts, UplinkPlace, describe_place
from vswitchctl.drivers.netlink.link_state import read_link_states
from vswitchctl.features.bonds.health import LacpNegotiations
from vswitchctl.model.document.placement import is_switch
from vswitchctl.model.state.bond import LACP_REMEDY, BondState
from vswitchctl.model.state.link_state import LinkState
from vswitchctl.model.state.resources import ObservedOvs
from vswitchctl.model.views.health import Blockage, Health, HealthView
from vswitchctl.reconcile.handle import LoopHandle


class UplinkObserver:
    """Observes the uplinks of this host and of the remote switches that it manages."""

    def __init__(self, loop: LoopHandle, layouts: Layouts, negotiations: LacpNegotiations) -> None:
        self._loop, self._layouts, self._negotiations = loop, layouts, negotiations

    def observe(self, snapshot: HostSnapshot) -> Iterator[HealthView]:
        for stored, layout in self._layouts.of(snapshot):
            for uplink in layout.uplinks.values():
                # The sync status reports an uplink that has no port yet.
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
            return _part(uplink)(health=Health.UNCHECKED, reason=reason)
        if not uplink.node.bonded:
            return judge_uplink(uplink, states[uplink.port.name])
        key = uplink.device_port
        negotiating = [name for name in states if self._negotiations.is_negotiating(key, name)]
        return judge_bond(uplink, states, None if ovs is None else ovs.bonds.get(key), negotiating)


def _remote_states(uplink: UplinkPlace, ovs: ObservedOvs) -> dict[str, LinkState]:
    """Return the states as the database of a remote switch has them. A disabled device has no link there."""
    bond = ovs.bonds.get(uplink.device_port)
    if bond is not None:
        return {member.name: LinkState.UP if member.up else LinkState.NO_CARRIER for member in bond.members}
    state = {None: LinkState.UP, True: LinkState.NO_CARRIER, False: LinkState.MISSING}
    return dict.fromkeys(uplink.node.interfaces, state[ovs.down.get(uplink.device_port)])


def _part(uplink: UplinkPlace) -> partial[HealthView]:
    return partial(
        HealthView,
        topology=uplink.topology,
        entity=uplink.entity,
        kind="bond" if uplink.node.bonded else "uplink",
        name="+".join(uplink.node.interfaces),
        ports=tuple(dict.fromkeys((uplink.device_port.name, uplink.port.name))),
        networks=tuple(dict.fromkeys(filter(None, (uplink.node.network, *uplink.node.trunk)))),
        cause=uplink.cause,
    )


def _blocks(uplink: UplinkPlace) -> tuple[Blockage, ...]:
    ports = dict.fromkeys((uplink.port, uplink.device_port))
    return tuple(Blockage(bridge=port.bridge, port=port.name) for port in ports)


_UPLINK_FAULTS = {
    LinkState.NO_CARRIER: "uplink {name} of {place} has no carrier",
    LinkState.DISABLED: "uplink {name} of {place} is administratively down",
    LinkState.MISSING: "uplink {name} of {place} does not exist",
}


def judge_uplink(uplink: UplinkPlace, state: LinkState) -> HealthView:
    """Return the health of an uplink with one device."""
    if state is LinkState.UP:
        return _part(uplink)(health=Health.OK)
    return _part(uplink)(
        health=Health.DOWN,
        reason=_UPLINK_FAULTS[state].format(name=uplink.port.name, place=describe_place(uplink.place)),
        remedy=state.remedy(uplink.port.name, uplink.place),
        blocks=_blocks(uplink),
    )


def judge_bond(
    uplink: UplinkPlace,
    states: Mapping[str, LinkState],
    bond: BondState | None,
    negotiating: Collection[str] = (),
) -> HealthView:
    """Return the health of a bond. `negotiating` names the members that may still find their partner."""
    view, bond_name = _part(uplink), f"{uplink.name} of {describe_place(uplink.place)}"
    failed = {name: state for name, state in states.items() if state is not LinkState.UP}
    silent = [name for name in (bond.without_partner if bond else ()) if name not in failed]
    refused = ", ".join(name for name in silent if name not in negotiating)
    if failed:
        details = ", and ".join(f"{name} {state.value}" for name, state in failed.items())
        name, state = next(iter(failed.items()))
        view = partial(view, remedy=state.remedy(name, uplink.place))
        if len(failed) == len(states):
            reason = f"bond {bond_name} has no working member: {details}"
            return view(health=Health.DOWN, reason=reason, blocks=_blocks(uplink))
        sentences = [f"bond {bond_name} has lost a member: {details}"]
        if refused:
            sentences.append(f"The physical switch does not negotiate LACP on {refused}")
        return view(health=Health.DEGRADED, reason=". ".join(sentences))
    if refused:
        # With lacp-fallback-ab, a bond without any partner works as active-backup: ovs-vswitchd.conf.db(5).
        return view(
            health=Health.DEGRADED,
            reason=(
                f"bond {bond_name} receives no LACP packets from the physical switch on {refused}, so only "
                "one member carries traffic"
                if len(silent) == len(states)
                else f"bond {bond_name} receives no LACP packets from the physical switch on {refused}, so "
                "the bond has lost capacity"
            ),
            remedy=f"{LACP_REMEDY[0].upper()}{LACP_REMEDY[1:]}.",
        )
    if silent:
        return view(health=Health.UNCHECKED, reason=f"bond {bond_name} is still negotiating LACP")
    return view(health=Health.OK)
