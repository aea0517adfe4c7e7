"""Find the steps of a trace in which ACLs allow a packet, or would deny it in audit mode."""

from collections.abc import Iterator
from typing import Final

from vswitchctl.diagnostics.tracing.decision import FlowOrigins
from vswitchctl.diagnostics.tracing.stages.branch import leads_to, visits_up_to
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.model.entity_id import split_entity
from vswitchctl.pipeline.tables import ACL_FROM, ACL_TO, AUDIT_KEY, COMMIT_FROM, COMMIT_TO

ACL_TABLES: Final = frozenset({ACL_FROM.id, ACL_TO.id})
COMMIT_TABLES: Final = frozenset({COMMIT_FROM.id, COMMIT_TO.id})
POLICY_TABLES: Final = ACL_TABLES | COMMIT_TABLES


def find_allowing_step(origins: FlowOrigins, walk: Walk, last: int) -> int | None:
    """Return the index of the last trace step at which an explicit ACL rule allowed the packet."""
    for number in reversed(walk.way_to(last)):
        step = walk.steps[number]
        cause = origins.owner(step) if step.table in ACL_TABLES else None
        if cause is not None:
            _, rule = cause
            if rule:
                return number
    return None


def describe_audited_denials(origins: FlowOrigins, walk: Walk, last: int) -> Iterator[str]:
    """Yield a clause for each interface whose ACLs would deny a packet that the step `last` delivers."""
    if not any(f"resubmit(,{AUDIT_KEY.id})" in step.actions for step in walk.steps):
        return
    for visit in visits_up_to(walk, last):
        for number in visit:
            step = walk.steps[number]
            cause = origins.owner(step) if leads_to(step, AUDIT_KEY) else None
            if cause is not None:
                owner, _ = cause
                end = split_entity(owner.entity).name
                yield f"the ACLs of {end} would deny the packet, but are in audit mode{origins.line(owner)}"
