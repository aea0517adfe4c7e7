"""Leave a trace open where the host and libvirt's rules decide what happens to its packet."""

from collections.abc import Iterator
from ipaddress import ip_address, ip_interface

from vswitchctl.diagnostics.tracing.feature_hooks import TraceHooks
from vswitchctl.diagnostics.tracing.host_bridges import find_bridge_to_host, list_host_bridges
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.legs import Leg, Objection, Sending
from vswitchctl.diagnostics.tracing.packet import Packet
from vswitchctl.drivers.through_host.routes import RouteLookup
from vswitchctl.model.state.adopted_networks import AdoptedFacts
from vswitchctl.model.views.health import LOST_NAT
from vswitchctl.topology.queries.adopted import find_external_bridge
from vswitchctl.topology.queries.routing import AnyAddress
from vswitchctl.topology.queries.through_host import find_exits


def _admit(hosts: Hosts, sent: Sending) -> Objection | None:
    """Object to a new connection that the host would have to forward into an adopted bridge."""
    source = sent.sender
    if source.is_endpoint or sent.packet.connection is None:
        return None
    bridges = list_host_bridges(source.stored, hosts.names.host)
    is_from_bridge = any(bridge.node == source.end for bridge in bridges)
    return _check_libvirts_rules(hosts, sent, sent.packet) if is_from_bridge else None


def _check_libvirts_rules(hosts: Hosts, sent: Sending, frame: Packet) -> Objection | None:
    """Object to a packet that libvirt does not let the host forward from one device to another.

    See the forward modes in https://libvirt.org/firewall.html. IPv6 is routed in a NAT network by default.
    The rules of Docker and of the host's owner often come before libvirt's, and are not evaluated.
    """
    sender, destination = map(ip_address, frame.addresses)
    if sender.is_unspecified or sender.is_link_local or frame.is_for_group:
        return None
    with RouteLookup() as lookup:
        if lookup.devices_with(sender) or lookup.devices_with(destination):
            return None
        devices_back = lookup.way(sender).devices
    for facts in _list_local_facts(hosts):
        is_from_inside = facts.bridge in devices_back
        if is_from_inside == _contains(facts, destination):
            continue
        if not facts.forward:
            reason = f"libvirt's network '{facts.libvirt}' is isolated"
        elif facts.forward == "nat" and not is_from_inside and sender.version == 4 and sent.given is None:
            reason = f"libvirt lets no new connection into its NAT network '{facts.libvirt}'"
        else:
            continue
        exception = "unless an earlier rule of its firewall accepts it"
        return Objection("unknown", f"{reason}, so the host rejects the packet {exception}")
    return None


def _list_local_facts(hosts: Hosts) -> Iterator[AdoptedFacts]:
    """Yield the facts of the adopted libvirt networks that run on this host."""
    for stored in hosts.names.intent.values():
        local = {bridge.network for bridge in list_host_bridges(stored, hosts.names.host)}
        yield from (facts for facts in stored.adopted if facts.libvirt and facts.network in local)


def _contains(facts: AdoptedFacts, address: AnyAddress) -> bool:
    return any(address in ip_interface(own).network for own in facts.addresses)


def _receive(hosts: Hosts, request: Leg) -> Objection | None:
    if request.verdict == "elsewhere":
        return _doubt_way_around(request)
    device = find_bridge_to_host(request) if request.verdict == "delivered" else ""
    return _check_adopted_bridge(hosts, request, device) if device else None


def _doubt_way_around(request: Leg) -> Objection | None:
    """Object if the host gets a packet for an endpoint on one of its Linux bridges."""
    receiver = request.sent.endpoint
    bridge = find_external_bridge(receiver.topology, receiver.network) if receiver else ""
    uplinks = (exit_.uplink for exit_ in find_exits(request.sent.sender.topology))
    end = next((uplink for uplink in uplinks if uplink in request.walk.arrived), find_bridge_to_host(request))
    if not end or not bridge:
        return None
    return request.leave_open(f"it leaves through {end}, and the host may pass it to Linux bridge {bridge}")


def _check_adopted_bridge(hosts: Hosts, request: Leg, device: str) -> Objection | None:
    """Object to a packet that reaches this host through an adopted bridge, if no reply can be expected."""
    source = request.sent.sender
    host = hosts.names.host
    bridge = next((one for one in list_host_bridges(source.stored, host) if one.device.name == device), None)
    if bridge is None:
        return None
    sender, destination = map(ip_address, request.frame.addresses)
    with RouteLookup() as lookup:
        is_for_host = bool(lookup.devices_with(destination))
        devices_back = lookup.way(sender).devices
    if device not in devices_back:
        return request.leave_open(f"the host has no route back to {sender} through {device}")
    cause = f"{LOST_NAT}{host}:{source.topology.name}/{bridge.network}"
    for fault in hosts.faults.of(host).all:
        if fault.cause == cause and not is_for_host:
            return request.leave_open(f"{fault.reason}. {fault.remedy}")
    return _check_libvirts_rules(hosts, request.sent, request.frame)


HOOKS = TraceHooks(admit=_admit, receive=_receive)
