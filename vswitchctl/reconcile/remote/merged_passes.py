"""Merge the result of a host's reconcile pass with the results of its remote switches."""

from collections import ChainMap
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from vswitchctl.model.state.resources import DesiredState, ObservedOvs, OvsBridgeSpec, OvsState
from vswitchctl.reconcile.passes import Outcome, Pass
from vswitchctl.runtime.differences import only_keys


def _union[K, V](mappings: Iterable[Mapping[K, V]]) -> dict[K, V]:
    merged: dict[K, V] = {}
    for mapping in mappings:
        merged.update(mapping)
    return merged


def merge_outcomes(local: Outcome | None, remote: Outcome) -> Outcome:
    """Combine a topology's status on this host with its status on a remote switch."""
    if local is None:
        return remote
    return Outcome(
        max(local.generation, remote.generation),
        verified=local.verified and remote.verified,
        failures={**remote.failures, **local.failures},
        pending={**remote.pending, **local.pending},
        gone=local.gone and remote.gone,
        remarks={**remote.remarks, **local.remarks},
        joined_nics=remote.joined_nics if local.gone else local.joined_nics,
    )


def restrict_to_declared(last: Pass, declared: Mapping[str, OvsBridgeSpec]) -> Pass:
    """Limit a remote switch's reconcile result to the bridges that belong to a topology.

    The bridges in `declared` are always added to the result's desired state, even if the switch has never
    been reachable.
    """
    owned = {**declared, **last.desired.ovs.bridges}
    desired = replace(last.desired, ovs=OvsState(owned, last.desired.ovs.ports))
    return replace(last, desired=desired, ovs=None if last.ovs is None else _select_bridges(last.ovs, owned))


def _select_bridges(remote: ObservedOvs, bridges: Collection[str]) -> ObservedOvs:
    """Return the observed state of Open vSwitch, restricted to `bridges` and their ports."""
    owned = OvsState(
        only_keys(remote.owned.bridges, bridges),
        {key: spec for key, spec in remote.owned.ports.items() if key.bridge in bridges},
    )
    ofports = {key: number for key, number in remote.ofports.items() if key.bridge in bridges}
    down = {key: worked for key, worked in remote.down.items() if key.bridge in bridges}
    return replace(remote, owned=owned, ofports=ofports, down=down)


def merge_desired(local: DesiredState, passes: Sequence[Pass]) -> DesiredState:
    """Merge the desired state of the host with the desired states of its remote switches."""
    states = [local, *(remote_pass.desired for remote_pass in passes)]
    return replace(
        local,
        ovs=OvsState(
            _union(state.ovs.bridges for state in states),
            _union(state.ovs.ports for state in states),
        ),
        flows=_union(state.flows for state in states),
        cookies=ChainMap(*(state.cookies for state in states)),  # type: ignore[arg-type]  # read-only
        pending=_union(state.pending for state in states),
        meters=_union(state.meters for state in states),
        meter_owners=_union(state.meter_owners for state in states),
        groups=_union(state.groups for state in states),
        remarks=_union(state.remarks for state in states),
        tunnels=_union(state.tunnels for state in states),
        shared_gateways=frozenset(gateway for state in states for gateway in state.shared_gateways),
        lan_uplinks=_union(state.lan_uplinks for state in states),
        next_hop_probes=tuple(probe for state in states for probe in state.next_hop_probes),
        answered=local.answered.union(*(state.answered for state in states)),
    )


def merge_observed_ovs(local: ObservedOvs, passes: Sequence[Pass]) -> ObservedOvs:
    """Add the bridges and ports of the remote switches to the host's observed Open vSwitch state.

    All other fields, such as the supported datapath types, still describe only the host.
    """
    states = [local, *(remote_pass.ovs for remote_pass in passes if remote_pass.ovs is not None)]
    return replace(
        local,
        owned=OvsState(
            _union(state.owned.bridges for state in states),
            _union(state.owned.ports for state in states),
        ),
        ofports=_union(state.ofports for state in states),
        down=_union(state.down for state in states),
        resumed=local.resumed.union(*(state.resumed for state in states)),
    )
