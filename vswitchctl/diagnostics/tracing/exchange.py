"""Turn a user's request for a trace into a conversation, and find the end that replies to it."""

from collections.abc import Generator
from dataclasses import replace
from functools import cache, partial

from vswitchctl.diagnostics.flows.learned_addresses import LearnedAddresses
from vswitchctl.diagnostics.flows.packet_fields import Headers, parse_headers
from vswitchctl.diagnostics.tracing.connection_state import GivenConnection, normalise_ct_state
from vswitchctl.diagnostics.tracing.conntrack_entries import ESTABLISHED
from vswitchctl.diagnostics.tracing.controlled.connection import (
    may_meet_controller,
    trace_for_controllers,
    with_controlled_details,
)
from vswitchctl.diagnostics.tracing.conversation import Conversation
from vswitchctl.diagnostics.tracing.decision import Decision
from vswitchctl.diagnostics.tracing.destination import choose_goal, find_addressee
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.feature_hooks import Relay, find_service, traced_services
from vswitchctl.diagnostics.tracing.first_hop import BROADCAST
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.lan_entry import enter_from_lan
from vswitchctl.diagnostics.tracing.learned_addresses import with_learned_addresses
from vswitchctl.diagnostics.tracing.legs import Leg, Objection, Sending, Transcript
from vswitchctl.diagnostics.tracing.nat_targets import compare_other_targets
from vswitchctl.diagnostics.tracing.neighbours import Neighbours
from vswitchctl.diagnostics.tracing.packet import Packet, address_of, first_packet, with_vlan_network
from vswitchctl.diagnostics.tracing.path import run_trace
from vswitchctl.diagnostics.tracing.reception import find_receiver, find_relay
from vswitchctl.diagnostics.tracing.switching import Switching
from vswitchctl.diagnostics.tracing.walk import Command
from vswitchctl.errors import UserError
from vswitchctl.model.entity_id import Section
from vswitchctl.model.ip_protocols import PROTOCOLS_WITH_PORTS
from vswitchctl.model.views.trace import TraceRequest
from vswitchctl.topology.queries.endpoint_routes import find_route
from vswitchctl.topology.queries.owned_subnets import owns
from vswitchctl.topology.resolved.endpoints import resolve_end


class Exchanges:
    """Traces the connections of one sender. `refusal` is the reason why its host does not let them in."""

    def __init__(
        self, hosts: Hosts, learned: LearnedAddresses, source: Sender, refusal: Objection | None = None
    ) -> None:
        self._hosts = hosts
        self._learned = learned
        self._source = source
        self._refusal = refusal
        self._switching = Switching(hosts)
        self._appctl = cache(hosts.appctl)

    def trace(self, request: TraceRequest, headers: Headers) -> Transcript:
        """Trace a connection, and compare it with those to the other targets of a port forward."""

        def connect(headers: Headers) -> Transcript:
            neighbours = Neighbours(self._switching, {})
            return trace_for_controllers(
                self._hosts, neighbours, partial(self._exchange, neighbours), request, headers
            )

        transcript = connect(headers)
        remarks = compare_other_targets(transcript, self._hosts, request, headers, connect)
        return replace(transcript, remarks=(*transcript.remarks, *remarks))

    def _run[T](self, steps: Generator[Command, str, T]) -> T:
        return run_trace(steps, self._appctl)

    def _exchange(self, neighbours: Neighbours, request: TraceRequest, headers: Headers) -> Transcript:
        """Trace one packet and its reply, each after the resolution of its next hop."""
        hosts, source = self._hosts, self._source
        conversation = Conversation(self._switching, neighbours)
        if source.is_endpoint:
            for service in traced_services():
                request, headers = service.complete_request(request, headers, source.mac)
        addressee = find_addressee(hosts, source, request, headers)
        endpoint = addressee.endpoint
        to = endpoint.end if endpoint else request.to or ""
        headers = with_learned_addresses(headers, request, source, endpoint, hosts, self._learned)
        resolved = self._resolve(conversation, request, headers, endpoint)
        try:
            packet = first_packet(request, headers | resolved, source, endpoint)
        except UserError:
            # Without an answer from a controller, the packet has no MAC address.
            if not any(leg.walk.controlled and not leg.arrives for leg in conversation.legs):
                raise
            return Transcript(source, to, tuple(conversation.legs))
        _check_ports(request, packet)
        if may_meet_controller(hosts, source, endpoint):
            packet = with_controlled_details(packet, request, headers)
        source = with_vlan_network(source, packet.fields)
        if "dl_dst" not in headers:
            source, packet = enter_from_lan(hosts, source, packet, endpoint)
        goal = choose_goal(source, addressee, request, packet)
        given = _parse_given_connection(request, packet)
        sent = Sending(source, packet, to, goal, given=given, endpoint=endpoint, refusal=self._refusal)
        if request.to and endpoint and source.via and source.via == endpoint.via and packet.has_route:
            return _describe_bridged(sent)
        leg = self._run(conversation.send(sent))
        if leg.verdict == "delivered" and (relay := find_relay(hosts, leg)):
            return self._continue_at(relay, conversation, request, headers)
        return self._answer(conversation, leg, to)

    def _resolve(
        self, conversation: Conversation, request: TraceRequest, headers: Headers, to: Sender | None
    ) -> Headers:
        """Return the destination MAC address that the sender finds, unless the user has chosen one."""
        source = self._source
        if not source.is_endpoint or headers.keys() & {"dl_dst", "arp", "dl_vlan"}:
            return {}
        unaddressed = first_packet(request, headers | {"dl_dst": BROADCAST}, source, to)
        mac = self._run(conversation.resolve(source, *unaddressed.addresses, to))
        return {"dl_dst": mac} if mac else {}

    def _answer(self, conversation: Conversation, request: Leg, to: str) -> Transcript:
        source = request.source
        if not request.arrives:
            return Transcript(source, to, tuple(conversation.legs))
        service = find_service(request)
        receiver = find_receiver(self._hosts, request)
        no_reply = _explain_missing_reply(request, is_taken=bool(service or receiver))
        _, address = request.sent.packet.addresses
        handover = ""
        if no_reply:
            pass
        elif service is not None:
            port = request.walk.exits[request.end][0]
            entity = Section.NETWORKS.id(source.network)
            server = Sender(
                source.stored,
                request.end,
                port.bridge,
                port.port,
                entity=entity,
                arrival_network=source.network,
            )
            addresses = service.reply_addresses(source.topology, source.network, request.sent.packet.fields)
            self._run(conversation.reply(server, request, addresses))
        elif receiver is not None:
            to = receiver.end
            handover = _describe_handover(request, receiver)
            self._run(conversation.reply_from(receiver, request))
        else:
            handover = f"{address} answers"
            self._run(conversation.reply_from_outside(request))
        return Transcript(source, to, tuple(conversation.legs), no_reply, handover, receiver)

    def _continue_at(
        self, relay: Relay, conversation: Conversation, request: TraceRequest, headers: Headers
    ) -> Transcript:
        """Trace a request again as a host passes it to a router, and its reply back through that host."""
        first = conversation.legs[-1]
        source = first.source
        inward = {
            name: value
            for name, value in headers.items()
            if not name.startswith(("dl_", "nw_dst", "ipv6_dst"))
        }
        inward["ipv6_src" if ":" in relay.destination else "nw_src"] = relay.source
        exchanges = Exchanges(self._hosts, self._learned, self._switching.locate(source, relay.uplink))
        beyond = exchanges.trace(request.model_copy(update={"to": relay.destination}), inward)
        conversation.legs += beyond.legs
        if beyond.loss is None and beyond.replies:
            self._run(conversation.reply_from_outside(first))
        lead = f"the host passes the packet from {source.end} to router {relay.router}"
        return replace(beyond, source=source, legs=tuple(conversation.legs), lead=(lead, *beyond.lead))


def _describe_handover(request: Leg, receiver: Sender) -> str:
    """Return the condition on which an endpoint replies to a packet that the switches deliver, or ''."""
    if receiver.via:
        return f"that bridge passes the packet to {receiver.end}"
    _, destination = request.frame.addresses
    address = address_of(destination)
    interface = receiver.interface
    if not address or interface is None or address in interface.bare_ips:
        return ""
    return f"{address} answers" if owns(receiver.topology, interface, address) else ""


def _explain_missing_reply(request: Leg, *, is_taken: bool) -> str:
    """Return the reason why no reply to a delivered request can be followed, or ''."""
    if request.verdict == "answered":
        return "the switch itself replies"
    if not request.sent.packet.has_answer:
        return "the packet expects no reply"
    return "" if is_taken else _explain_missing_replier(request)


def _explain_missing_replier(request: Leg) -> str:
    sent = request.sent
    topology = sent.sender.topology
    is_at_endpoint = topology.interface(request.end) is not None
    if sent.packet.is_for_group or (is_at_endpoint and len(request.switching.receivers) > 1):
        return "any of several receivers may reply"
    if Section.LINKS.has(sent.sender.entity):
        return "the packet enters through a link between two bridges, so its sender is unknown"
    client, _ = request.frame.addresses
    route = find_route(topology, request.end, client) if is_at_endpoint else None
    if route is not None and route.interface != resolve_end(topology, request.end).device:
        return f"the next hop {request.end} may reply through another interface"
    return ""


def _describe_bridged(sent: Sending) -> Transcript:
    source = sent.sender
    sentence = (
        f"endpoints {source.end} and {sent.to} are both behind Linux bridge {source.via}, which forwards the "
        "packet without Open vSwitch"
    )
    leg = Leg(sent, Decision("delivered", sentence, None, receivers=frozenset({source.via})))
    return Transcript(source, sent.to, (leg,), "no flow would see the reply", receiver=sent.endpoint)


def _check_ports(request: TraceRequest, packet: Packet) -> None:
    """Raise UserError if the request gives a port that the packet would lack, since it has no protocol."""
    has_ports = any(f"{protocol}_dst" in packet.fields for protocol in PROTOCOLS_WITH_PORTS)
    if has_ports or request.protocol in PROTOCOLS_WITH_PORTS:
        return
    if request.port is not None:
        raise UserError(
            f"port {request.port} needs a protocol that has ports",
            "set the field 'protocol' to tcp, udp or sctp",
        )
    if request.has_source_port:
        raise UserError(
            f"source port {request.source_port} needs a protocol that has ports",
            "choose TCP, UDP or SCTP and a destination port, for example: --tcp 80",
        )


def _parse_given_connection(request: TraceRequest, packet: Packet) -> GivenConnection | None:
    """Parse the trace options --connection, --ct-state and --established.

    Return None if none of them is set. Raise UserError if they are invalid or conflict with each other.
    """
    if request.ct_state and request.established:
        raise UserError(
            "--established and --ct-state both set the conntrack state", "use only one of the two options"
        )
    opened = None
    if request.connection:
        opened = Packet(parse_headers(request.connection)).connection
        if opened is None:
            raise UserError(
                (
                    f"the value '{request.connection}' of --connection does not describe a packet that "
                    "opens a connection"
                ),
                (
                    "describe the first packet of the connection, for example: "
                    "tcp,ip_src=10.1.0.21,ip_dst=10.1.0.11,tcp_src=40000,tcp_dst=80"
                ),
            )
    state = ""
    if request.ct_state:
        state = normalise_ct_state(request.ct_state)
    elif request.established:
        state = ESTABLISHED
    if not state and opened is None:
        return None
    return GivenConnection(state, opened, packet.is_error)
