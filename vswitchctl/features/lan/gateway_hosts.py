"""Gateways on physical LANs: the host that answers for their addresses there, and its standbys. Pure.

Hosts hear each other's heartbeats on the LAN itself. So each decides by what it hears, without a database:
the first of a fixed order that is there answers. In a LAN that is cut in two each part has a gateway.
"""

from __future__ import annotations

import hashlib
import itertools
from collections import Counter
from collections.abc import Collection, Mapping
from typing import NamedTuple

from vswitchctl.model.document.placement import is_switch, placement
from vswitchctl.model.topology import Topology
from vswitchctl.topology.graph.paths import Wires
from vswitchctl.topology.graph.physical_lans import is_lan
from vswitchctl.topology.queries.routing import routed_subnets

MAX_ANSWERING = 8
"""Maximum number of hosts that may answer for a gateway. Each sends heartbeats, and Open vSwitch hears at
most 256 of a LAN (CFM_MAX_RMPS in lib/cfm.c)."""


class LanGateways(NamedTuple):
    """Which hosts answer for gateways on physical LANs, and which send heartbeats.

    orders: network -> its uplinks to a LAN, first the one that answers while it is there. Those behind
    MAX_ANSWERING, and those that send no heartbeats, never do. watched: uplink -> the network by which it
    sends and hears heartbeats.
    """

    orders: Mapping[str, tuple[str, ...]]
    watched: Mapping[str, str]


def lan_gateways(topology: Topology, links: Wires) -> LanGateways:
    """The order of the hosts that answer for each gateway on a LAN."""
    routed = {
        network: uplinks
        for network, uplinks in links.lans.items()
        if uplinks and network in links.routers and routed_subnets(topology.networks[network])
    }
    watched = _watched(topology, routed) if routed else {}
    orders = {network: _order(topology, network, uplinks, watched) for network, uplinks in routed.items()}
    sending = {uplink for order in orders.values() for uplink in order}
    return LanGateways(orders, {uplink: watched[uplink] for uplink in sorted(sending & watched.keys())})


def mark(topology: str, uplink: str) -> int:
    """The number that the heartbeats of an uplink have."""
    return _number(topology, uplink) >> 2 or 1


def _order(
    topology: Topology, network: str, uplinks: Collection[str], watched: Mapping[str, str]
) -> tuple[str, ...]:
    """The same few hosts for all networks, each in an order of its own: so they share the work.

    All of them hear each other.
    """
    all_uplinks = sorted(uplinks, key=lambda uplink: _number(topology.name, uplink))
    counts = Counter(watched[uplink] for uplink in uplinks if uplink in watched)
    heard_by = min(counts, key=lambda name: (-counts[name], name), default=None)
    few = [uplink for uplink in all_uplinks if heard_by and watched.get(uplink) == heard_by][:MAX_ANSWERING]
    few = few or all_uplinks[:1]
    return tuple(sorted(few, key=lambda uplink: _number(topology.name, network, uplink)))


def _number(*words: str) -> int:
    return int.from_bytes(hashlib.blake2b("/".join(words).encode(), digest_size=8).digest())


def _watched(topology: Topology, routed: Mapping[str, Mapping[str, str]]) -> dict[str, str]:
    """One network for all uplinks on a physical LAN, the one that most carry, and another for the rest."""
    places = placement(topology)
    import networkx as nx

    joined = nx.Graph(
        (uplink, lan)
        for uplinks in routed.values()
        for uplink, lan in uplinks.items()
        if not is_switch(places.get(uplink, ""))
    )
    found = dict[str, str]()
    for group in nx.connected_components(joined):
        left = set(itertools.filterfalse(is_lan, group))
        while left:
            counts = Counter({network: len(left & uplinks.keys()) for network, uplinks in routed.items()})
            network = min(counts, key=lambda name: (-counts[name], name))
            found |= dict.fromkeys(left & routed[network].keys(), network)
            left -= routed[network].keys()
    return found
