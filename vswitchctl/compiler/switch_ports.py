"""Compile the ports that Open vSwitch has numbered. A port without a number has no flows."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from operator import attrgetter
from typing import Any

from vswitchctl.compiler.cache import ITEMS, Items, step
from vswitchctl.compiler.endpoints import Endpoint
from vswitchctl.compiler.feature_hooks import Collected
from vswitchctl.compiler.forwarding_plan import (
    ForwardingPlan,
    end_membership,
    forwarding_plan,
    port_memberships,
)
from vswitchctl.compiler.inputs import own_ofports, uplink_nodes
from vswitchctl.compiler.wiring import host_wiring
from vswitchctl.compiler.wiring_builder import Wiring
from vswitchctl.model.state.resources import Owner, PortKey
from vswitchctl.model.switch import Membership, SwitchPort, VlanHandover
from vswitchctl.model.topology import Uplink

PortNumbers = Mapping[tuple[str, str], int]
"""The OpenFlow number of each port, by the bridge and the name of the port's peer."""


@step(host_wiring, own_ofports, compare=True)
def port_numbers(wiring: Wiring, ofports: Mapping[PortKey, int]) -> PortNumbers:
    return {place: ofports[key] for place, key in wiring.ports.items() if key in ofports}


def numbers_towards(numbers: PortNumbers, bridge: str, peers: Iterable[str]) -> tuple[int, ...]:
    """Return the sorted numbers of the ports that lead from a bridge to the given peers."""
    ofports = (numbers.get((bridge, peer)) for peer in peers)
    return tuple(sorted(ofport for ofport in ofports if ofport is not None))


@step(host_wiring, own_ofports)
def pending_ports(wiring: Wiring, ofports: Mapping[PortKey, int]) -> dict[Owner, str]:
    """Return a reason for each entity whose port was refused or has no number yet."""
    waiting = "Open vSwitch has not assigned an OpenFlow port number to port '{}' of bridge '{}'"
    keys = (*wiring.ports.values(), *(ports.far for ports in wiring.vlans.values()))
    reasons = {
        wiring.ovs.ports[key].owner: waiting.format(key.name, key.bridge)
        for key in keys
        if key not in ofports
    }
    return {**reasons, **wiring.refused}


@step(host_wiring, port_numbers, compare=True)
def _port_owners(wiring: Wiring, numbers: PortNumbers) -> dict[tuple[str, str], Owner]:
    return {place: wiring.ovs.ports[wiring.ports[place]].owner for place in numbers}


@step(host_wiring, own_ofports, compare=True)
def _vlan_handovers(wiring: Wiring, ofports: Mapping[PortKey, int]) -> dict[tuple[str, str], VlanHandover]:
    return {
        place: VlanHandover(ofports[device], ofports[far], vid)
        for place, (device, far, vid) in wiring.vlans.items()
        if device in ofports and far in ofports
    }


@step(
    ITEMS,
    forwarding_plan,
    uplink_nodes,
    port_numbers,
    _port_owners,
    port_memberships,
    _vlan_handovers,
    Collected(lambda _, hooks: hooks.port_fields),
    compare=True,
)
def switch_ports(
    items: Items,
    plan: ForwardingPlan,
    uplinks: Mapping[str, Uplink],
    numbers: PortNumbers,
    owners: Mapping[tuple[str, str], Owner],
    memberships: Mapping[tuple[str, str], tuple[Membership, ...]],
    vlans: Mapping[tuple[str, str], VlanHandover],
    feature_fields: Mapping[str, Mapping[str, object]],
) -> dict[str, tuple[SwitchPort, ...]]:
    """Return the ports of each bridge. An unchanged port stays the same object, so its flows stay cached."""
    names, peers = tuple(feature_fields), [peer for _, peer in numbers]
    rows = zip(*(map(values.get, peers) for values in feature_fields.values()), strict=True)
    ports = defaultdict[str, list[SwitchPort]](list)
    for place, ofport in numbers.items():
        bridge, peer = place
        endpoint, networks = plan.ends.get(peer), memberships.get(place, ())
        if endpoint is not None and not networks:
            # The VM is at another bridge. Its port must be ready before the VM migrates to this host.
            networks = (end_membership(plan, peer, endpoint.interface.network),)
        native = numbers.get((bridge, plan.natives[peer])) if peer in plan.natives else None
        ports[bridge].append(
            items.get(
                place,
                _port,
                ofport,
                owners[place],
                networks,
                endpoint,
                vlans.get(place),
                native,
                peer in uplinks,
                names,
                next(rows, ()),
            )
        )
    return {bridge: tuple(sorted(ports[bridge], key=attrgetter("ofport"))) for bridge in plan.bridges}


def _port(
    ofport: int,
    owner: Owner,
    memberships: tuple[Membership, ...],
    endpoint: Endpoint | None,
    vlan: VlanHandover | None,
    native: int | None,
    is_uplink: bool,
    field_names: Sequence[str],
    field_values: Sequence[Any],
) -> SwitchPort:
    return SwitchPort(
        ofport,
        owner,
        memberships,
        endpoint=endpoint is not None,
        vlan=vlan,
        native=native,
        outside=is_uplink,
        interface=None if endpoint is None else endpoint.interface,
        **dict(zip(field_names, field_values, strict=True)),
    )
