"""Extract a single path from a packet trace that branches, for example because of flooding."""

import re

from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.pipeline.app import find_table, is_learned_table
from vswitchctl.pipeline.tables import CLASSIFY, FLOOD, Table
from vswitchctl.pipeline.trace_text import TraceStep

_NEXT_TABLE = re.compile(r"(?:goto_table:|resubmit\(,|[(,]table=)(\d+)")

Visit = list[int]
"""A `Visit` lists the trace steps from a packet's entry into a bridge until its exit or drop."""


def visits_up_to(walk: Walk, last: int) -> list[Visit]:
    """Return the packet's path up to the given trace step, split at each entry into a bridge."""
    visits: list[Visit] = []
    for number in _without_other_copies(walk, last):
        if not visits or walk.steps[number].table == CLASSIFY.id:
            visits.append([])
        visits[-1].append(number)
    return visits


def _without_other_copies(walk: Walk, last: int) -> list[int]:
    """Return only the trace steps that lead to the step with index `last`.

    Open vSwitch lists all copies of a flooded packet in one sequence. This function keeps the steps of just
    one copy.
    """
    branch: list[int] = []
    for number in walk.way_to(last):
        step = walk.steps[number]
        if is_learned_table(step.table) and number != last:
            continue
        if branch and not _follows(walk.steps[branch[-1]], step):
            floods = [
                position
                for position, earlier in enumerate(branch)
                if is_flood(walk.steps[earlier]) and walk.steps[earlier].bridge == step.bridge
            ]
            if floods:
                del branch[floods[-1] + 1 :]
        branch.append(number)
    return branch


def _follows(previous: TraceStep, step: TraceStep) -> bool:
    return step.table == CLASSIFY.id or (previous.bridge == step.bridge and step.table in _next_ids(previous))


def _next_ids(step: TraceStep) -> set[int]:
    return set(map(int, _NEXT_TABLE.findall(" ".join(step.actions))))


def leads_to(step: TraceStep, *tables: Table) -> bool:
    """Check whether a trace step sends the packet to one of the given OpenFlow tables.

    A pipeline stage can consist of several tables. A jump to any of them counts as a jump to the stage's
    first table.
    """
    targets = filter(None, map(find_table, _next_ids(step)))
    target_ids = {target.stage.entry_id if target.stage else target.id for target in targets}
    return not target_ids.isdisjoint(table.id for table in tables)


def is_flood(step: TraceStep) -> bool:
    """Check whether a trace step floods the packet."""
    return step.table == FLOOD.id and any("resubmit" in action for action in step.actions)
