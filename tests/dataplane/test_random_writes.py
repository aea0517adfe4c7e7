"""Random changes under faults: a plan and its write agree on every member, and each write counts once."""

from contextlib import ExitStack

import pytest

from tests.support.random_writes.cluster import RandomWrites
from tests.support.soak.markers import for_soak


@pytest.mark.parametrize("seed", [pytest.param(1, marks=pytest.mark.ci), 2, *for_soak([3, 4, 5])])
def test_random_writes_keep_the_database_valid_and_numbers_unique(seed):
    with ExitStack() as stack:
        writes = RandomWrites(seed, stack)
        writes.run(decks=3)
    print(dict(writes.counts))
    assert writes.counts["stored"] > 30 and writes.counts["refused"] > 10
