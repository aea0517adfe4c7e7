"""Follow a frame across a physical LAN, from the sending uplink to the receiving uplinks."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Uplink
from vswitchctl.topology.graph.paths import Forwarding, forwarding, wires
from vswitchctl.topology.queries.nat import group_routers_by_outside_network


class LanPaths:
    """Predicts which hosts receive a frame from a physical LAN. Paths are cached for each network."""

    def __init__(self, stored: Stored) -> None:
        self._topology = stored.topology
        self._links = wires(stored.topology, stored.failed)
        self._paths: dict[str, Forwarding] = {}

    def beyond(self, uplink: str, vid: int | None, mac: str) -> Iterator[tuple[str, str]]:
        """Yield each (bridge, uplink) that receives a frame sent over the physical LAN from `uplink`.

        The function assumes that the LAN never floods unicast frames. It treats an unknown destination `mac`
        as an external machine.
        """
        network = self._find_network(uplink, vid)
        if network is None:
            return
        lan_by_uplink: Mapping[str, str] = self._links.lans.get(network, {})
        if uplink not in lan_by_uplink:
            return
        paths = self._find_paths(network)
        is_multicast = bool(int(mac[:2], 16) & 1)  # The group bit is the lowest bit of the first byte.
        target_switch = None if is_multicast else self._find_switch(network, mac, paths)
        for peer_uplink, lan in lan_by_uplink.items():
            is_peer_on_same_lan = peer_uplink != uplink and lan == lan_by_uplink[uplink]
            bridge = paths.attached.get(peer_uplink)
            if bridge is None or not is_peer_on_same_lan:
                continue
            leads_to_target = _leads_to_switch(paths, bridge, peer_uplink, target_switch)
            if is_multicast or leads_to_target or mac == self._topology.lan_gateway_mac(network, peer_uplink):
                yield bridge, peer_uplink

    def translators(self, uplink: str, vid: int | None, fields: Mapping[str, str]) -> list[tuple[str, str]]:
        """Return the (bridge, uplink) of each remote gateway that could apply NAT to a frame.

        Standby gateways are included, because they can become active at any time. A frame's outside address
        is its source if it comes to the NAT gateway from the LAN, and its destination if it leaves through
        NAT. The list is empty unless that address belongs to an endpoint of the topology.
        """
        network = self._find_network(uplink, vid) or ""
        if not self._has_endpoint_as_outside_address(network, fields):
            return []
        # A broadcast reaches every other uplink on the LAN.
        return list(self.beyond(uplink, vid, "ff:ff:ff:ff:ff:ff"))

    def _has_endpoint_as_outside_address(self, network: str, fields: Mapping[str, str]) -> bool:
        """Check whether a frame passes through NAT, and an endpoint in `network` has its outside address."""
        topology = self._topology
        routers = group_routers_by_outside_network(topology).get(network, ())
        # Between routing and NAT, an outgoing packet has one of these temporary destination addresses.
        next_hop_macs = (
            topology.nat_hop_mac(name, route.via)
            for name in routers
            for route in topology.routers[name].routes
        )
        if fields.get("dl_dst") == topology.nat_host_mac(network):  # The frame comes from the outside.
            outside_address = fields.get("nw_src", "")
        elif fields.get("dl_dst", "") in next_hop_macs:  # The frame goes to the outside.
            outside_address = fields.get("nw_dst", "")
        else:
            return False
        return any(
            outside_address in map(strip_prefix_length, interface.ip)
            for interface in topology.endpoints().values()
            if interface.network == network
        )

    def _find_paths(self, network: str) -> Forwarding:
        if network not in self._paths:
            self._paths[network] = forwarding(self._topology, network, self._links)
        return self._paths[network]

    def _find_network(self, uplink: str, vid: int | None) -> str | None:
        node = self._topology.nodes.get(uplink)
        if not isinstance(node, Uplink):
            return None
        if vid is None:
            return node.network
        return next((network for network, tag in node.trunk.items() if tag == vid), None)

    def _find_switch(self, network: str, mac: str, paths: Forwarding) -> str | None:
        """Return the switch to which the endpoint with this MAC address is attached, or None."""
        for end, switch in paths.attached.items():
            if self._topology.interface(end) is not None and self._topology.endpoint_mac(end) == mac:
                return switch
        return None


def _leads_to_switch(paths: Forwarding, bridge: str, uplink: str, target_switch: str | None) -> bool:
    """Check whether `bridge` is the target, or has a path to it that does not go back through `uplink`."""
    if target_switch is None:
        return False
    if bridge == target_switch:
        return True
    next_hop = paths.next_hop.get((bridge, target_switch))
    return next_hop is not None and next_hop != uplink
