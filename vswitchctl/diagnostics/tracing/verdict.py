"""Determine whether a traced packet is delivered, dropped or rejected, and by which flow."""

from collections.abc import Set
from dataclasses import replace

from vswitchctl.diagnostics.tracing.acl_steps import (
    POLICY_TABLES,
    describe_audited_denials,
    find_allowing_step,
)
from vswitchctl.diagnostics.tracing.decision import Decision, Destination, Drop, FlowOrigins
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.feature_hooks import TraceHooks
from vswitchctl.diagnostics.tracing.losses import Loss, Losses
from vswitchctl.diagnostics.tracing.packet import Packet, address_of
from vswitchctl.diagnostics.tracing.walk import NO_STEP, Unanswered, Walk
from vswitchctl.feature import load_hooks
from vswitchctl.model.document.nodes import LinuxBridge, Uplink
from vswitchctl.model.views.trace import Hop
from vswitchctl.pipeline import cookies
from vswitchctl.pipeline.flow_descriptions import Names, action_words, match_words, table_word
from vswitchctl.pipeline.tables import CLASSIFY, FLOOD, L2_LOOKUP, ROUTE
from vswitchctl.pipeline.trace_text import TraceStep
from vswitchctl.runtime.differences import without_keys


class Judge(FlowOrigins):
    """An evaluator that decides from a trace whether the packet was delivered, and explains why.

    Features such as ACLs and NAT supply the explanations for their own OpenFlow tables.
    """

    def hop(self, step: TraceStep) -> Hop:
        names = self.names.of_bridge(step.bridge) if step.bridge in self.names.bridges else Names()
        cause = self.owner(step)
        action_description = action_words(",".join(step.actions), names)
        match = "nothing matched" if step.priority is None else match_words(step.match, names)
        owner, rule = cause or (None, 0)
        return Hop(
            bridge=step.bridge,
            table=str(step.table) if step.bridge in self.names.controlled else table_word(step.table),
            priority=step.priority,
            match=step.match,
            actions=step.actions,
            words=f"{match} → {action_description}",
            cookie=f"0x{step.cookie:016x}" if step.cookie else "",
            entity=owner.text if owner else "",
            rule=cookies.shown_rule(owner, rule) if owner else 0,
            source=self.names.source(owner, rule) if owner else None,
        )

    def judge(self, walk: Walk, packet: Packet, source: Sender, to: str, goal: Destination) -> Decision:
        """Decide whether a traced packet has reached its destination, and explain the result.

        `to` is the destination's name for display. An *end* is the name of a sender or a receiver.
        """
        reached_ends = walk.reached.keys()
        other_ends = reached_ends - {source.end, source.via}
        reached = other_ends if goal.anything else (reached_ends & goal.wanted)
        # On a bridge with a user's controller, the trace cannot tell what happens next.
        handed_over = reached_ends & self.names.controlled
        is_delivered_without_controller = bool(reached - handed_over)
        if handed_over and not is_delivered_without_controller:
            bridge = min(handed_over)
            sentence = f"the packet reaches bridge {bridge}, whose controller decides where it goes"
            return Decision("unknown", sentence, walk.reached[bridge])
        undecided = reached_ends & walk.undecided.keys()
        if undecided and not reached - undecided:
            uplink = min(undecided)
            sentence = f"the packet leaves through uplink {uplink}, and {walk.undecided[uplink]}"
            return Decision("unknown", sentence, walk.reached[uplink])
        if reached and not goal.end and _is_echo_reply(walk, walk.reached[min(reached)]):
            return Decision(
                "answered", f"the switch itself replies to {source.name}", walk.reached[min(reached)]
            )
        if reached:
            return self._judge_arrival(walk, source, reached, goal)
        if walk.unfollowed:
            sentence = f"{describe_unfollowed(walk)}, so the packet may arrive"
            return Decision("unknown", sentence, min(walk.unfollowed))
        return _judge_unanswered(walk.unanswered, goal) or self._explain_miss(walk, packet, source, to, goal)

    def _judge_arrival(self, walk: Walk, source: Sender, reached: Set[str], goal: Destination) -> Decision:
        step = walk.reached[min(reached)]
        if goal.floating and walk.unresolved:  # Perhaps no endpoint has the virtual IP.
            sentence = f"{source.name} can reach {' or '.join(sorted(reached))}"
            return self._allowed(walk, step, sentence)._replace(verdict="unknown", decided=step)
        decision = self._allowed(walk, step, _describe_delivery(source, reached, goal))
        if walk.unanswered:  # Perhaps no machine on the LAN has the address.
            return decision._replace(verdict="unknown", decided=step)
        return decision._replace(receivers=frozenset(reached))

    def _explain_miss(
        self, walk: Walk, packet: Packet, source: Sender, to: str, goal: Destination
    ) -> Decision:
        """Explain what happens to a packet whose path ends before its destination."""
        if walk.obstacle:
            return Decision(walk.obstacle.verdict, walk.obstacle.reason, walk.obstacle.step)
        if source.end in walk.reached or (source.via and source.via in walk.reached):
            receiver = source.end if source.end in walk.reached else source.via
            step = walk.reached[receiver]
            # A route can lead back to the sender, whereas a reply has another destination than its request.
            _, destination = Packet(walk.arrived.get(receiver, {})).addresses
            is_routed_back = bool(destination) and destination == address_of(packet.addresses[1])
            if not goal.end and not is_routed_back:
                return Decision("answered", f"the switch itself replies to {source.name}", step)
            return Decision(
                "elsewhere", f"the packet returns to its source {source.end}, and does not reach {to}", step
            )
        isolated_network = goal.apart
        prefix = ""
        if isolated_network:
            prefix = f"destination {to} is in {isolated_network}, and no route leads to that network: "
        dropping_steps = walk.ends
        if dropping_steps:
            last = max(dropping_steps, key=lambda number: _rank_drop(walk.steps[number]))
            bridge = walk.steps[last].bridge
            if bridge not in self.names.bridges:
                sentence = f"dropped on bridge {bridge}, which vswitchctl does not manage"
                return Decision("dropped", sentence, last, reason="vswitchctl does not manage this bridge")
            decision = self._explain_drop(walk, last, packet, source)
            return decision._replace(sentence=prefix + decision.sentence)
        receivers = ", ".join(map(describe_endpoint, sorted(walk.reached)))
        sentence = (
            f"the packet goes to {receivers} instead of {to}"
            if receivers
            else f"the packet does not reach {to}"
        )
        return Decision("elsewhere", prefix + sentence, max(walk.reached.values(), default=0))

    def judge_with_faults(
        self, walk: Walk, packet: Packet, source: Sender, to: str, goal: Destination, losses: Losses
    ) -> Decision:
        """Decide whether a traced packet is delivered, considering faults such as a failed link.

        If both a fault and a flow would drop the packet, report whichever comes first on the path.
        """
        losses_by_end = {}
        for end in walk.reached:
            end_loss = losses.before_end(end)
            if end_loss is not None:
                losses_by_end[end] = end_loss
        still_reached = without_keys(walk.reached, losses_by_end)
        with_faults = self.judge(replace(walk, reached=still_reached), packet, source, to, goal)
        may_arrive = goal.wanted if goal.floating and walk.unresolved else frozenset[str]()
        if with_faults.verdict in ("delivered", "answered") or still_reached.keys() & may_arrive:
            return with_faults
        without_faults = self.judge(walk, packet, source, to, goal)
        loss: Loss | None
        if without_faults.verdict in ("delivered", "answered") or losses_by_end.keys() & may_arrive:
            # Only a fault stops the packet. Prefer to report one on the way to the destination.
            wanted_but_lost = losses_by_end.keys() & goal.wanted
            loss = losses_by_end[min(wanted_but_lost or losses_by_end)]
        else:
            # The flows stop the packet too, but a fault may come before the deciding step.
            deciding_step = NO_STEP if without_faults.decided is None else without_faults.decided
            loss = losses.before_step(deciding_step)
        return without_faults if loss is None else Decision("dropped", loss.sentence, loss.step, loss)

    def _allowed(self, walk: Walk, step: int, sentence: str) -> Decision:
        """Return the verdict "delivered", with a text that explains the delivery.

        The text names the NAT translations and the last rule that allowed the packet.
        """
        for translation in walk.translations:
            cause = self.owner(walk.steps[translation.step])
            file_and_line = self.line(*cause) if cause else ""
            owner, _ = cause or (None, 0)
            stored = self.names.intent.get(owner.topology) if owner else None
            text = translation.describe_from_outside(stored.topology) if stored else translation.text
            sentence += f", {text}{file_and_line}"
        denials = list(describe_audited_denials(self, walk, step))
        remarks = (*denials, *_describe_unresolved(walk))
        number = None if denials else find_allowing_step(self, walk, step)
        cause = None if number is None else self.owner(walk.steps[number])
        if cause:
            sentence = f"{sentence}, allowed by {self.rule_words(*cause)}"
        return Decision("delivered", sentence, number, remarks=remarks)

    def _explain_drop(self, walk: Walk, last: int, packet: Packet, source: Sender) -> Decision:
        step = walk.steps[last]
        if last in walk.mirror_ports:
            return Decision("dropped", _mirror_sentence(walk.mirror_ports[last], step.bridge), None)
        drop = Drop(self, walk, last, packet, source)
        if step.exceeded:
            return drop.with_reason(f"{step.exceeded.reason}; {step.exceeded.remedy}")
        if is_foreign(step):
            return drop.with_reason("a flow that vswitchctl did not install drops the packet")
        cause = self.owner(step) if cookies.is_blocked(step.cookie) else None
        if cause:
            owner, _ = cause
            return drop.with_reason(
                f"{owner.label} is blocked, because its conntrack zone still "
                "belongs to another interface or router. To see the remedy, run: vswitchctl status"
            )
        for hooks in load_hooks(TraceHooks).values():
            decision = hooks.drops[step.table](drop) if step.table in hooks.drops else None
            if decision:
                return decision
        line = self.line(source.owner) if step.table == CLASSIFY.id else ""
        return drop.with_reason(self._drop_reason(walk, last, packet, source), line)

    def _drop_reason(self, walk: Walk, last: int, packet: Packet, source: Sender) -> str:
        """Return a general reason for a drop, used if no feature (such as ACLs) gives a specific reason."""
        step = walk.steps[last]
        cause = self.owner(step)
        if step.table == CLASSIFY.id:
            tag = packet.fields.get("dl_vlan")
            reason = (
                f"no network accepts frames with VLAN tag {tag} from {source.end}"
                if tag
                else f"no network accepts untagged frames from {source.end}"
            )
        elif step.table in (L2_LOOKUP.id, FLOOD.id):
            mac = packet.fields.get("dl_dst", "")
            network = f"network {source.network}" if source.network else "the packet's network"
            reason = f"{network} has no endpoint with MAC address {mac}"
        else:
            reason = (
                f"the packet is dropped by an OpenFlow flow that implements {self.rule_words(*cause)}"
                if cause
                else "no flow matches the packet"
            )
        return reason


_ICMP_TYPES = ("->icmp_type", "->icmpv6_type")

MAX_NAMED_ENDPOINTS = 6
"""The text of a trace result lists at most this many receivers of a flooded packet."""


def answers_echo(step: TraceStep) -> bool:
    """Check whether a router turns an echo request into its reply in this step."""
    return step.table == ROUTE.id and any(action.endswith(_ICMP_TYPES) for action in step.actions)


def _is_echo_reply(walk: Walk, last: int) -> bool:
    return any(answers_echo(walk.steps[number]) for number in walk.way_to(last))


def _judge_unanswered(unanswered: Unanswered | None, goal: Destination) -> Decision | None:
    """Leave the verdict open if real traffic may make the router find the receiver."""
    if unanswered is None or not unanswered.ends:
        return None
    if goal.end and unanswered.ends.isdisjoint(goal.wanted):
        return None
    sentence = (
        f"the gateway has not yet learned which endpoint has the address {unanswered.address}, and will ask "
        "when real traffic is sent to that address"
    )
    return Decision("unknown", sentence, unanswered.step)


def is_foreign(step: TraceStep) -> bool:
    """Check whether a step matched a flow that vswitchctl did not install."""
    return step.priority is not None and not cookies.is_ours(step.cookie)


def describe_unfollowed(walk: Walk) -> str:
    """Say at which action the trace first lost track of the packet."""
    number = min(walk.unfollowed)
    step = walk.steps[number]
    flow = "a flow that vswitchctl did not install" if is_foreign(step) else "a flow of an OpenFlow app"
    return (
        f"the trace cannot follow the packet beyond the action {walk.unfollowed[number]} of {flow}, in table "
        f"{table_word(step.table)} of bridge {step.bridge}"
    )


def _describe_delivery(source: Sender, reached: Set[str], goal: Destination) -> str:
    """Say to which ports the network delivers a packet, because what happens behind them is unknown."""
    places = [_describe_port(source, end) for end in sorted(reached)]
    suffix = f" and {len(places) - MAX_NAMED_ENDPOINTS} more" if len(places) > MAX_NAMED_ENDPOINTS else ""
    target = ", ".join(places[:MAX_NAMED_ENDPOINTS]) + suffix
    if goal.floating:
        target += f", which currently has virtual IP {goal.floating}"
    return f"the network delivers the packet from {describe_endpoint(source.name)} to {target}"


def _describe_port(source: Sender, end: str) -> str:
    node = source.topology.nodes.get(end)
    if isinstance(node, Uplink):
        return "the host" if node.through_host else f"uplink {end}"
    if isinstance(node, LinuxBridge):
        return f"Linux bridge {end}"
    return describe_endpoint(end) if "::" in end else f"the port of {end}"


def _mirror_sentence(port: str, bridge: str) -> str:
    return (
        f"the packet is dropped because port {port} of bridge {bridge} is the output port of a mirror. Open "
        "vSwitch accepts no packets from such a port. vswitchctl did not create this mirror. To show the "
        "mirror, run: vswitchctl doctor"
    )


def with_unresolved(sentence: str, walk: Walk) -> str:
    """Extend the text of a trace result with a note for each MAC address that is not yet learned."""
    return "; ".join([sentence, *_describe_unresolved(walk)])


def _describe_unresolved(walk: Walk) -> list[str]:
    addresses = dict.fromkeys(walk.unresolved)
    return [f"the gateway has not yet learned the MAC address of {address}" for address in addresses]


def describe_endpoint(end: str) -> str:
    """Return a display name, such as 'web1:eth0' or 'the DHCP and DNS service of network web'."""
    network, is_service, _ = end.partition("::")
    return f"the DHCP and DNS service of network {network}" if is_service else end


def _rank_drop(step: TraceStep) -> tuple[bool, int]:
    """Rank a drop, so that a trace with several drops can report the most relevant one.

    Drops by an ACL rank highest. Ties go to the drop in the later OpenFlow table.
    """
    return step.table in POLICY_TABLES, step.table
