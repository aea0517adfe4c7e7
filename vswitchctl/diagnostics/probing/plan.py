"""Decide whether a traced packet may be sent, and describe its two ends."""

from collections.abc import Sequence
from functools import partial
from typing import Final

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.diagnostics.flows.packet_fields import parse_headers
from vswitchctl.diagnostics.health.monitor import HealthMonitor
from vswitchctl.diagnostics.inventory.endpoints import node_hosts
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.first_hop import UNDECLARED_HOST_MAC
from vswitchctl.diagnostics.tracing.legs import Leg
from vswitchctl.diagnostics.tracing.packet import address_of
from vswitchctl.diagnostics.tracing.site_faults import SiteFaults
from vswitchctl.diagnostics.tracing.trace import Traced
from vswitchctl.errors import UserError
from vswitchctl.model.views.health import HealthView
from vswitchctl.model.views.probe import ProbePlan, ProbeSide
from vswitchctl.model.views.trace import TraceRequest
from vswitchctl.pipeline.tables import AUDIT_KEY
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.endpoint_routes import find_route
from vswitchctl.topology.queries.through_host import INTERNET
from vswitchctl.topology.queries.virtual_ips import possible_holders

PATIENCE: Final = scaled(1.1)
"""The seconds to wait for each answer. Linux repeats an unanswered ARP request after one second."""

MAX_SIZE: Final = 65000  # A probe must fit into one OpenFlow message.
IS_LOST: Final = "the trace already shows a loss"
_ADDRESS_FIELDS: Final = {"nw_src", "nw_dst", "ipv6_src", "ipv6_dst", "ip", "ipv6"}
_INSIDE_GUEST: Final = ("silent", "wrong-address", "wrong-mac", "guest-mtu")


class ProbeFaults(SiteFaults):
    """The faults that stop a probe. One inside a guest does not, because it may be past or only inferred."""

    def __init__(self, monitor: HealthMonitor, peers: Peers) -> None:
        super().__init__(peers.host, monitor.views, peers)
        self._all = SiteFaults(peers.host, partial(monitor.views, recent=True), peers)
        self._monitor = monitor

    def describe(self, topology: str, side: ProbeSide, *, recent: bool) -> str:
        """Return a clause with what the health check holds against an end of a probe, or ''."""
        versions = (0, 6 if ":" in side.address else 4)
        is_here = side.host in ("", self._host)
        for fault in self._monitor.views(recent=recent) if is_here else self._all.of(side.host).all:
            is_lost = any(block.ip_version in versions and not block.larger_than for block in fault.blocks)
            if is_lost and (fault.kind, fault.topology, fault.name) == ("vm-interface", topology, side.end):
                return f"; the last health check found that {fault.reason}"
        return ""

    def _read(self, host: str) -> Sequence[HealthView]:
        faults: Sequence[HealthView] = self._all.of(host).all
        if any(fault.blocks and fault.condition not in _INSIDE_GUEST for fault in faults):
            faults = super()._read(host)  # Only a current fault may stop a probe.
        return [fault for fault in faults if fault.condition not in _INSIDE_GUEST]


def check_request(request: TraceRequest) -> None:
    if request.protocol not in ("tcp", "icmp") or request.port == 0 or request.size > MAX_SIZE:
        message = f"a probe can only be a TCP SYN to a port above 0, or a ping of at most {MAX_SIZE} bytes"
        raise UserError(message, "use --tcp PORT or --icmp, or leave out --send")
    if request.has_state or request.has_source_port or parse_headers(request.packet).keys() - _ADDRESS_FIELDS:
        raise UserError(
            "a probe is the ordinary first packet of a new connection, so that it cannot disturb an open one",
            "leave out --source-port and the connection's state, and set only IP addresses with --packet",
        )


def find_obstacle(traced: Traced) -> str:
    """Return why a packet must not be sent, or ''. Raise UserError if one of its ends is unfit."""
    transcript = traced.transcript
    if not transcript.source.is_endpoint:
        raise UserError(
            "a probe must start at the port of an endpoint, or its answer would go to another machine",
            "give a VM, a namespace or a host port as the source, or leave out --send",
        )
    if transcript.loss is not None and transcript.loss.verdict != "unknown":
        return IS_LOST
    _refuse_stand_in(traced)
    if any(leg.walk.controlled for leg in transcript.legs):
        return "it would cross a bridge of your own controller"
    first = next(iter(transcript.requests), None)
    if first is None or not first.walk.steps or first.sent.packet.is_for_group:
        return "the trace does not lead it through Open vSwitch to one receiver"
    if address := _find_claimed_address(traced.request, first):
        return f"its request for a MAC address would take {address} from any machine that has that address"
    steps = (*leg.walk.steps for leg in transcript.legs)
    is_recorded = any(f"resubmit(,{AUDIT_KEY.id})" in step.actions for step in steps)
    has_audit = any(interface.audit for interface in transcript.source.topology.endpoints().values())
    if is_recorded or (transcript.loss is not None and has_audit):  # An unknown path may lead anywhere.
        return "audit mode could record it, and 'acl suggest' would then propose to allow it"
    return ""


def _refuse_stand_in(traced: Traced) -> None:
    """Refuse the address that a trace takes for 'outside', which the user has not chosen."""
    for leg in traced.transcript.requests:
        address = address_of(leg.sent.packet.addresses[1])
        if address in INTERNET.values():
            raise UserError(
                f"a probe needs a real destination, but 'outside' and {address} only stand for the internet",
                "give the address or the name of a machine that should answer, or leave out --send",
            )


def _find_claimed_address(request: TraceRequest, first: Leg) -> str:
    """Return the source address of a probe that needs ARP, if another machine may have that address."""
    source = first.source
    address = address_of(first.sent.packet.addresses[0])
    is_declared = address in source.addresses(6 if ":" in address else 4)
    if is_declared or first.sent.packet.fields["dl_dst"] != UNDECLARED_HOST_MAC:
        return ""
    is_chosen = parse_headers(request.packet).keys() & {"nw_src", "ipv6_src"}
    is_virtual = source.end in possible_holders(source.topology, source.network, address)
    return address if is_chosen or is_virtual else ""


def make_plan(traced: Traced) -> ProbePlan:
    transcript = traced.transcript
    first, last = transcript.requests[0], transcript.requests[-1]
    hosts = node_hosts(first.source.stored)
    guest = transcript.receiver if transcript.replies else None
    far = _describe_sender(guest, transcript.replies[0], hosts) if guest else None
    if far is None and last.end in last.walk.exits and last.verdict != "answered":
        client, server = map(address_of, last.frame.addresses)
        host = hosts.get(last.walk.exits[last.end][0].bridge, "")
        far = ProbeSide(end=last.end, host=host, address=server, peer=client)
    fields = first.sent.packet.fields
    emulated = traced.view.round_trip
    return ProbePlan(
        topology=first.source.topology.name,
        entry=first.sent.sender.end,
        near=_describe_sender(first.source, first, hosts),
        far=far,
        is_at_guest=guest is not None,
        doubt="the trace could not follow the whole path" if transcript.loss else _find_doubt(first, last),
        unresolved=next(iter(last.walk.unresolved), ""),
        ports=(int(fields["tcp_src"]), int(fields["tcp_dst"])) if "tcp_dst" in fields else None,
        far_port=last.frame.fields.get("tcp_dst", ""),
        seconds=PATIENCE + (2 * (emulated.max_delay + emulated.jitter) if emulated else 0),
    )


def _describe_sender(sender: Sender, leg: Leg, hosts: dict[str, str]) -> ProbeSide:
    address, peer = map(address_of, leg.sent.packet.addresses)
    route = find_route(sender.topology, sender.end, peer)
    fields = leg.sent.packet.fields
    return ProbeSide(
        end=sender.end,
        host=hosts.get(sender.bridge, ""),
        address=address,
        peer=peer,
        next_hop=address_of(route.via) if route and route.via else peer,
        mac=fields["dl_src"],
        next_mac="" if fields["dl_dst"] == UNDECLARED_HOST_MAC else fields["dl_dst"],
    )


def _find_doubt(first: Leg, request: Leg) -> str:
    if request.walk.unresolved:
        return f"the switch lacks the MAC address of {request.walk.unresolved[0]}, which may be down"
    if len(request.switching.receivers) > 1 or any(path.end != request.end for path in request.paths):
        return "it may have taken another of several ways"
    if first.sent.packet.fields["dl_dst"] == UNDECLARED_HOST_MAC:
        return "the file does not say which machine has the address"
    return ""
