"""Explain how the ACLs allow, block or reject a traced packet."""

import re
from collections.abc import Iterator, Sequence

from vswitchctl.diagnostics.tracing.acl_steps import ACL_TABLES, COMMIT_TABLES, POLICY_TABLES
from vswitchctl.diagnostics.tracing.decision import Decision, Drop
from vswitchctl.diagnostics.tracing.feature_hooks import (
    StageDefinition,
    StageSteps,
    TraceHooks,
)
from vswitchctl.diagnostics.tracing.stages.branch import leads_to
from vswitchctl.diagnostics.tracing.stages.context import Context
from vswitchctl.model.entity_id import Section, split_entity
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.trace import Stage, StageKind, Verdict
from vswitchctl.pipeline.cookies import is_blocked, is_default_deny
from vswitchctl.pipeline.flow_descriptions import match_words
from vswitchctl.pipeline.punt import MAGIC, Opcode
from vswitchctl.pipeline.registers import ACL_SET, PUNT_REASON
from vswitchctl.pipeline.tables import (
    ACL_FROM,
    ACL_SET_FROM,
    ACL_SET_TO,
    ACL_TO,
    AUDIT_KEY,
    COMMIT_FROM,
    COMMIT_TO,
    CT_FROM,
    CT_TO,
    DNS_CONNECTION,
    DNS_RULES,
    HAIRPIN,
    HAIRPIN_RULES,
)
from vswitchctl.pipeline.trace_text import TraceStep

CT_TABLES = frozenset({CT_FROM.id, CT_TO.id})
_ASYMMETRIC_PATH_REMEDY = (
    "if the other direction of the connection takes a different path, allow the traffic with rules that "
    "have 'stateful: false'"
)
"""The fix to suggest if asymmetric routing hides one direction of a connection from conntrack."""
_REJECT_OPCODE = f"0[{Opcode.REJECT_SENDER:d}{Opcode.REJECT_RECEIVER:d}]"
_REJECT_IN_USERDATA = rf"userdata={MAGIC:x}\.{_REJECT_OPCODE}\b"
_REJECT_IN_REGISTER = rf"{_REJECT_OPCODE}(/0xffff)?->{PUNT_REASON.field.name}(\[0\.\.15\])?$"
_REJECTS = re.compile(f"{_REJECT_IN_USERDATA}|{_REJECT_IN_REGISTER}")
"""This pattern matches the packet-in action with which an ACL rejects a packet.

The pattern does not match packet-in actions that only log the packet.
"""


def _outbound_stages(context: Context, steps: StageSteps) -> Iterator[Stage]:
    if steps.sender:
        yield _acl_stage(context, steps.numbers, steps.sender, inbound=False)


def _inbound_stages(context: Context, steps: StageSteps) -> Iterator[Stage]:
    receiver = context.receiver(steps.last_on_bridge)
    if context.topology.interface(receiver) is not None:
        yield _acl_stage(context, steps.numbers, receiver, inbound=True)


def _hairpin_stages(context: Context, steps: StageSteps) -> Iterator[Stage]:
    number = context.dropping_step
    if number in steps.numbers and context.decision.verdict == "blocked":
        yield context.stage_at("inbound-acl", number, context.decision.sentence, context.cause(number))


def _acl_stage(context: Context, steps: list[int], end: str, *, inbound: bool) -> Stage:
    """Return the trace stage that summarizes a packet's path through the inbound or outbound ACL tables."""
    stage = _verdict_stage(context, steps, end, inbound=inbound)
    stage = stage.model_copy(
        update={"interface": end, "unmatched": stage.stops and context.decision.unmatched}
    )
    interface = context.topology.interface(end)
    if interface is None or not interface.audit or stage.stops:
        return stage
    text = f"{stage.text}; {end} is in audit mode, so its ACLs are not enforced"
    if any(leads_to(context.walk.steps[number], AUDIT_KEY) for number in steps):
        rule = "the ACLs"
        if stage.rule:
            rule = f"rule {stage.rule} of ACL {split_entity(stage.entity).last_part}"
        text = f"{rule} would deny the packet, but {end} is in audit mode, so the packet passes"
        text += f" ({stage.source})" if stage.source else ""
    return stage.model_copy(update={"text": text})


def _verdict_stage(context: Context, steps: list[int], end: str, *, inbound: bool) -> Stage:
    kind: StageKind = "inbound-acl" if inbound else "outbound-acl"
    rule_steps = [number for number in steps if context.walk.steps[number].table in (ACL_FROM.id, ACL_TO.id)]
    if context.dropping_step in steps:
        number = context.dropping_step
    elif rule_steps:
        number = rule_steps[-1]
    else:
        number = steps[-1]
    cause = context.cause(number)
    is_dropped = number == context.dropping_step
    if is_dropped and is_blocked(context.walk.steps[number].cookie):
        return context.drop_stage(kind, number, cause)
    if cause is not None:
        flow_owner, rule = cause
        if Section.ACLS.has(flow_owner.entity) and rule:
            verdict = context.decision.verdict if is_dropped else "allowed"
            acl = Section.ACLS.name_of(flow_owner.entity) + context.line(cause)
            return context.stage_at(kind, number, f"{verdict} by rule {rule} of ACL {acl} on {end}", cause)
    interface = context.topology.interface(end)
    if not rule_steps and not is_dropped:
        # The priority is 0 if the packet has matched only the default flow of the table.
        is_exempt = interface is not None and interface.acls and context.walk.steps[number].priority
        text = f"the ACLs of {end} do not apply to this kind of packet" if is_exempt else f"no ACL on {end}"
        return context.stage_at(kind, number, text)
    interface_cause = Owner(context.topology.name, Section.INTERFACES.id(end)), 0  # Rule 0 means no rule.
    if not rule_steps:
        text = f"blocked: the ACLs of {end} allow only IP and ARP"
    else:
        text = _explain_implicit_verdict(context, number, end, "inbound" if inbound else "outbound")
    if is_dropped:
        text += context.line(interface_cause)
    return context.stage_at(kind, number, text, interface_cause)


def _is_unmatched(step: TraceStep) -> bool:
    """Check whether a packet has passed all rules of an ACL table without a match."""
    return not step.priority or is_default_deny(step.cookie)


def _explain_implicit_verdict(context: Context, number: int, end: str, direction: str) -> str:
    """Explain an ACL verdict that results from the default policy or the connection state."""
    step = context.walk.steps[number]
    set_names = context.names(number).sets
    set_id = context.walk.register(ACL_SET, number)
    names = set_names.get(set_id, "").split(" + ")
    acls = f"ACL {' or '.join(names)} on {end}" if any(names) else f"the ACLs of {end}"
    states = set(re.findall(r"\+(\w+)", step.match))  # "ct_state=-new+rel+trk" gives rel and trk.
    if number == context.dropping_step:
        if _is_unmatched(step):
            return f"blocked: no {direction} rule of {acls} allows the packet"
        if "inv" in states:
            return f"blocked on endpoint {end}: conntrack considers the packet's connection invalid"
        return (
            f"blocked on endpoint {end}: the ACLs no longer allow the connection that the packet belongs to"
        )
    matches_only_acl_set = re.fullmatch(rf"{ACL_SET.field.name}=\w+", step.match) is not None
    if "inv" in states or matches_only_acl_set:
        return f"the packet is allowed, because there is no {direction} rule in {acls}"
    if "rel" in states:
        return f"allowed on {end}, because the packet is related to an allowed connection"
    return f"allowed on {end}, because the packet belongs to an allowed connection"


def _explain_drop(drop: Drop) -> Decision:
    """Explain which ACL rule, default policy or connection state blocked a traced packet.

    The cause is in the last ACL table that the packet visited, even if a later table dropped the packet.
    """
    origins = drop.origins
    walk = drop.walk
    last = drop.last
    path = walk.way_to(last)
    acl_steps = [index for index in path if walk.steps[index].table in ACL_TABLES]
    number = acl_steps[-1] if acl_steps else last
    cause = origins.owner(walk.steps[number])
    if cause:
        flow_owner, rule = cause
        if Section.ACLS.has(flow_owner.entity) and rule:
            verdict: Verdict = "rejected" if _is_rejected(drop, path) else "blocked"
            return Decision(verdict, f"{verdict} by {origins.rule_words(flow_owner, rule)}", number)
    earlier_steps = path[: path.index(number)]
    return _explain_drop_without_rule(drop, number, earlier_steps)


def _is_rejected(drop: Drop, path: Sequence[int]) -> bool:
    """Check whether the switch rejects the packet, which it does with a packet-in from the COMMIT_TABLES.

    Packet-ins from the ACL_TABLES do not count, because those are only for logging.
    """
    steps = drop.walk.steps
    if steps[drop.last].table not in COMMIT_TABLES:
        return False
    commit_steps = [steps[index] for index in path if steps[index].table in COMMIT_TABLES]
    return any(_REJECTS.search(action) for step in commit_steps for action in step.actions)


def _explain_drop_without_rule(drop: Drop, number: int, earlier_steps: Sequence[int]) -> Decision:
    """Explain that the default policy or the connection state has blocked the packet in step `number`."""
    origins = drop.origins
    walk = drop.walk
    step = walk.steps[number]
    # The last conntrack flow, or else the conntrack zone, reveals the interface whose ACLs apply.
    conntrack_steps = [index for index in earlier_steps if walk.steps[index].table in CT_TABLES]
    conntrack_origin = origins.owner(walk.steps[conntrack_steps[-1]]) if conntrack_steps else None
    interface_origin = conntrack_origin or origins.names.guarded(step.bridge, walk.zone)
    end = step.bridge  # The message names the bridge if the interface is unknown.
    line = ""
    if interface_origin:
        interface_owner, _ = interface_origin
        end = split_entity(interface_owner.entity).name
        line = origins.line(interface_owner)
    if _is_unmatched(step):
        direction = "outbound" if step.table == ACL_FROM.id else "inbound"
        brief = f"no {direction} rule allows the packet"
        text = f"blocked by the ACLs of {end}: {brief}{line}"
        return Decision("blocked", text, number, brief=brief, unmatched=True)
    state = match_words(step.match, origins.names.of_bridge(step.bridge))
    text = f"blocked at endpoint {end}, because the state of the packet's connection is '{state}'"
    if "+inv" in step.match:
        return Decision("blocked", f"{text}{line}; {_ASYMMETRIC_PATH_REMEDY}", number)
    return Decision("blocked", text + line, number, brief=text)


def _explain_hairpin_drop(drop: Drop) -> Decision:
    """Name the receiver's rule that denies the real sender of a packet for a floating IP or a forward."""
    number = drop.walk.before[drop.last]
    step = drop.walk.steps[number]
    cause = drop.origins.owner(step) if step.table == HAIRPIN_RULES.id else None
    if cause is None:
        return drop.with_reason("conntrack cannot reassemble the fragment, so no ACL can check it")
    text = f"blocked by {drop.origins.rule_words(*cause)}, which also holds behind NAT"
    return Decision("blocked", text, number)


HOOKS = TraceHooks(
    stages=(
        StageDefinition(
            "outbound-acl",
            (CT_FROM, ACL_SET_FROM, DNS_CONNECTION, DNS_RULES, ACL_FROM, COMMIT_FROM),
            _outbound_stages,
        ),
        StageDefinition("inbound-acl", (CT_TO, ACL_SET_TO, ACL_TO, COMMIT_TO), _inbound_stages),
        StageDefinition("inbound-acl", (HAIRPIN_RULES, HAIRPIN), _hairpin_stages),
    ),
    drops={**dict.fromkeys(POLICY_TABLES, _explain_drop), HAIRPIN.id: _explain_hairpin_drop},
)
