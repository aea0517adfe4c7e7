"""Choose the host at which a frame enters from a LAN that several hosts share."""

from contextlib import suppress
from dataclasses import replace

from vswitchctl.diagnostics.tracing.entry import Sender, find_entry
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.packet import Packet, address_of, gateway_mac_at, with_vlan_network
from vswitchctl.diagnostics.tracing.path import Walker, gateway_orders
from vswitchctl.diagnostics.tracing.site_faults import HostDown
from vswitchctl.errors import NotFound
from vswitchctl.model.document.placement import placement
from vswitchctl.pipeline.tables import ROUTE
from vswitchctl.topology.graph.paths import wires
from vswitchctl.topology.queries.nat import outer_owner


def enter_from_lan(
    hosts: Hosts, source: Sender, packet: Packet, receiver: Sender | None
) -> tuple[Sender, Packet]:
    """Move a request from any uplink of a LAN to the one that the LAN would deliver it to."""
    if not is_for_nat(source, packet):
        source, packet = enter_at_active_gateway(hosts, source, packet) or (source, packet)
    if receiver is not None:
        source = _uplink_chosen_by_lan(hosts, source, packet)
    return source, packet


def enter_at_active_gateway(hosts: Hosts, source: Sender, packet: Packet) -> tuple[Sender, Packet] | None:
    """Redirect a packet for the gateway on a shared LAN to the host that announces it, or return None.

    Any other packet stays as it is.
    """
    candidates = _list_gateway_uplinks(source, source.end, source.network)
    if not candidates:
        return source, packet
    shared_mac = source.topology.gateway_mac(source.network)
    if packet.fields.get("dl_dst") not in (gateway_mac_at(source), shared_mac):
        return source, packet
    # Only the active host routes a frame for the MAC address that all hosts share.
    to_all = replace(packet, fields=packet.fields | {"dl_dst": shared_mac})
    for uplink in candidates:
        with suppress(HostDown, NotFound):  # The next host may have taken over from this one.
            entry = hosts.find_entry(f"{source.topology.name}/{uplink}")
            walk = Walker(hosts.appctl, hosts.names, to_all, {}).from_port(entry.bridge, entry.port)
            if walk.passes(ROUTE):
                return replace(entry, arrival_network=source.network), to_all
    return None


def _uplink_chosen_by_lan(hosts: Hosts, source: Sender, packet: Packet) -> Sender:
    """Return the uplink to which a shared LAN delivers a frame for another host, or else `source`."""
    lans = hosts.names.lans.get(source.topology.name)
    if lans is None or source.is_endpoint:
        return source
    tag = packet.fields.get("dl_vlan", "")
    receivers = list(lans.beyond(source.end, int(tag) if tag.isdecimal() else None, packet.fields["dl_dst"]))
    if len(receivers) != 1:
        return source
    bridge, uplink = receivers[0]
    names = hosts.cross(source.stored, bridge)
    return with_vlan_network(find_entry(names, f"{source.topology.name}/{uplink}"), packet.fields)


def is_for_nat(source: Sender, packet: Packet) -> bool:
    """Check whether a packet is sent from an outside network to one of its NAT addresses."""
    topology = source.topology
    address = address_of(packet.fields.get("nw_dst"))
    router = outer_owner(topology, address) if address else None
    return router is not None and topology.routers[router].outside == source.network


def _list_gateway_uplinks(source: Sender, way_out: str, network: str) -> list[str]:
    """Return the uplinks that can run the gateway, likeliest first, or none unless several hosts have one."""
    links = wires(source.topology, source.stored.failed)
    lan_of = links.lans.get(network, {})
    if way_out not in lan_of:
        return []
    order = gateway_orders(source.topology, links).get(network, ())
    uplinks = [uplink for uplink in order if lan_of[uplink] == lan_of[way_out]]
    places = placement(source.topology)
    if len({places.get(uplink) for uplink in uplinks}) < 2:
        return []
    return sorted(uplinks, key=lambda uplink: links.is_down(links.attached[network][uplink], uplink, network))
