"""`plan`, `verify`, `trace`, `never` and `always` agree with real packets, before and after random changes.

With `--soak`, the test makes 300 changes. Add `-s` to see the counts of each seed.
"""

from __future__ import annotations

import copy
import json
import resource
from pathlib import Path
from random import Random

import pytest

from tests.support.daemon.stack import Stack, destroy_all
from tests.support.differential.assertion_answers import AssertionAnswers
from tests.support.differential.generator import Generator
from tests.support.differential.outside import OUTSIDE, forget_neighbours, outside
from tests.support.differential.packets import Fates, Prober, list_packets
from tests.support.differential.plan_lines import judge_plan_lines, list_changed_fates
from tests.support.differential.plan_sets import judge_plan_sets
from tests.support.differential.tally import Tally
from tests.support.differential.trace_answers import judge_traces
from tests.support.differential.verify_answers import judge_leak, judge_verify

MAX_UNDECIDED = 0.02

TRACES = 4
"""After each change, this many changed, answered and arbitrary packets are traced."""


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


def judge_diagnostics(
    stack: Stack, generator: Generator, before: Fates, after: Fates, random: Random, tally: Tally
) -> None:
    document = generator.document
    judge_verify(stack, document, generator.protocol, after, random, tally)
    every = list(list_packets(document))
    changed = [packet for packet in every if before.get(packet) != after.get(packet)]
    packets = []
    for some in (changed, sorted(after), every):
        packets += random.sample(some, min(TRACES, len(some)))
    with stack.http() as http:
        judge_traces(http, document, generator.protocol, packets, after, tally)


def judge_rules_without_effect(
    stack: Stack, file: Path, generator: Generator, prober: Prober, tally: Tally
) -> None:
    for _ in range(15):
        generator.change("add_rule")
    file.write_text(json.dumps(generator.document))
    deleted = generator.delete_rules_without_effect()
    if deleted:
        old = json.loads(file.read_text())
        stack.apply(file)
        forget_neighbours()
        before = prober.find_fates(old, AssertionAnswers(old, generator.protocol).has_all_promised)
        file.write_text(json.dumps(generator.document))
        after = apply_and_probe(stack, file, generator, prober, tally)
        tally.judge("validate", before == after, f"a needed rule has no effect in {json.dumps(old)}")
        tally.counts["deleted rules"] += deleted


def run_seed(stack: Stack, file: Path, seed: int, changes: int, *, is_thorough: bool = True) -> Tally:
    tally = Tally()
    random = Random(seed)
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
        if is_thorough or number == changes - 1:
            judge_diagnostics(stack, generator, before, after, random, tally)
        story = f"seed {seed}, change {number} ({kind})\n{json.dumps(old)}\n{file.read_text()}"
        assert not tally.wrong, "\n".join([story, *tally.wrong[:12]])
        changed = list(list_changed_fates(before, after))
        ends = [(packet.source.namespace, fate.receiver.namespace) for _, packet, fate in changed]
        tally.counts["changes"] += 1
        tally.counts["changes among several routers"] += len(old["routers"]) > 1
        tally.counts["changes of a fate"] += bool(changed)
        tally.counts["changes of a fate with the outside"] += any(OUTSIDE in pair for pair in ends)
        before = after
    if is_thorough:
        judge_rules_without_effect(stack, file, generator, prober, tally)
        judge_leak(stack, generator.document, random, tally)
        assert not tally.wrong, "\n".join([f"seed {seed}, at the end\n{file.read_text()}", *tally.wrong[:12]])
    destroy_all(stack)
    print(f"seed {seed}: {dict(tally.counts)}", flush=True)
    return tally


@pytest.mark.default
def test_the_answers_agree_with_the_packets_of_a_few_changes(surrounded, tmp_path):
    tally = run_seed(surrounded, tmp_path / "random.json", seed=3, changes=2, is_thorough=False)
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
    assert counts["deleted rules"]
    assert counts["leaks"]
    answers = sum(count for name, count in counts.items() if name.endswith("answers"))
    undecided = sum(count for name, count in counts.items() if name.endswith("undecided"))
    assert undecided <= MAX_UNDECIDED * answers
