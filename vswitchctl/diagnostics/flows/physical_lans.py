"""The uplinks of other hosts at which a frame comes in that one host sends to a physical LAN. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Uplink
from vswitchctl.topology.graph.paths import Forwarding, forwarding, wires
from vswitchctl.topology.queries.nat import sharing_routers


class LanPaths:
    """Of one topology; paths of a network are computed once."""

    def __init__(self, stored: Stored) -> None:
        self._topology = stored.topology
        self._links = wires(stored.topology, stored.failed)
        self._paths: dict[str, Forwarding] = {}

    def beyond(self, uplink: str, vid: int | None, mac: str) -> Iterator[tuple[str, str]]:
        """(bridge, uplink) of the others that get a frame for this MAC address. vid: its VLAN tag.

        A switch learns where machines are: one that is declared gets the frame at one uplink, and one that is
        not is outside.
        """
        network = self._network(uplink, vid)
        lans: Mapping[str, str] = self._links.lans.get(network or "", {})
        if network is None or uplink not in lans:
            return
        paths = self._paths.get(network)
        if paths is None:
            paths = self._paths[network] = forwarding(self._topology, network, self._links)
        group = bool(int(mac[:2], 16) & 1)
        to = None if group else self._switch(network, mac, paths)
        for other, lan in lans.items():
            bridge = paths.attached.get(other)
            if bridge is None or other == uplink or lan != lans[uplink]:
                continue
            behind = to is not None and (bridge == to or paths.next_hop.get((bridge, to), other) != other)
            if group or behind or mac == self._topology.lan_gateway_mac(network, other):
                yield bridge, other

    def translators(self, uplink: str, vid: int | None, fields: Mapping[str, str]) -> list[tuple[str, str]]:
        """Return the bridge and the uplink of each other host that may perform NAT for a frame.

        The list is empty unless the frame is sent to the active gateway host, and comes from or goes to an
        endpoint of the outer network. The hosts choose the active gateway host at run time.
        """
        topology, network = self._topology, self._network(uplink, vid) or ""
        routers = sharing_routers(topology).get(network, ())
        hops = (
            topology.nat_hop_mac(name, route.via)
            for name in routers
            for route in topology.routers[name].routes
        )
        if fields.get("dl_dst") == topology.nat_host_mac(network):
            address = fields.get("nw_src")
        elif fields.get("dl_dst", "") in hops:
            address = fields.get("nw_dst")
        else:
            return []
        interfaces = (
            interface for interface in topology.endpoints().values() if interface.network == network
        )
        declared = any(text.partition("/")[0] == address for interface in interfaces for text in interface.ip)
        return list(self.beyond(uplink, vid, "ff:ff:ff:ff:ff:ff")) if declared else []

    def _network(self, uplink: str, vid: int | None) -> str | None:
        node = self._topology.nodes.get(uplink)
        if not isinstance(node, Uplink):
            return None
        return node.network if vid is None else next((n for n, tag in node.trunk.items() if tag == vid), None)

    def _switch(self, network: str, mac: str, paths: Forwarding) -> str | None:
        """The switch of the endpoint with this MAC address."""
        ends = ((end, at) for end, at in paths.attached.items() if self._topology.interface(end) is not None)
        return next((at for end, at in ends if self._topology.endpoint_mac(end) == mac), None)
