"""Check that it is safe to apply a topology change that connects several hosts to one LAN."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator

from vswitchctl.errors import Conflict
from vswitchctl.features.lan.interruptions import gateway_interruptions
from vswitchctl.model.document.placement import placement
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import SEPARATE, Overlay, Topology, Uplink
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.planning.feature_hooks import PlanHooks, ReadHosts
from vswitchctl.planning.older_hosts import hosts_before
from vswitchctl.topology.graph.paths import wires

FIRST_RELEASE_WITH_LANS = (0, 2, 0)
"""The first vswitchctl release in which every build lets several hosts share a physical LAN.

Release 0.1.0 has this feature only in some builds.
"""

_RELEASE = ".".join(map(str, FIRST_RELEASE_WITH_LANS))


def shared_lan_warnings(topology: Topology, known: Stored | None) -> Iterator[WarningView]:
    """Warn if a change puts previously separate uplinks ('lan: separate') on the same LAN.

    `known` is the topology before the change, or None if the topology is new.
    """
    nodes = known.topology.nodes if known is not None else {}
    separate_uplinks = {name for name, node in nodes.items() if type(node) is Uplink and node.lan == SEPARATE}
    if not separate_uplinks:
        return
    for network, lans in wires(topology).lans.items():
        new_lan_of = {uplink: lan for uplink, lan in lans.items() if uplink in separate_uplinks}
        uplinks_per_lan = Counter(new_lan_of.values())
        joined = sorted(uplink for uplink, lan in new_lan_of.items() if uplinks_per_lan[lan] > 1)
        if joined:
            yield WarningView(
                code="lan-shared",
                entity=f"networks/{network}",
                message="vswitchctl will now assume that these uplinks are on the same physical LAN: "
                f"{', '.join(joined)}. Traffic between hosts will cross that LAN",
                remedy="upgrade vswitchctl on all hosts first. If an uplink is not on that LAN, write "
                f"'lan: {SEPARATE}' on the uplink",
            )


def refuse_hosts_without_lans(topology: Topology, known: Stored | None, hosts: ReadHosts) -> None:
    """Raise Conflict if a change would cause a loop on a host with an old vswitchctl release.

    If both a LAN and tunnels connect the hosts, old releases send broadcasts over both.
    """
    sharing = _hosts_with_lan_and_tunnels(topology)
    if not sharing or (known is not None and sharing <= _hosts_with_lan_and_tunnels(known.topology)):
        return
    older = hosts_before(FIRST_RELEASE_WITH_LANS, sharing, hosts())
    if older:
        raise Conflict(
            (
                f"the vswitchctl release is too old on these hosts: {', '.join(older)}. The old release "
                "would send traffic through both the physical LAN and the tunnels, and this would "
                "create a loop"
            ),
            f"upgrade these hosts to vswitchctl {_RELEASE} or later, or remove the overlay",
        )


def _hosts_with_tunnels(topology: Topology) -> set[str]:
    """Return the hosts that have a link to an overlay or to another host."""
    places = placement(topology)
    tunnelled = set[str]()
    for a, b, _ in wires(topology).trunks:
        placed_ends = [end for end in (a, b) if not isinstance(topology.nodes[end], Overlay)]
        end_hosts = {places.get(end, "") for end in placed_ends}
        leads_to_overlay = len(placed_ends) == 1
        if leads_to_overlay or len(end_hosts) > 1:
            tunnelled |= end_hosts
    return tunnelled


def _hosts_with_lan_and_tunnels(topology: Topology) -> frozenset[str]:
    """Return the hosts that are connected to other hosts by both tunnels and a shared physical LAN."""
    links = wires(topology)
    if not any(links.lans.values()):
        return frozenset()
    places = placement(topology)
    tunnelled = _hosts_with_tunnels(topology)
    affected_hosts = set[str]()
    for network, lans in links.lans.items():
        hosts_by_lan = defaultdict[str, set[str]](set)
        for uplink, lan in lans.items():
            hosts_by_lan[lan].add(places.get(links.attached[network][uplink], ""))
        for hosts in hosts_by_lan.values():
            if len(hosts & tunnelled) > 1:
                affected_hosts |= hosts & tunnelled
    return frozenset(affected_hosts)


HOOKS = PlanHooks(
    refuse_in_cluster=refuse_hosts_without_lans,
    change_warnings=shared_lan_warnings,
    interruptions=gateway_interruptions,
)
