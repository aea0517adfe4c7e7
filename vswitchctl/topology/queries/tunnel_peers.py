"""List the hosts to which a host has tunnels, with the packet size that must reach each of them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from vswitchctl.model.document.placement import placement, tunnel_addresses, tunnel_ends
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.topology import Topology


def peer_ping_sizes(intent: Intent, host: str) -> Mapping[str, int]:
    """Map the address of each tunnel peer to the largest packet size, in bytes, that must reach the peer."""
    mtus: dict[str, int] = {}
    for stored in intent.values():
        for _, address, mtu in tunnel_peers(stored.topology, host):
            mtus[address] = max(mtu, mtus.get(address, 0))
    return mtus


def tunnel_peers(topology: Topology, host: str) -> Iterator[tuple[str, str, int]]:
    """Yield (name, tunnel address, declared path MTU) for each tunnel peer of a host."""
    hosts = placement(topology)
    addresses = tunnel_addresses(topology)
    tunnel_hosts = {hosts.get(end.bridge, "") for end in tunnel_ends(topology)} & topology.hosts.keys()
    if host in tunnel_hosts:
        for peer in sorted(tunnel_hosts - {host}):
            if peer in addresses:
                yield peer, addresses[peer], min(topology.hosts[end_host].mtu for end_host in (host, peer))
