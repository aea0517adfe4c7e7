"""Give the one verdict on a traced conversation. Nothing changes it afterwards."""

from collections.abc import Iterator, Sequence

from vswitchctl.diagnostics.tracing.controlled.assumptions import SAME_BEHAVIOUR
from vswitchctl.diagnostics.tracing.emulation import predict_round_trip
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.legs import ARRIVED, Leg, Transcript
from vswitchctl.diagnostics.tracing.ways import Report, join_ways
from vswitchctl.model.views.trace import Prediction, TracedPath, TraceView
from vswitchctl.runtime.grouping import without_duplicates


def conclude(hosts: Hosts, transcript: Transcript, resolved: str = "") -> TraceView:
    """Let the first packet that is lost decide. `resolved` says which address a DNS name has."""
    reports = {leg: Report(hosts, leg) for leg in transcript.legs}
    loss = transcript.loss
    # ARP that managed bridges deliver has nothing to tell.
    told = [reports[leg] for leg in transcript.sent if leg is loss or leg.walk.controlled]
    requests = [reports[leg] for leg in transcript.requests]
    replies = [reports[leg] for leg in transcript.replies]
    obstacle = reports[loss] if loss is not None and loss.sent.title else None
    is_unknown = loss is not None and loss.verdict == "unknown"
    caveats = hosts.names.caveats.get(transcript.source.topology.name, ())
    conditions = without_duplicates((*caveats, *_list_conditions(transcript, told)))

    sentence = _describe_exchange(transcript, requests, replies) if requests else ""
    if obstacle is not None:
        sentence = _describe_obstacle(obstacle, [*requests, *replies], sentence)
    # An unknown result needs no condition, except for those that put the traced topology itself in doubt.
    stated = caveats if is_unknown else conditions
    if stated:
        sentence = f"if {' and '.join(stated)}: {sentence}"
    is_unobserved = loss is not None and reports[loss].way.unobserved
    advice = [transcript.advice] if is_unobserved and not transcript.doubts else []
    sentence = "; ".join([sentence, *advice, *transcript.remarks])
    if transcript.doubts:
        sentence = (
            f"the result is unknown, because {' and '.join(transcript.doubts)}; without that, {sentence}"
        )

    forth = join_ways([report.way for report in requests or told[-1:]])
    back = join_ways([report.way for report in replies]) if replies else None
    is_open = bool(conditions or transcript.doubts)
    is_controlled = any(leg.walk.controlled for leg in transcript.legs)
    hints = without_duplicates((*_list_hints(told), *transcript.hints))
    return TraceView(
        topology=transcript.source.topology.name,
        source=transcript.source.end,
        from_host=transcript.source.is_host,
        to=transcript.to,
        sentence="; ".join(filter(None, [resolved, sentence])),
        delivered=loss is None and not is_open,
        forth=forth,
        back=back,
        no_reply=transcript.no_reply,
        handover=transcript.handover,
        obstacle=obstacle.way if obstacle else None,
        uncertain=is_open or (is_unknown and is_controlled),
        hints=tuple(hint for hint in hints if hint not in sentence),
        round_trip=None if loss or transcript.doubts else _predict(transcript.requests[-1], forth, back),
    )


def _describe_exchange(transcript: Transcript, requests: Sequence[Report], replies: Sequence[Report]) -> str:
    """Say what becomes of the request and its reply, and claim no more than was followed."""
    request = requests[-1]
    clauses = [request.claim, *request.remarks]
    reply = replies[-1].way if replies else None
    if reply is None:
        return "; ".join([*transcript.lead, *clauses])
    if reply.verdict == "delivered":
        condition = f" if {transcript.handover}" if transcript.handover else ""
        clauses[0] += f", and would carry a reply{condition}"
        if reply.loop and not request.way.loop:
            clauses.append(f"for the reply, {'; '.join(replies[-1].remarks)}")
    elif reply.fault is not None:
        clauses = [f"the packet arrives at {transcript.to}, but the reply packet is then {reply.sentence}"]
    else:
        is_unknown = reply.verdict == "unknown"
        fate = "the fate of the reply is unknown" if is_unknown else "the reply does not come back"
        if len(replies) > 1:
            clauses.append("the reply gets as far as the host")
        clauses.append(f"{fate}: {reply.sentence}")
    return "; ".join([*transcript.lead, *clauses])


def _describe_obstacle(obstacle: Report, exchange: Sequence[Report], otherwise: str) -> str:
    way = obstacle.way
    outcome = "may be lost" if way.verdict == "unknown" else "is lost"
    sentence = f"{obstacle.leg.sent.title} {outcome}: {way.sentence}"
    traced = exchange[-1].way if exchange else way
    if traced.verdict in (*ARRIVED, "unknown") or traced.sentence == way.sentence:
        return sentence
    return f"{sentence}; even with an answer: {otherwise}"


def _list_conditions(transcript: Transcript, told: Sequence[Report]) -> list[str]:
    conditions = list(transcript.conditions)
    for report in told:
        conditions += report.way.conditions
        if report.way.loop and report.leg.arrives:
            conditions.append("the loop does not overload the bridges")
    may_add_flows = any(_may_add_flows(report.way) for report in told[:-1])
    if transcript.loss is not None and SAME_BEHAVIOUR not in conditions and may_add_flows:
        conditions.append("the earlier packets add no flow")
    return conditions


def _may_add_flows(way: TracedPath) -> bool:
    actions = ",".join(",".join(hop.actions) for hop in way.hops + way.other_hops if hop.table.isdecimal())
    return way.to_controller or "learn(" in actions


def _list_hints(told: Sequence[Report]) -> Iterator[str]:
    for report in told:
        title = report.leg.sent.title
        if not title or not report.leg.arrives:
            yield from report.way.hints
        if title and report.way.loop:
            yield f"{title} circles in a loop through the bridges {', '.join(report.way.loop)}"


def _predict(request: Leg, forth: TracedPath, back: TracedPath | None) -> Prediction | None:
    if back is not None:
        return predict_round_trip(forth.prediction, back.prediction)
    # Linux bridges alone carry a reply over the same links.
    is_bridged = not request.walk.steps and request.sent.packet.has_answer
    return predict_round_trip(forth.prediction, forth.prediction) if is_bridged else None
