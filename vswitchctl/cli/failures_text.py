"""Describe the result of `validate --failures`."""

from collections.abc import Iterator
from typing import Final

from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.diagnostics.verification.failures.weak_points import Failures

MAX_EFFECTS: Final = 3


def describe_failures(failures: Failures) -> Iterator[str]:
    for point in failures.weak_points:
        effects = (*point.cuts_off, *point.separates)
        yield f"A failure of {point.kind} {point.name}"
        for effect in effects[:MAX_EFFECTS]:
            yield f"  {effect}"
        if len(effects) > MAX_EFFECTS:
            yield f"  has {counted(len(effects) - MAX_EFFECTS, 'more effect')}, which --json lists"
    for subject in failures.not_judged:
        yield f"Not judged: {subject}"
    if failures.weak_points:
        yield f"The topology has {counted(len(failures.weak_points), 'weak point')}."
    else:
        yield "No single link, bridge, uplink or host cuts off more than its own endpoints."
