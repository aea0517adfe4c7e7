"""Merges the pass of a host with the passes of its remote switches. Pure."""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from vswitchctl.model.state.resources import DesiredState, ObservedOvs, OvsBridgeSpec, OvsState
from vswitchctl.reconcile.passes import Outcome, Pass


def both(here: Outcome | None, there: Outcome) -> Outcome:
    """Merge two outcomes of a topology that is on several machines."""
    if here is None:
        return there
    return Outcome(
        max(here.generation, there.generation),
        verified=here.verified and there.verified,
        failures={**there.failures, **here.failures},
        pending={**there.pending, **here.pending},
        gone=here.gone and there.gone,
        remarks={**there.remarks, **here.remarks},
        members=there.members if here.gone else here.members,
    )


def confined(last: Pass, declared: Mapping[str, OvsBridgeSpec]) -> Pass:
    """The last pass of a switch, limited to the bridges that are declared there.

    A switch that never answered has its bridges as they are declared.
    """
    owned = {**declared, **last.desired.ovs.bridges}
    desired = replace(last.desired, ovs=OvsState(owned, last.desired.ovs.ports))
    return replace(last, desired=desired, ovs=None if last.ovs is None else _only(last.ovs, owned))


def _only(there: ObservedOvs, bridges: Collection[str]) -> ObservedOvs:
    """The observed state of these bridges alone."""
    owned = OvsState(
        {name: spec for name, spec in there.owned.bridges.items() if name in bridges},
        {key: spec for key, spec in there.owned.ports.items() if key.bridge in bridges},
    )
    ofports = {key: number for key, number in there.ofports.items() if key.bridge in bridges}
    down = {key: worked for key, worked in there.down.items() if key.bridge in bridges}
    return replace(there, owned=owned, ofports=ofports, down=down)


def united(here: DesiredState, passes: Sequence[Pass]) -> DesiredState:
    """The desired state of the host and its switches."""
    every = [here, *(one.desired for one in passes)]
    return replace(
        here,
        ovs=OvsState(
            {name: spec for one in every for name, spec in one.ovs.bridges.items()},
            {key: spec for one in every for key, spec in one.ovs.ports.items()},
        ),
        flows={bridge: flows for one in every for bridge, flows in one.flows.items()},
        cookies=ChainMap(*(one.cookies for one in every)),  # type: ignore[arg-type]  # read-only
        pending={owner: why for one in every for owner, why in one.pending.items()},
        meters={bridge: meters for one in every for bridge, meters in one.meters.items()},
        meter_owners={key: owner for one in every for key, owner in one.meter_owners.items()},
        remarks={owner: remark for one in every for owner, remark in one.remarks.items()},
        tunnels={key: ends for one in every for key, ends in one.tunnels.items()},
        lan_uplinks={key: ends for one in every for key, ends in one.lan_uplinks.items()},
        next_hop_probes=tuple(probe for one in every for probe in one.next_hop_probes),
        answered=here.answered.union(*(one.answered for one in every)),
    )


def united_ovs(here: ObservedOvs, passes: Sequence[Pass]) -> ObservedOvs:
    """The observed state of the host and its switches; of names, datapaths and foreign objects the host's."""
    every = [here, *(one.ovs for one in passes if one.ovs is not None)]
    return replace(
        here,
        owned=OvsState(
            {name: spec for one in every for name, spec in one.owned.bridges.items()},
            {key: spec for one in every for key, spec in one.owned.ports.items()},
        ),
        ofports={key: number for one in every for key, number in one.ofports.items()},
        down={key: worked for one in every for key, worked in one.down.items()},
    )
