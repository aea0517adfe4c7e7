"""Assign each flow of a traced path to one of the stages of the path."""

from collections.abc import Sequence

from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.model.views.trace import Stage
from vswitchctl.pipeline.tables import OUTPUT


def with_hops(stages: Sequence[Stage], walk: Walk, shown_steps: Sequence[int]) -> tuple[Stage, ...]:
    """Return the stages with `hops` set to indexes into `shown_steps`.

    On input, `hops` contains the steps of `walk` from which a stage was derived. A step that outputs the
    packet begins the following link or destination. Any other step belongs to the preceding stage.
    """
    stage_of_step = {step: index for index, stage in enumerate(stages) for step in stage.hops}
    hops: list[list[int]] = [[] for _ in stages]
    current = 0
    for hop, step in enumerate(shown_steps):
        next_is_empty = current + 1 < len(stages) and not stages[current + 1].hops
        if step in stage_of_step:
            current = stage_of_step[step]
        elif walk.steps[step].table == OUTPUT.id and next_is_empty:
            current += 1
        hops[current].append(hop)
    return tuple(stage.model_copy(update={"hops": tuple(hops[index])}) for index, stage in enumerate(stages))
