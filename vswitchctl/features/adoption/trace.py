"""Leave a trace open if its packet reaches the host, and libvirt's network decides what happens next."""

from __future__ import annotations

from ipaddress import ip_address

from vswitchctl.diagnostics.tracing.feature_hooks import TraceHooks
from vswitchctl.diagnostics.tracing.host_bridges import find_bridge_to_host, list_host_bridges
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.legs import Leg, Objection
from vswitchctl.drivers.through_host.routes import RouteLookup
from vswitchctl.model.views.health import LOST_NAT
from vswitchctl.topology.queries.adopted import find_external_bridge
from vswitchctl.topology.queries.through_host import find_exits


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
    return None


HOOKS = TraceHooks(receive=_receive)
