"""Determine the health of each bond from the link state and LACP state of its members.

A new bond member has 4 seconds to negotiate LACP.
"""

import threading
import time
from collections.abc import Collection, Iterator, Mapping
from functools import partial
from math import inf
from typing import Final

from vswitchctl.diagnostics.health.check import Check, HealthSnapshot, Needs
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks, HealthSources
from vswitchctl.diagnostics.health.underlay_layout import UplinkPlace, describe_place
from vswitchctl.diagnostics.health.uplinks import observe_uplinks, uplink_blocks, uplink_view
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.bond import LACP_REMEDY, BondState
from vswitchctl.model.state.link_state import LinkState
from vswitchctl.model.state.resources import ObservedOvs, PortKey
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.runtime.time_scale import scaled

NEGOTIATION_TIMEOUT: Final = scaled(4.0)
"""A bond member has this many seconds to find its LACP partner. IEEE 802.1AX's short timeout is 3 s."""

_LONG_AGO: Final = -inf
"""This start time marks a member that has found its partner, so that its grace period is over."""


class LacpNegotiations(Watcher):
    """Records when each bond member's link came up, so that health checks can wait for LACP.

    No polling is needed, because the reconcile loop reports every link change.
    """

    def __init__(self, loop: LoopHandle) -> None:
        self._loop = loop
        self._lock = threading.Lock()
        self._up_since: dict[tuple[PortKey, str], float] = {}

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        remote_loops = () if self._loop.remote is None else self._loop.remote.loops()
        passes = (after, *(loop.snapshot().last_pass for loop in remote_loops))
        bonds: dict[PortKey, BondState] = {}
        for last_pass in passes:
            if last_pass.ovs:
                bonds.update(last_pass.ovs.bonds)
        self.record(bonds)

    def record(self, bonds: Mapping[PortKey, BondState]) -> None:
        """Record when each bond member's link came up, which starts its grace period for LACP.

        A member that later loses its LACP partner gets no new grace period.
        """
        now = time.monotonic()
        with self._lock:
            up_since = {}
            for key, bond in bonds.items():
                for member in bond.members:
                    uses_lacp = member.partner is not None
                    if not member.up or not uses_lacp:
                        continue
                    if member.partner:
                        up_since[key, member.name] = _LONG_AGO
                    else:
                        up_since[key, member.name] = self._up_since.get((key, member.name), now)
            self._up_since = up_since

    def is_negotiating(self, bond: PortKey, member: str) -> bool:
        """Check whether a bond member came up so recently that it may still find its LACP partner."""
        with self._lock:
            up_since = self._up_since.get((bond, member), inf)  # An unrecorded member has just come up.
            return time.monotonic() < up_since + NEGOTIATION_TIMEOUT


def judge_bond(
    uplink: UplinkPlace,
    states: Mapping[str, LinkState],
    bond: BondState | None,
    negotiating: Collection[str] = (),
) -> Fault:
    """Return the health of a bond. `negotiating` lists the members that are still negotiating LACP."""
    view = uplink_view(uplink)
    bond_name = f"{uplink.name} of {describe_place(uplink.place)}"
    failed = {name: state for name, state in states.items() if state is not LinkState.UP}
    without_partner = [name for name in (bond.without_partner if bond else ()) if name not in failed]
    refused_names = ", ".join(name for name in without_partner if name not in negotiating)
    if failed:
        details = ", and ".join(f"{name} {state.value}" for name, state in failed.items())
        name, state = next(iter(failed.items()))
        view = partial(view, remedy=state.remedy(name, uplink.place))
        if len(failed) == len(states):
            reason = f"bond {bond_name} has no working member: {details}"
            return view(severity=Health.DOWN, reason=reason, blocks=uplink_blocks(uplink))
        sentences = [f"bond {bond_name} has lost a member: {details}"]
        if refused_names:
            sentences.append(f"The physical switch does not negotiate LACP on {refused_names}")
        return view(severity=Health.DEGRADED, reason=". ".join(sentences))
    if refused_names:
        # A bond without an LACP partner works as active-backup (lacp-fallback-ab, ovs-vswitchd.conf.db(5)).
        is_backup = len(without_partner) == len(states)
        effect = "only one member carries traffic" if is_backup else "the bond has lost capacity"
        return view(
            severity=Health.DEGRADED,
            reason=(
                f"bond {bond_name} receives no LACP packets from the physical switch on {refused_names}, so "
                f"{effect}"
            ),
            remedy=f"{LACP_REMEDY[0].upper()}{LACP_REMEDY[1:]}.",
        )
    if without_partner:
        return view(severity=Health.UNCHECKED, reason=f"bond {bond_name} is still negotiating LACP")
    return view(severity=Health.OK)


def _observe_bonds(
    loop: LoopHandle, negotiations: LacpNegotiations, snapshot: HealthSnapshot
) -> Iterator[Fault]:
    def judge(uplink: UplinkPlace, states: Mapping[str, LinkState], ovs: ObservedOvs | None) -> Fault:
        port = uplink.device_port
        negotiating = []
        if snapshot.last_pass.number:  # Without the daemon, no pass has seen when a member came up.
            negotiating = [name for name in states if negotiations.is_negotiating(port, name)]
        return judge_bond(uplink, states, None if ovs is None else ovs.bonds.get(port), negotiating)

    return observe_uplinks(loop, snapshot, judge, bonded=True)


def _create(sources: HealthSources) -> FeatureHealth:
    negotiations = LacpNegotiations(sources.loop)
    sources.loop.watch(negotiations)
    observe = partial(_observe_bonds, sources.loop, negotiations)
    return FeatureHealth(checks=(Check(observe, ("bond",), Needs.HOST, order=35),))


HOOKS = HealthHooks(_create)
