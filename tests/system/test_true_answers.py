"""The answers of vswitchctl agree with real packets, before and after random changes.

With `--soak`, the test makes 300 changes. `--soak-seeds` chooses the topologies, and `--soak-steps` the
number of changes of each. Add `-s` to see the counts of each seed.
"""

import pytest

from tests.support.daemon.stack import destroy_all
from tests.support.differential.outside import surrounded
from tests.support.differential.tally import Tally
from tests.support.differential.trial import Trial

__all__ = ["surrounded"]

SEEDS = (0, 1, 2, 3, 4, 5, 10)
CHANGES = 5
TRACES_PER_KIND = 50

MAX_UNDECIDED = {
    "plan": 0.02,
    "plan lines": 0.02,
    "never": 0,
    "verify": 0.02,
    "trace": 0.05,
    "always": 0.12,
    "interruptions": 0.55,
}
"""The share of its answers that each command may leave undecided.

The file does not say what lies behind a host, and only stateful ACLs and NAT track connections. The
shares differ widely between seeds, because one outside router or user's controller makes many pairs
undecidable. The bounds therefore detect a change for `SEEDS`, and do not describe all topologies.
"""


@pytest.mark.ci
def test_the_answers_agree_with_the_packets_of_a_few_changes(surrounded, tmp_path):
    trial = Trial(surrounded, tmp_path / "random.json", seed=0)
    trial.change()
    trial.change()
    trial.diagnose()
    assert not trial.tally.wrong, trial.tally.report()
    assert trial.tally.counts["changes of a fate with the outside"]


@pytest.mark.timeout(3600)
def test_the_answers_agree_with_the_packets_of_many_changes(surrounded, tmp_path, request):
    options = request.config.option
    total = Tally()
    for seed in options.soak_seeds or (range(30) if options.soak else SEEDS):
        trial = Trial(surrounded, tmp_path / "random.json", seed, total)
        for _ in range(options.soak_steps or (10 if options.soak else CHANGES)):
            trial.change()
            trial.diagnose()
        trial.hold_link()
        trial.collide_pings()
        trial.delete_rules_without_effect()
        trial.forward()
        trial.disturb()
        trial.mirror()
        trial.leak()
        destroy_all(surrounded)
        print(f"after seed {seed}: {dict(total.counts)}", flush=True)
    assert not total.wrong, total.report()
    if not options.soak_seeds and not options.soak_steps:
        check_coverage(total)


@pytest.mark.timeout(3600)
def test_many_traces_agree_with_the_packets(surrounded, tmp_path, request):
    """With `--soak`, this makes about 10,000 traces."""
    options = request.config.option
    total = Tally()
    for seed in options.soak_seeds or range(100, 116 if options.soak else 101):
        trial = Trial(surrounded, tmp_path / "random.json", seed, total, TRACES_PER_KIND)
        trial.trace()
        trial.disturb()
        destroy_all(surrounded)
        print(f"after seed {seed}: {dict(total.counts)}", flush=True)
    assert not total.wrong, total.report()
    assert total.counts["traces to an outside server"]


def check_coverage(total: Tally) -> None:
    counts = total.counts
    assert 2 * counts["changes of a fate"] >= counts["changes"]
    assert 2 * counts["changes among several routers"] >= counts["changes"]
    assert counts["deleted rules"]
    assert counts["leaks"]
    assert counts["traces to an outside server"]
    assert counts["packets that only a forwarder passes"]
    assert counts["packets with any_source"]
    assert counts["history answers"]
    assert counts["cut connections"]
    assert counts["held links with a loss"]
    for command, share in MAX_UNDECIDED.items():
        assert counts[f"{command} undecided"] <= share * counts[f"{command} answers"], command
