"""The check of assertions agrees with a model that tries every packet of every VM that could join."""

from collections import Counter

import pytest
import yaml

from tests.support.assertions.brute_force import BruteForce
from tests.support.assertions.generator import Generator
from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology.load import load_text

ASSERTIONS_OF_EACH_KIND = 5


def compare(seed: int) -> Counter:
    generator = Generator(seed)
    document = generator.document()
    expect = {
        kind: [generator.assertion() for _ in range(ASSERTIONS_OF_EACH_KIND)] for kind in ("never", "always")
    }
    text = yaml.safe_dump(document | {"expect": expect}, default_flow_style=None, sort_keys=False, width=200)
    loaded, model, counts = load_text(text), BruteForce(document), Counter()
    for placed, outcome in decide_assertions(loaded.require()).items():
        breaks = model.breaks_never if placed.kind == "never" else model.breaks_always
        assert (outcome.status == "broken") == breaks(expect[placed.kind][placed.position]), (
            f"seed {seed}, {placed.text}: {outcome.status}, {outcome.explain(loaded.sources)}\n{text}"
        )
        counts[placed.kind, outcome.status] += 1
    return counts


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(40), marks=pytest.mark.ci, id="few"),
        pytest.param(range(40, 120), id="more"),
        pytest.param(range(120, 600), marks=pytest.mark.soak, id="many"),
    ],
)
def test_each_verdict_agrees_with_brute_force(seeds: range) -> None:
    counts = sum(map(compare, seeds), Counter())
    print(counts)
    for kind in ("never", "always"):
        assert min(counts[kind, "holds"], counts[kind, "broken"]) > len(seeds) / 2, counts
        assert counts[kind, "undecided"] < len(seeds), counts
