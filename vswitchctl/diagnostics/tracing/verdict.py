"""Verdict on a traced packet (delivered, dropped, rejected), and the flow that decided it. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Set
from dataclasses import replace
from typing import NamedTuple

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.losses import Loss, Losses
from vswitchctl.diagnostics.tracing.packet import Packet
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.features.port_security.trace import refusal
from vswitchctl.model.document.nat import EXHAUSTED_RULE, FLOATING_RULE, FORWARD_RULE, INSIDE_SOURCE_RULE
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.trace import Hop, Verdict
from vswitchctl.pipeline import cookies
from vswitchctl.pipeline.ip import ETHERNET
from vswitchctl.pipeline.punt import MAGIC, Opcode
from vswitchctl.pipeline.registers import PUNT_REASON
from vswitchctl.pipeline.tables import (
    ACL_FROM,
    ACL_TO,
    CLASSIFY,
    COMMIT_FROM,
    COMMIT_TO,
    CT_FROM,
    CT_TO,
    FLOATING,
    FLOATING_KNOWN,
    FLOOD,
    L2_LOOKUP,
    MTU,
    NAT_IN,
    NAT_IN_DONE,
    NAT_OUT_DONE,
    NEIGHBOUR,
    OUTPUT,
    PORT_SECURITY,
    ROUTE,
    SOURCE_ADDRESS,
)
from vswitchctl.pipeline.trace_text import TraceStep
from vswitchctl.pipeline.words import Names, action_words, match_words, table_word
from vswitchctl.topology.queries.routing import router_of

ACL_TABLES = frozenset({ACL_FROM.id, ACL_TO.id})
CT_TABLES = frozenset({CT_FROM.id, CT_TO.id})
COMMIT_TABLES = frozenset({COMMIT_FROM.id, COMMIT_TO.id})
POLICY = ACL_TABLES | COMMIT_TABLES
ROUTES = frozenset({ROUTE.id, MTU.id})
_ONE_WAY = (
    "if the other direction of the connection takes a different path, allow the traffic with rules that "
    "have 'stateful: false'"
)
"""A connection is invalid to conntrack where it sees the packets of one direction alone."""

_MEASURE = re.compile(r"check_pkt_larger\((\d+)\)")
_REJECT_OPCODE = f"0[{Opcode.REJECT_SENDER:d}{Opcode.REJECT_RECEIVER:d}]"
_REJECTS = re.compile(
    rf"userdata={MAGIC:x}\.{_REJECT_OPCODE}\b|{_REJECT_OPCODE}(/0xffff)?->{PUNT_REASON.field.name}(\[0\.\.15\])?$"
)
"""A packet-in that has the daemon answer the sender; behind a rule there may be others."""


class Decision(NamedTuple):
    """A verdict. `decided` is the step that decided, if any. `reason` says why that step drops the packet."""

    verdict: Verdict
    sentence: str
    decided: int | None
    loss: Loss | None = None
    reason: str = ""


class Destination(NamedTuple):
    """Where a packet has to arrive: at any of `wanted`, or anywhere (`anything`).

    end: it is an end, and no address. apart: its network, where no router leads. floating: the floating
    address that one of `wanted` has.
    """

    wanted: frozenset[str]
    end: bool = False
    apart: str = ""
    anything: bool = False
    floating: str = ""


class Judge:
    """Finds the verdict on packets. owners: cookie without its rule -> entity."""

    def __init__(self, names: HostNames, owners: Mapping[int, Owner]) -> None:
        self._names = names
        self._owners = owners

    def owner(self, step: TraceStep) -> tuple[Owner, int] | None:
        """Entity and rule of a flow of ours."""
        return cookies.resolve(step.cookie, self._owners)

    def hop(self, step: TraceStep) -> Hop:
        names = self._names.of_bridge(step.bridge) if step.bridge in self._names.bridges else Names()
        cause = self.owner(step)
        does = action_words(",".join(step.actions), names)
        match = "nothing matched" if step.priority is None else match_words(step.match, names)
        return Hop(
            bridge=step.bridge,
            table=table_word(step.table),
            priority=step.priority,
            match=step.match,
            actions=step.actions,
            words=f"{match} → {does}",
            cookie=f"0x{step.cookie:016x}" if step.cookie else "",
            entity=cause[0].text if cause else "",
            rule=cookies.shown_rule(*cause) if cause else 0,
            source=self._names.source(*cause) if cause else None,
        )

    def judge(self, walk: Walk, packet: Packet, source: Sender, to: str, goal: Destination) -> Decision:
        """The verdict on a packet to `to`, which is reached where the goal is."""
        reached_ends = walk.reached.keys()
        reached = reached_ends - {source.end, source.via} if goal.anything else reached_ends & goal.wanted
        if reached:
            target = _spoken(reached) if goal.anything or goal.floating else to
            sentence = f"{end_words(source.end)} reaches {target}"
            if goal.floating and walk.unresolved:
                sentence = f"{source.end} can reach {' or '.join(sorted(reached))}"
            elif goal.floating:
                sentence = (
                    f"the packet from {end_words(source.end)} reaches endpoint {target}, and that endpoint "
                    f"currently has virtual IP {goal.floating}"
                )
            return self._allowed(walk, walk.reached[min(reached)], sentence)
        if source.end in walk.reached or (source.via and source.via in walk.reached):
            step = walk.reached.get(source.end, walk.reached.get(source.via, 0))
            if not goal.end:
                return Decision("answered", f"the switch itself replies to {source.end}", step)
            return Decision(
                "elsewhere", f"the packet returns to its source {source.end}, and does not reach {to}", step
            )
        prefix = (
            f"destination {to} is in {goal.apart}, and no route leads to that network: " if goal.apart else ""
        )
        if walk.ends:
            last = max(walk.ends, key=lambda one: _weight(walk.steps[one]))
            bridge = walk.steps[last].bridge
            if bridge not in self._names.bridges:
                sentence = f"dropped on bridge {bridge}, which vswitchctl does not manage"
                return Decision("dropped", sentence, last, reason="vswitchctl does not manage this bridge")
            decision = self._ended(walk, last, packet, source)
            return decision._replace(sentence=prefix + decision.sentence)
        others = ", ".join(map(end_words, sorted(walk.reached)))
        sentence = (
            f"the packet goes to {others} instead of {to}" if others else f"the packet does not reach {to}"
        )
        return Decision("elsewhere", prefix + sentence, max(walk.reached.values(), default=0))

    def judge_with_faults(
        self, walk: Walk, packet: Packet, source: Sender, to: str, goal: Destination, losses: Losses
    ) -> Decision:
        """Return the verdict of the flows, unless a fault loses the packet before they decide."""
        lost = {end: end_loss for end in walk.reached if (end_loss := losses.before_end(end))}
        arrived = replace(walk, reached={end: step for end, step in walk.reached.items() if end not in lost})
        decision = self.judge(arrived, packet, source, to, goal)
        if decision.verdict in ("delivered", "answered"):
            return decision
        by_flows = self.judge(walk, packet, source, to, goal)
        if by_flows.verdict in ("delivered", "answered"):
            loss: Loss | None = lost[min(lost.keys() & goal.wanted or lost)]
        else:
            loss = losses.before_step(-1 if by_flows.decided is None else by_flows.decided)
        return by_flows if loss is None else Decision("dropped", loss.sentence, loss.step, loss)

    def _allowed(self, walk: Walk, step: int, sentence: str) -> Decision:
        """Delivered, by the last rule that allowed it. Named is also what translated it (NAT)."""
        for one in walk.translations:
            cause = self.owner(walk.steps[one.step])
            sentence += f", {one.text}" + (self._line(*cause) if cause else "")
        for number in reversed(walk.way_to(step)):
            met = walk.steps[number]
            cause = self.owner(met)
            if met.table in ACL_TABLES and cause and cause[1]:
                sentence = f"{sentence}, allowed by {self.rule_words(*cause)}"
                return Decision("delivered", with_unresolved(sentence, walk), number)
        return Decision("delivered", with_unresolved(sentence, walk), None)

    def rule_words(self, owner: Owner, rule: int) -> str:
        """'acl web rule 3 (two-tenants.yaml:31)'."""
        section, _, name = owner.entity.partition("/")
        noun = {"acls": "acl", "routers": "router", "networks": "network", "nodes": "bridge"}.get(section, "")
        words = {"routers": f" route {rule}"} if rule < FLOATING_RULE else {"routers": ""}
        part = words.get(section, f" rule {rule}") if rule else ""
        return f"{noun} {name}".strip() + part + self._line(owner, rule)

    def _line(self, owner: Owner, rule: int = 0) -> str:
        source = self._names.source(owner, rule)
        return f" ({source})" if source else ""

    def _ended(self, walk: Walk, last: int, packet: Packet, source: Sender) -> Decision:
        step = walk.steps[last]
        if last in walk.mirror_ports:
            return Decision("dropped", _mirror_sentence(walk.mirror_ports[last], step.bridge), None)
        if is_foreign(step):
            reason = "a flow that vswitchctl did not install drops the packet"
            return Decision("dropped", f"dropped on bridge {step.bridge}: {reason}", last, reason=reason)
        if step.table in POLICY:
            return self._by_policy(walk, last)
        if step.table == MTU.id:
            return self._too_large(walk, last, source)
        if step.table in (PORT_SECURITY.id, SOURCE_ADDRESS.id):
            sender, refused = refusal(step, packet.fields, source)
            reason = refused + self._line(sender.owner)
            return Decision("dropped", f"dropped by port security: {reason}", last, reason=reason)
        reason = self._drop_reason(walk, last, packet, source)
        return Decision("dropped", f"dropped on bridge {step.bridge}: {reason}", last, reason=reason)

    def _drop_reason(self, walk: Walk, last: int, packet: Packet, source: Sender) -> str:
        """Return the reason for a drop that neither an ACL nor port security has caused."""
        step = walk.steps[last]
        cause = self.owner(step)
        if step.table == CLASSIFY.id:
            tag = packet.fields.get("dl_vlan")
            reason = (
                f"no network accepts frames with VLAN tag {tag} from {source.end}"
                if tag
                else f"no network accepts untagged frames from {source.end}"
            )
            reason += self._line(source.owner)
        elif step.table in (L2_LOOKUP.id, FLOOD.id):
            mac = packet.fields.get("dl_dst", "")
            network = f"network {source.network}" if source.network else "the packet's network"
            reason = f"{network} has no endpoint with MAC address {mac}"
        elif step.table == ROUTE.id:
            name = router_of(source.topology).get(source.network, "")
            router = self.rule_words(Owner(source.topology.name, f"routers/{name}"), 0)
            to = packet.fields.get("nw_dst") or packet.fields.get("ipv6_dst", "")
            reason = f"{router} does not forward packets to address {to}"
        elif step.table in (NAT_IN.id, NAT_IN_DONE.id, NAT_OUT_DONE.id) and cause:
            reason = self._untranslated(step, *cause)
        elif step.table == FLOATING_KNOWN.id:
            reason = self._unheard(walk, last, packet)
        elif step.table == OUTPUT.id and "dl_dst=" in step.match:
            reason = (
                "the packet is addressed to the MAC address and UDP port of this host's tunnel endpoint. "
                "Such packets are dropped to prevent forged tunnel traffic"
            )
        elif step.table in (NEIGHBOUR.id, FLOATING.id):
            reason = "no interface in the destination network has the destination address"
        else:
            reason = (
                f"the packet is dropped by an OpenFlow flow that implements {self.rule_words(*cause)}"
                if cause
                else "no flow matches the packet"
            )
        return reason

    def _untranslated(self, step: TraceStep, owner: Owner, rule: int) -> str:
        """Return the reason why a NAT table dropped the packet."""
        router = self.rule_words(owner, 0)
        if rule == INSIDE_SOURCE_RULE:
            return (
                "the packet comes from outside, but its source address belongs to an inside network of "
                f"{router}"
            )
        if step.table != NAT_OUT_DONE.id and FLOATING_RULE < rule < FORWARD_RULE:
            return "the target of this floating IP matches no VM yet" + self._line(owner, rule)
        if step.table != NAT_OUT_DONE.id:
            return f"{router} has no NAT connection and no port forward that matches the packet"
        if rule == EXHAUSTED_RULE:
            return f"{router} has no free NAT port for the packet, or has reached its connection limit"
        return f"{router} has no outside address to use as the packet's NAT source address"

    def _unheard(self, walk: Walk, last: int, packet: Packet) -> str:
        """For an unresolved floating address, or a route with such a next hop."""
        owners = [
            self.owner(walk.steps[number])
            for number in walk.way_to(last)
            if walk.steps[number].table in ROUTES
        ]
        route = next((owner_of_step for owner_of_step in owners if owner_of_step and owner_of_step[1]), None)
        address = packet.fields.get("nw_dst") or packet.fields.get("ipv6_dst", "")
        target = address if route is None else f"the next hop of {self.rule_words(*route)}"
        return (
            f"no interface has announced {target} by ARP or neighbour discovery; the gateway will try to "
            "resolve the address when real traffic is sent to that address"
        )

    def _too_large(self, walk: Walk, last: int, source: Sender) -> Decision:
        """Exceeds an MTU: that of the network or route of the flow before, which measured it."""
        route = walk.steps[walk.before[last]]
        longest = _MEASURE.search(" ".join(route.actions))
        cause = self.owner(route)
        entity = self.rule_words(*cause) if cause else "the next network"
        problem = (
            f"the packet is too large: {entity} accepts packets of at most {int(longest[1]) - ETHERNET} bytes"
            if longest
            else f"the packet is too large for {entity}"
        )
        return Decision(
            "rejected",
            f"{problem}, so the gateway sends an ICMP error to {source.end}",
            last,
        )

    def _by_policy(self, walk: Walk, last: int) -> Decision:
        """Verdict of the ACLs: a rule, or default deny; later tables only carry it out."""
        path = walk.way_to(last)
        number = next((index for index in reversed(path) if walk.steps[index].table in ACL_TABLES), last)
        step = walk.steps[number]
        # A packet-in of the rule itself is for its log; one of a later table, to answer the sender.
        actions = [
            action
            for index in path
            if walk.steps[index].table in COMMIT_TABLES
            for action in walk.steps[index].actions
        ]
        rejects = walk.steps[last].table in COMMIT_TABLES and any(map(_REJECTS.search, actions))
        cause = self.owner(step)
        verdict: Verdict = "blocked"
        if cause and cause[0].entity.startswith("acls/") and cause[1]:
            verdict = "rejected" if rejects else "blocked"
            return Decision(verdict, f"{verdict} by {self.rule_words(*cause)}", number)
        entering = next(
            (index for index in reversed(path[: path.index(number)]) if walk.steps[index].table in CT_TABLES),
            None,
        )
        guarded = self.owner(walk.steps[entering]) if entering is not None else None
        guarded = guarded or self._names.guarded(step.bridge, walk.zone)
        end = guarded[0].entity.partition("/")[2] if guarded else step.bridge
        line = self._line(guarded[0]) if guarded else ""
        direction = "outbound" if step.table == ACL_FROM.id else "inbound"
        if step.priority:
            state = match_words(step.match, self._names.of_bridge(step.bridge))
            sentence = f"blocked at endpoint {end}, because the state of the packet's connection is '{state}'"
            advice = [_ONE_WAY] if "invalid" in state.split(" and ") else []
            return Decision(verdict, "; ".join([sentence + line, *advice]), number)
        return Decision(
            verdict, f"blocked by the ACLs of {end}: no {direction} rule allows the packet" + line, number
        )


MOST_SPOKEN = 6
"""Ends of a flood that a sentence names."""


def is_foreign(step: TraceStep) -> bool:
    """Check whether a step matched a flow that vswitchctl did not install."""
    return step.priority is not None and not cookies.is_ours(step.cookie)


def _mirror_sentence(port: str, bridge: str) -> str:
    return (
        f"the packet is dropped because port {port} of bridge {bridge} is the output port of a mirror. Open "
        "vSwitch accepts no packets from such a port. vswitchctl did not create this mirror. To show the "
        "mirror, run: vswitchctl doctor"
    )


def with_unresolved(sentence: str, walk: Walk) -> str:
    """Append a note to a sentence for each next hop or virtual IP whose MAC address is unknown."""
    addresses = dict.fromkeys(walk.unresolved)
    notes = [f"the gateway has not yet learned the MAC address of {address}" for address in addresses]
    return "; ".join([sentence, *notes])


def end_words(end: str) -> str:
    """Return the name of an endpoint, or a description if the endpoint is a network's service."""
    network, is_service, _ = end.partition("::")
    return f"the DHCP and DNS service of network {network}" if is_service else end


def _spoken(ends: Set[str]) -> str:
    names = [end_words(end) for end in sorted(ends)]
    suffix = f" and {len(names) - MOST_SPOKEN} more" if len(names) > MOST_SPOKEN else ""
    return ", ".join(names[:MOST_SPOKEN]) + suffix


def _weight(step: TraceStep) -> int:
    """Rank of a drop where there are several: a rule before a lookup, a later table first."""
    return step.table + (1000 if step.table in POLICY else 0)
