"""The stored locations and the line shifts together result in the locations of the file."""

from collections.abc import Mapping
from random import Random

import pytest

from vswitchctl.intent.topologies.line_shifts import MAX_ENTRIES, LineShifts, find_shifts

UNUSUAL_SOURCES = (
    "",
    "api",
    "7",
    "a.yaml:007",
    "a.yaml:0",
    "a.yaml:-3",
    "b:c.yaml:9",
    "a.yaml:" + "9" * 5000,
)


def test_every_edit_results_in_the_current_lines() -> None:
    random, lines = Random(1), [f"nodes/n{number}" for number in range(400)]
    stored: Mapping[str, str] = {}
    for step in range(200):
        lines.insert(random.randrange(len(lines)), f"nodes/new{step}")
        if random.random() < 0.4:
            del lines[random.randrange(len(lines))]
        current = {entity: f"a.yaml:{line}" for line, entity in enumerate(lines, 1)}
        current[random.choice(lines)] = random.choice(UNUSUAL_SOURCES)
        shifts, stored = find_shifts(current, stored)
        shifts = LineShifts.decode(shifts.encode())
        assert {entity: shifts.current(entity, source) for entity, source in stored.items()} == current
        assert len(shifts.exceptions) <= MAX_ENTRIES


@pytest.mark.parametrize(
    "text", ["", "{", "[]", '{"ranges":3}', '{"ranges":{"nodes":[[1]]},"exceptions":[]}']
)
def test_invalid_text_shifts_no_lines(text: str) -> None:
    assert LineShifts.decode(text) == LineShifts()
