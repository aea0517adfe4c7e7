"""Derive from a host's health which networks its VMs cannot use beyond that host."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from vswitchctl.diagnostics.health.underlay_layout import stored_layout
from vswitchctl.features.lan.health_vlans import select_paths
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.health import Health, HealthView
from vswitchctl.topology.graph.failed_tunnels import failed_in_network


def find_lost_networks(stored: Stored, host: str, health: Iterable[HealthView]) -> dict[str, HealthView]:
    """Map each network in which `host` reaches no other host to the fault that cuts it off."""
    views = [view for view in health if (view.host, view.topology) == (host, stored.topology.name)]
    uplinks = [view for view in views if view.kind in ("uplink", "bond")]
    tunnels = [view for view in views if view.kind == "tunnel"]
    has_tunnel = not all(map(_carries_nothing, tunnels))
    lost = dict(_find_missing_vlans(stored, host, views))
    for network in stored.topology.networks:
        network_uplinks = [view for view in uplinks if network in view.networks]
        if has_tunnel or not all(map(_carries_nothing, network_uplinks)):
            continue
        faults = network_uplinks or tunnels
        if faults:
            lost[network] = faults[0]
    return lost


def limits_packet_size(view: HealthView) -> bool:
    return any(blockage.larger_than for blockage in view.blocks)


def _carries_nothing(view: HealthView) -> bool:
    return view.health is Health.DOWN and not limits_packet_size(view)


def _find_missing_vlans(
    stored: Stored, host: str, views: Sequence[HealthView]
) -> Iterator[tuple[str, HealthView]]:
    """Yield the networks in which none of the probed hosts replies, unless they take a detour."""
    faults = [view for view in views if view.kind == "vlan" and view.health is Health.DOWN]
    if not faults:
        return
    unblocked_peers = defaultdict[str, set[str]](set)
    detoured = set()
    for path in select_paths(stored, stored_layout(stored, host), host):
        unblocked_peers[path.network].add(path.peer.host)
        if failed_in_network(path.uplink.name, path.network) in stored.failed:
            detoured.add(path.network)
    for view in faults:
        for blockage in view.blocks:
            remaining = unblocked_peers[blockage.network]
            remaining.discard(blockage.peer)
            # A blockage without a peer affects all hosts. Otherwise, the last peer must be blocked too.
            if not (blockage.peer and remaining) and blockage.network not in detoured:
                yield blockage.network, view
