"""Say what was observed of a probe, and then every cause that those observations allow."""

from typing import Final, NamedTuple

from vswitchctl.model.document.nodes import HostPort
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.views.probe import Outcome, PortReport, ProbePlan, ProbeResult, ProbeSide, Sighting
from vswitchctl.shell_words import shell_command

_ANSWERS: Final = {"syn-ack": "a SYN-ACK", "refusal": "a reset", "echo-reply": "an echo reply", "error": ""}
_RULES: Final = "nft list ruleset"


class Attempt(NamedTuple):
    """One packet, and what was seen at the port of its source and at its last port."""

    plan: ProbePlan
    near: PortReport
    far: PortReport

    @property
    def is_unresolved(self) -> bool:
        return not self.plan.near.next_mac and self.plan.near.next_hop not in self.near.resolved

    def following(self, earlier: Attempt) -> Attempt:
        """Add the far end's questions for a possible wrong gateway from an earlier attempt.

        Linux asks for 3 seconds (mcast_solicit in arp(7)), and then avoids a silent IPv6 gateway for a minute
        (router_probe_interval in ip-sysctl.rst).
        """
        side = self.plan.far
        if side is None or side != earlier.plan.far:
            return self
        unanswered = set(earlier.far.open_questions) - {side.peer, side.next_hop}
        questions = (one for one in earlier.far.sightings if one.kind == "question")
        carried = tuple(question for question in questions if question.destination in unanswered)
        sightings = self.far.sightings + carried
        return self._replace(far=self.far.model_copy(update={"sightings": sightings}))


def describe_attempt(attempt: Attempt) -> str:
    plan, near, far = attempt
    if attempt.is_unresolved:
        return f"a request for the MAC address of {plan.near.next_hop} got no answer"
    packet = f"a SYN from port {plan.ports[0]}" if plan.ports else "an echo request"
    size = f" of {plan.size} bytes" if plan.size else ""
    way = f"entered at the port of {plan.entry}"
    if plan.far and far.first("probe"):
        way = f"reached {plan.far.end}" if plan.is_at_guest else f"left through {plan.far.end}"
    elif plan.far and not far.gap:
        way = f"was not seen at {plan.far.end}"
    if near.answer is None:
        return f"{packet}{size} {way}, and nothing came back"
    return f"{packet}{size} {way}, and {_name(near.answer)} came back in {near.round_trip_ms:.1f} ms"


def judge(attempt: Attempt, echo: Attempt | None = None) -> ProbeResult:
    """Judge a small packet. `echo` is an echo request that has followed it to the same port."""
    plan, near, far = attempt
    is_stuck = plan.unresolved and plan.far is None and not near.answer
    if (attempt.is_unresolved or is_stuck) and not near.gap:
        address = plan.near.next_hop if attempt.is_unresolved else plan.unresolved
        return _result("unanswered", f"no machine answers for {address}, so it is unused or down")
    if plan.far and not (far.first("probe") or far.gap or plan.doubt):
        got = f", and {_name(near.answer)} came from {near.answer.source}" if near.answer else ""
        return _diverged(f"takes the packet to the port of {plan.far.end}", f"it never got there{got}")
    if answer := near.answer or far.first("error"):  # Stateless ACLs may keep an ICMP error from the source.
        guest = plan.far if plan.is_at_guest and far.first(answer.kind) else None
        judge_answer = _judge_refusal if answer.kind in ("error", "refusal") else _judge_success
        return judge_answer(attempt, answer, guest)
    if plan.far is None and not (near.gap or plan.doubt):
        return _diverged("lets the switch itself reply", "nothing came back")
    if near.gap or far.gap or plan.far is None:
        return _result("unknown", f"the silence proves nothing, because {near.gap or far.gap or plan.doubt}")
    reply = far.first(*_ANSWERS)
    return _judge_lost_reply(plan, plan.far, reply) if reply else _judge_silence(attempt, plan.far, echo)


def _judge_refusal(attempt: Attempt, answer: Sighting, guest: ProbeSide | None) -> ProbeResult:
    told = f"{guest.end if guest else answer.source} replies with {_name(answer)}"
    if guest is None and answer.kind == "refusal":
        return _result("refused", f"{told}: nothing listens on that port, or a firewall rejects the packet")
    if guest and answer.kind == "refusal":
        told = f"the network delivers the packet, but {guest.end} refuses port {attempt.plan.far_port}"
        causes = f"nothing listens at {guest.address}, or its firewall rejects with a reset"
        return _result("refused", f"{told}: {causes}", guest, f"ss -ltn; {_RULES}")
    causes = "its firewall rejects the packet"
    if answer.error not in ("prohibited", "port unreachable"):
        causes += ", or it has to forward it and cannot"
    return _result("rejected", f"{told}: {causes}", guest, _RULES)


def _judge_success(attempt: Attempt, answer: Sighting, guest: ProbeSide | None) -> ProbeResult:
    plan, near, far = attempt
    source = plan.near
    name = guest.end if guest else answer.source
    limit = f"the probe began at the port of {source.end}, and so has not used the source's own resolver,"
    limit += f" firewall, address or routes, of which '{_route_of(source)}' shows the last two there"
    if plan.ports is None:
        return _result("answered", f"{name} answers the echo request; {limit}")
    told = f"a service listens on port {plan.far_port if guest else plan.ports[1]} of {name}"
    reset = near.first("reset")
    if reset is None:
        if fault := _judge_questions(source, near, f"the source {source.end}", f"; {told}"):
            return fault
        causes = "it is slow, its firewall drops that, or its address, its route or the checksum is wrong"
        remark = f"the source did not react to the SYN-ACK, so {causes}"
        commands = f"{_route_of(source)}; {_RULES}"
        if near.open_questions:
            suspicion = _suspect_gateway(source, near, f"the source {source.end}")
            return _result("unknown", f"{suspicion}; {remark}; {told}; {limit}", source, commands)
        return _result("answered", f"{told}; {limit}; {remark}", source, commands)
    if source.next_mac not in ("", reset.destination_mac) and not far.first("reset"):
        return _misrouted(source, reset, f"the source {source.end} sends its own packets", f"; {told}")
    return _result("answered", f"{told}; {limit}")


def _judge_lost_reply(plan: ProbePlan, far: ProbeSide, reply: Sighting) -> ProbeResult:
    if plan.is_at_guest and far.next_mac not in ("", reply.destination_mac):
        return _misrouted(far, reply, f"{far.end} receives the packet, but sends its reply")
    if plan.is_at_guest and (reply.source, reply.source_mac) != (far.address, far.mac):
        told = f"{far.end} replies from {reply.source} ({reply.source_mac}), and the reply is lost"
        return _result("misrouted", f"{told}: it should use {far.address} ({far.mac})", far, "ip address")
    told = f"{_name(reply)} entered at the port of {far.end}, and never arrived"
    if plan.doubt:
        return _result("unknown", f"{told}; {plan.doubt}")
    return _diverged(f"takes the reply to {plan.near.end}", told)


def _judge_silence(attempt: Attempt, far: ProbeSide, echo: Attempt | None) -> ProbeResult:
    plan = attempt.plan
    slow = f"or it answers more slowly than {plan.seconds:.2g} s"
    has_way_back = echo is not None and echo.near.first("echo-reply")
    if not attempt.far.first("probe"):
        return _result("unanswered", f"the packet was not seen at {far.end}, and got no answer: {plan.doubt}")
    if not plan.is_at_guest:
        causes = "it is down or drops the packet, or something on the way drops it or has no route back"
        if has_way_back:
            causes = "it answers an echo request, so its firewall or one on the way drops this port"
        told = f"the packet left through {far.end}, and nothing came back from {plan.near.peer}"
        return _result("unanswered", f"{told}: {causes}, {slow}")
    told = f"{far.end} receives the packet, and stays silent"
    if has_way_back:
        causes = f"its firewall or policy routing drops port {plan.far_port}, or the backlog is full, {slow}"
        causes += _suspect_gateway(far, attempt.far)  # Linux tries another IPv6 route if a gateway is silent.
        told += "; it answers an echo request"
        return _result("silent", f"{told}, so {causes}", far, f"{_RULES}; ip rule; ss -ltn")
    told += ", also to an echo request" if echo else ""
    causes = f"its firewall drops it, or it lacks the address {far.address} or this way back, or it hangs"
    # Linux asks three times, and then only for a new packet. Earlier requests may predate a repair.
    report = echo.far if echo and not attempt.far.open_questions else attempt.far
    fault = _judge_questions(far, report, f"{far.end} receives the packet, but")
    causes += f", or its link is down, {slow}{_suspect_gateway(far, report)}"
    return fault or _result("silent", f"{told}: {causes}", far, f"{_RULES}; ip address; {_route_of(far)}")


def name_closed_host_port(result: ProbeResult, attempt: Attempt, topology: Topology) -> ProbeResult:
    """Begin a verdict of silence with our own rule, which drops what a host forwards into its port."""
    plan = attempt.plan
    if plan.far is None or result.outcome not in ("silent", "unanswered") or not attempt.far.first("probe"):
        return result
    name, _, _ = plan.far.end.partition(":")
    node = topology.nodes.get(name)
    is_answered_by_host = plan.is_at_guest and plan.ports is None
    if not isinstance(node, HostPort) or node.admit_forwarded or is_answered_by_host:
        return result
    told = "if the host forwards the packet, as it does for a container's published port, vswitchctl drops"
    told += f" the reply until node {name} has 'admit_forwarded: true'"
    return result.model_copy(update={"sentence": f"{told}; otherwise, {result.sentence}"})


def _judge_questions(side: ProbeSide, report: PortReport, subject: str, rest: str = "") -> ProbeResult | None:
    """Judge the ARP or neighbour discovery of a guest that has not replied. Healthy guests ask too."""
    asked = [] if report.gap else report.open_questions
    if side.next_hop in asked:
        told = f"{subject} asks in vain for the MAC address of {side.next_hop}"
        causes = "its owner does not reply, or the network loses the request"
        return _result("unanswered", f"{told}: {causes}{rest}")
    if side.peer not in asked:
        return None
    told = f"{subject} asks for the MAC address of {side.peer} instead of its gateway {side.next_hop}"
    causes = "its mask is too wide, or its route lacks that"
    return _result("wrong-mask", f"{told}: {causes}{rest}", side, _route_of(side))


def _suspect_gateway(side: ProbeSide, report: PortReport, subject: str = "; it also") -> str:
    """Return a clause on unanswered ARP, which does not show whether the probe has caused it."""
    if not report.open_questions:
        return ""
    told = f"{subject} asks in vain for the MAC address of {', '.join(report.open_questions[:3])}"
    return f"{told}, either as a wrong gateway instead of {side.next_hop}, or for other traffic"


def judge_size(small: ProbeResult, large: Attempt) -> ProbeResult:
    """Judge a large echo request after a small one was answered."""
    plan, near, far = large
    if reply := near.first("echo-reply"):
        fragments = ", but in fragments, so an MTU on the way back is smaller" if reply.is_fragment else ""
        sentence = f"an echo request of {plan.size} bytes is answered{fragments}; {small.sentence}"
        return small.model_copy(update={"sentence": sentence})
    told = f"small packets return, but one of {plan.size} bytes does not"
    if near.gap:
        return _result("unknown", f"no answer to the large packet was seen, but {near.gap}")
    if near.answer and near.answer.error == "packet too big":
        return _result("too-large", f"{told}: {near.answer.source} reports an MTU of {near.answer.mtu}")
    place, guest = "on the way", None
    if plan.far and far.first("echo-reply"):
        place = f"on the way back from {plan.far.end}"
    elif plan.far and not far.gap and not far.first("probe"):
        place = f"before the port of {plan.far.end}"
    elif plan.far and not far.gap:
        place, guest = f"behind the port of {plan.far.end}", plan.far if plan.is_at_guest else None
    causes = f"an MTU {place} is too small, or a filter there limits the size"
    return _result("too-large", f"{told}: {causes}", guest, "ip link")


def _misrouted(side: ProbeSide, frame: Sighting, subject: str, rest: str = "") -> ProbeResult:
    told = f"{subject} to MAC address {frame.destination_mac} instead of {side.next_mac} ({side.next_hop})"
    command = f"{_route_of(side)}; ip neighbour"
    causes = "it has a wrong gateway, mask or neighbour entry"
    return _result("misrouted", f"{told}: {causes}{rest}", side, command)


def _diverged(simulated: str, observed: str) -> ProbeResult:
    told = f"the packet did not go where the simulation said: the simulation {simulated}, but {observed}"
    causes = "this is a fault of vswitchctl or of the wire, unless a rate limit or an emulated loss applies"
    return _result("diverged", f"{told}; {causes}; run: vswitchctl doctor")


def _result(
    outcome: Outcome, sentence: str, guest: ProbeSide | None = None, command: str = ""
) -> ProbeResult:
    if guest is None:
        return ProbeResult(outcome=outcome, sentence=sentence)
    node, _, _ = guest.end.partition(":")
    return ProbeResult(outcome=outcome, sentence=f"{sentence}; in {node}, run: {command}", guest=guest.end)


def _route_of(side: ProbeSide) -> str:
    return shell_command("ip route get", side.peer)


def _name(answer: Sighting) -> str:
    return _ANSWERS[answer.kind] or f"the ICMP error '{answer.error}'"
