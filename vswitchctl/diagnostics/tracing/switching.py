"""Follow one packet of a trace over all of its equal paths, and decide what becomes of it."""

from collections.abc import Generator, Sequence
from dataclasses import replace

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.tracing.controlled.report import judge_stops
from vswitchctl.diagnostics.tracing.controlled.walker import ControllerWalker
from vswitchctl.diagnostics.tracing.decision import Decision
from vswitchctl.diagnostics.tracing.destination import narrow_goal
from vswitchctl.diagnostics.tracing.entry import Sender, refuse_controlled
from vswitchctl.diagnostics.tracing.equal_paths import Hashes, trace_equal_paths
from vswitchctl.diagnostics.tracing.first_hop import next_mac
from vswitchctl.diagnostics.tracing.forwarders import find_forwarding_end, judge_at_forwarder
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.lan_entry import enter_at_active_gateway
from vswitchctl.diagnostics.tracing.legs import Leg, Sending
from vswitchctl.diagnostics.tracing.losses import Losses
from vswitchctl.diagnostics.tracing.path import TraceCutOff, Walker, reply_states
from vswitchctl.diagnostics.tracing.reception import find_objection, find_refusal_at_entry
from vswitchctl.diagnostics.tracing.site_faults import HostDown
from vswitchctl.diagnostics.tracing.stages.packet_words import describe_packet
from vswitchctl.diagnostics.tracing.verdict import Judge
from vswitchctl.diagnostics.tracing.walk import Command, Walk
from vswitchctl.model.document.nodes import HostPort, Vm
from vswitchctl.model.views.trace import Verdict
from vswitchctl.pipeline.tables import ACL_TO, ROUTE
from vswitchctl.topology.queries.endpoint_routes import find_route


class Switching:
    """The `Carrier` of a trace."""

    def __init__(self, hosts: Hosts) -> None:
        self._hosts = hosts

    @property
    def names(self) -> HostNames:
        return self._hosts.names

    def locate(self, near: Sender, end: str) -> Sender:
        return self._hosts.find_entry(f"{near.topology.name}/{end}")

    def follow(self, sent: Sending) -> Generator[Command, str, Leg]:
        sender = sent.sender
        if sent.refusal is not None:
            return Leg(sent, Decision(*sent.refusal, decided=None))
        if not sent.packet.has_route:
            return (yield from self._follow_other_route(sent))
        if sent.answers and not sent.answers.walk.translations:  # With NAT, the translating host gets it.
            entry = enter_at_active_gateway(self._hosts, sender, sent.packet)
            if entry is None:
                reason = (
                    f"the trace finds no active gateway host that would take it from network {sender.network}"
                )
                return Leg(sent, Decision("unknown", reason, None))
            sent = sent._replace(sender=entry[0], packet=entry[1])
        leg = yield from self._follow_paths(sent)
        if sent.title:
            return leg
        if leg.arrives and (refusal := find_refusal_at_entry(self._hosts, sent)):
            return Leg(sent, Decision(*refusal, decided=None), if_admitted=leg.walk)
        return replace(leg, objection=find_objection(self._hosts, leg))

    def _follow_other_route(self, sent: Sending) -> Generator[Command, str, Leg]:
        """Let another interface of the node send the packet, which keeps its source address."""
        sender = sent.sender
        own_address, address = sent.packet.addresses
        route = find_route(sender.topology, sender.end, address)
        if route is None:
            return Leg(sent, _judge_missing_route(sent))
        other = self.locate(sender, f"{sender.resolved.node_name}:{route.interface}")
        macs = {"dl_src": other.mac_of(own_address), "dl_dst": next_mac(other, address, None)}
        packet = replace(sent.packet, fields=sent.packet.fields | macs)
        leg = yield from self.follow(
            sent._replace(sender=other, packet=packet, goal=sent.goal._replace(apart=""))
        )
        return replace(leg, named_sender=sender)

    def _follow_paths(self, sent: Sending) -> Generator[Command, str, Leg]:
        """Return a path that loses the packet, or else the first of its equal paths."""
        hosts = self._hosts
        source = sent.sender
        if source.bridge in hosts.names.controlled and not hosts.may_enter(source.bridge):
            refuse_controlled(source)
        stopped_hosts: list[HostDown] = []

        def cross(node: str) -> HostNames:
            try:
                return hosts.cross(source.stored, node)
            except HostDown as error:  # Continue without a failed host, because another path may work.
                stopped_hosts.append(error)
                return hosts.names.without_bridge(node)

        zone_states = reply_states(sent.answers.walk) if sent.answers else {}
        translations = sent.answers.walk.translations if sent.answers else ()

        def create_walker(hashes: Hashes) -> Walker:
            crossing = None if sent.stays_on_host else cross
            return ControllerWalker(
                hosts, source, sent.packet, zone_states, sent.given, crossing, translations, hashes
            )

        walks = yield from trace_equal_paths(create_walker, source.bridge, source.port)
        paths = tuple(self._judge(sent, walk, stopped_hosts) for walk in walks)
        if len(paths) == 1:
            return paths[0]
        failed = [path for path in paths if path.verdict != "delivered"]
        return replace((failed or paths)[0], paths=paths)

    def _judge(self, sent: Sending, walk: Walk, stopped_hosts: Sequence[HostDown]) -> Leg:
        hosts = self._hosts
        source, packet, to, goal = sent.sender, sent.packet, sent.to, sent.goal
        if walk.is_cut_off and walk.reached.keys().isdisjoint(goal.wanted):
            raise TraceCutOff
        if not goal.end and not goal.anything:
            goal, to = narrow_goal(hosts, walk, source, goal, to)
        forwarder = find_forwarding_end(source, packet, walk)
        if forwarder or _has_changed_network(walk, source):
            goal = goal._replace(apart="")  # The two networks are not isolated after all.
        losses = Losses(hosts, source, walk, packet.size, packet.ip_version, packet.dhcp_client)
        decision = Judge(hosts.names, hosts.owners).judge_with_faults(walk, packet, source, to, goal, losses)
        if forwarder and decision.is_miss and decision.loss is None:
            decision = judge_at_forwarder(forwarder, source, to, walk, losses) or decision
        if walk.controlled and decision.is_miss and goal.wanted.isdisjoint(walk.reached):
            decision = judge_stops(hosts, walk, source, goal, losses) or decision
        if stopped_hosts and (decision.is_miss or walk.undecided) and decision.loss is None:
            raise stopped_hosts[0]
        return Leg(sent._replace(to=to, goal=goal), decision, walk)


def _has_changed_network(walk: Walk, source: Sender) -> bool:
    """Check whether NAT or a trunk has led the packet into the destination's network."""
    if any(translation.side == "dst" for translation in walk.translations):
        return True
    is_routed_in = not source.is_endpoint and walk.passes(ROUTE)
    if source.network and not walk.translations and not is_routed_in:
        return False
    # Only a packet that is about to be delivered to an endpoint passes the table of inbound ACLs.
    return walk.passes(ACL_TO)


def _judge_missing_route(sent: Sending) -> Decision:
    source = sent.sender
    node = source.resolved.node
    _, address = sent.packet.addresses
    verdict: Verdict = "unknown"
    sentence = f"endpoint {source.end} has no route to {address}"
    if isinstance(node, Vm):
        sentence += " in the topology, and the trace cannot see the routes inside a VM"
    elif type(node) is HostPort:
        sentence += " in the topology, and the trace does not follow the other routes of the host"
    else:
        verdict = "dropped"
    reason = f"{source.end} in network {source.network} has no route for {describe_packet(sent.packet)}"
    return Decision(verdict, sentence, None, reason=reason)
