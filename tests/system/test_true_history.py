"""The generation that `trace` and `history` name is the one at which real packets changed their fate.

`--soak-seeds` chooses the histories, and `--soak-steps` their length. Add `-s` to see the counts.
"""

import pytest

from tests.support.daemon.stack import destroy_all
from tests.support.differential.history_answers import RandomHistory
from tests.support.differential.outside import surrounded
from tests.support.differential.tally import Tally

__all__ = ["surrounded"]

SEEDS = (0, 1, 2, 3)
CHANGES = 8


@pytest.mark.timeout(3600)
def test_the_history_agrees_with_the_packets_of_each_generation(surrounded, tmp_path, request):
    options = request.config.option
    tally = Tally()
    for seed in options.soak_seeds or (range(30) if options.soak else SEEDS):
        history = RandomHistory(surrounded, tmp_path / "random.json", seed, tally)
        for _ in range(options.soak_steps or CHANGES):
            history.change()
        history.judge_periods()
        destroy_all(surrounded)
        print(f"after seed {seed}: {dict(tally.counts)}", flush=True)
    assert not tally.wrong, tally.report()
    if not options.soak_seeds and not options.soak_steps:
        counts = tally.counts
        assert counts["named generations"] >= 50
        assert counts["named generations before the last"] >= 20
        for command in ("trace", "history"):
            assert counts[f"{command} undecided"] <= 0.25 * counts[f"{command} answers"], command
