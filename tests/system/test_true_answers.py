"""`plan`, `never` and `always` agree with real packets, before and after random changes.

With `--soak`, the test makes 300 changes. Add `-s` to see the counts of each seed.
"""

from __future__ import annotations

import copy
import json
import resource
from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack, destroy_all
from tests.support.differential.assertion_answers import AssertionAnswers
from tests.support.differential.generator import Generator
from tests.support.differential.outside import OUTSIDE, forget_neighbours, outside
from tests.support.differential.packets import Fates, Prober
from tests.support.differential.plan_lines import judge_plan_lines, list_changed_fates
from tests.support.differential.plan_sets import judge_plan_sets
from tests.support.differential.tally import Tally

MAX_UNDECIDED = 0.02


@pytest.fixture
def surrounded(stack):
    """The shared daemon with the outside around its host, and with enough files for all sockets."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
    with outside():
        yield stack
        destroy_all(stack)
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)


def apply_and_probe(stack: Stack, file: Path, generator: Generator, prober: Prober, tally: Tally) -> Fates:
    stack.apply(file)
    forget_neighbours()
    answers = AssertionAnswers(generator.document, generator.protocol)
    fates = prober.find_fates(generator.document, answers.has_all_promised)
    answers.judge(fates, tally)
    return fates


def run_seed(stack: Stack, file: Path, seed: int, changes: int) -> Tally:
    tally = Tally()
    generator = Generator(seed)
    prober = Prober(generator.protocol)
    file.write_text(json.dumps(generator.document))
    before = apply_and_probe(stack, file, generator, prober, tally)
    for number in range(changes):
        old = copy.deepcopy(generator.document)
        kind = generator.change()
        file.write_text(json.dumps(generator.document))
        lines = json.loads(stack.call("plan", str(file), "--json").stdout)["declared"]["traffic"]
        after = apply_and_probe(stack, file, generator, prober, tally)
        judge_plan_lines(lines, old, before, after, tally)
        judge_plan_sets(old, generator.document, generator.protocol, before, after, tally)
        story = f"seed {seed}, change {number} ({kind})\n{json.dumps(old)}\n{file.read_text()}"
        assert not tally.wrong, "\n".join([story, *tally.wrong[:12]])
        changed = list(list_changed_fates(before, after))
        ends = [(packet.source.namespace, fate.receiver.namespace) for _, packet, fate in changed]
        tally.counts["changes"] += 1
        tally.counts["changes among several routers"] += len(old["routers"]) > 1
        tally.counts["changes of a fate"] += bool(changed)
        tally.counts["changes of a fate with the outside"] += any(OUTSIDE in pair for pair in ends)
        before = after
    destroy_all(stack)
    print(f"seed {seed}: {dict(tally.counts)}", flush=True)
    return tally


@pytest.mark.default
def test_the_answers_agree_with_the_packets_of_a_few_changes(surrounded, tmp_path):
    tally = run_seed(surrounded, tmp_path / "random.json", seed=3, changes=2)
    assert tally.counts["changes of a fate with the outside"]


@pytest.mark.timeout(3600)
def test_the_answers_agree_with_the_packets_of_many_changes(surrounded, tmp_path, request):
    total = Tally()
    for seed in range(30 if request.config.getoption("--soak") else 6):
        total.counts += run_seed(surrounded, tmp_path / "random.json", seed, changes=10).counts
    counts = total.counts
    print(f"total: {dict(counts)}")
    assert 2 * counts["changes of a fate"] >= counts["changes"]
    assert 2 * counts["changes among several routers"] >= counts["changes"]
    answers = sum(count for name, count in counts.items() if name.endswith("answers"))
    undecided = sum(count for name, count in counts.items() if name.endswith("undecided"))
    assert undecided <= MAX_UNDECIDED * answers
