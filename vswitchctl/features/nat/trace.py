"""Explain why NAT translates or drops a traced packet."""

from collections.abc import Iterator

from vswitchctl.diagnostics.tracing.decision import Decision, Drop, FlowOrigins
from vswitchctl.diagnostics.tracing.feature_hooks import (
    StageDefinition,
    StageSteps,
    TraceHooks,
)
from vswitchctl.diagnostics.tracing.stages.context import Context
from vswitchctl.diagnostics.tracing.translations import Translation
from vswitchctl.model.document.nat import (
    COLLISION_RULE,
    EXHAUSTED_RULE,
    FLOATING_RULE,
    FORWARD_RULE,
    INSIDE_SOURCE_RULE,
    SOURCE_RULE,
)
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.trace import Stage
from vswitchctl.pipeline.tables import (
    NAT_FRAGMENTS,
    NAT_IN,
    NAT_IN_DONE,
    NAT_OUT,
    NAT_OUT_DONE,
    NAT_TARGET,
)
from vswitchctl.pipeline.trace_text import TraceStep


def _nat_stages(context: Context, steps: StageSteps) -> Iterator[Stage]:
    for translation in context.walk.translations:
        if translation.step in steps.numbers:
            yield _nat_stage(context, translation)


def _nat_stage(context: Context, translation: Translation) -> Stage:
    """Return the trace stage that explains an address translation."""
    cause = context.cause(translation.step)
    if cause:
        owner, rule = cause
        router = f"router {Section.ROUTERS.name_of(owner.entity)}"
    else:
        router, rule = "the router", SOURCE_RULE  # A flow of unknown origin is described as source NAT.
    # The rule numbers form ascending ranges: floating IPs, port forwards, and then source NAT.
    if not translation.is_new:
        reason = f"because {router} already has a NAT entry for the connection"
    elif FLOATING_RULE <= rule < FORWARD_RULE:
        reason = f"because the packet matches a floating IP that is configured on {router}"
    elif FORWARD_RULE <= rule < SOURCE_RULE:
        reason = f"because the packet matches a port forward of {router}"
    else:
        reason = f"because {router} applies source NAT to the packet"
    text = f"{translation.text}, {reason}{context.line(cause)}"
    bridge = context.walk.steps[translation.step].bridge
    faults = context.hosts.faults_at(bridge)
    if cause and translation.side == "dst":
        failed_targets = [block.blockage.target for block in faults.failed_targets(*cause)]
        if failed_targets:
            text += f"; the health check fails for {', '.join(failed_targets)}"
    stage = context.stage_at("nat", translation.step, text, cause)
    before, after = translation.addresses
    return stage.model_copy(update={"before": before, "after": after})


def _explain_drop(drop: Drop) -> Decision | None:
    cause = drop.origins.owner(drop.step)
    if not cause:
        return None
    owner, rule = cause
    if drop.step.table != NAT_OUT_DONE.id and FLOATING_RULE < rule < FORWARD_RULE:
        return drop.with_reason("the target of this floating IP matches no VM yet", drop.origins.line(*cause))
    return drop.with_reason(_drop_reason(drop.origins, drop.step, owner, rule))


def _drop_reason(origins: FlowOrigins, step: TraceStep, owner: Owner, rule: int) -> str:
    """Return the reason why a NAT table dropped the packet."""
    router = origins.rule_words(owner, rule=0)  # Rule 0 names the router as a whole.
    if rule == INSIDE_SOURCE_RULE:
        return (
            f"the packet comes from outside, but its source address belongs to an inside network of {router}"
        )
    is_inbound = step.table != NAT_OUT_DONE.id
    if is_inbound:
        return f"{router} has no NAT connection and no port forward that matches the packet"
    if rule == EXHAUSTED_RULE:
        return f"{router} has no free NAT port for the packet, or has reached its connection limit"
    if rule == COLLISION_RULE:
        return (
            f"{router} cannot tell the packet from another connection to the same destination, or has "
            "reached its connection limit"
        )
    return f"{router} has no outside address to use as the packet's NAT source address"


HOOKS = TraceHooks(
    stages=(
        StageDefinition(
            "nat", (NAT_IN, NAT_FRAGMENTS, NAT_TARGET, NAT_IN_DONE, NAT_OUT, NAT_OUT_DONE), _nat_stages
        ),
    ),
    drops=dict.fromkeys((NAT_IN.id, NAT_IN_DONE.id, NAT_OUT_DONE.id), _explain_drop),
)
