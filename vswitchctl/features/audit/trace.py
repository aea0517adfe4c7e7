"""Say in the result of a trace that a packet passes an interface whose ACLs are not enforced."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.diagnostics.tracing.decision import FlowOrigins
from vswitchctl.diagnostics.tracing.feature_hooks import TraceHooks
from vswitchctl.diagnostics.tracing.stages.branch import leads_to, visits_up_to
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.pipeline.tables import AUDIT_KEY


def _describe_overrides(origins: FlowOrigins, walk: Walk, last: int) -> Iterator[str]:
    if not any(f"resubmit(,{AUDIT_KEY.id})" in step.actions for step in walk.steps):
        return
    for step in (walk.steps[number] for visit in visits_up_to(walk, last) for number in visit):
        if leads_to(step, AUDIT_KEY) and (cause := origins.owner(step)):
            end = cause[0].entity.partition("/")[2]
            yield f"the ACLs of {end} would deny the packet, but are in audit mode{origins.line(cause[0])}"


HOOKS = TraceHooks(describe_overrides=_describe_overrides)
