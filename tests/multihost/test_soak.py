"""Random operations and faults in a lab of four hosts. `tests/support/soak` describes the checks."""

import pytest

from tests.support.soak.driver import run_soak
from tests.support.soak.journal import Journal
from tests.support.soak.options import chosen_patterns, chosen_seeds, chosen_steps
from tests.support.soak.steps import select

# On the kernel datapath, the time limits are scaled and User Mode Linux uses only one core.
pytestmark = [pytest.mark.alone(on_kernel=False), pytest.mark.both_datapaths]

BASE_SECONDS, SECONDS_PER_STEP = 600, 5


def pytest_generate_tests(metafunc):
    timeout = pytest.mark.timeout(BASE_SECONDS + SECONDS_PER_STEP * chosen_steps(metafunc.config))
    metafunc.parametrize(
        "seed", [pytest.param(seed, marks=timeout) for seed in chosen_seeds(metafunc.config)]
    )


@pytest.mark.soak_on_kernel
def test_site_stays_correct_under_random_operations_and_faults(seed, datapath, pytestconfig, tmp_path):
    kinds = select(*chosen_patterns(pytestconfig))
    journal = Journal(seed)
    try:
        run_soak(tmp_path, journal, chosen_steps(pytestconfig), kinds, datapath)
    finally:
        with pytestconfig.pluginmanager.get_plugin("capturemanager").global_and_fixture_disabled():
            print(f"\n{journal.summary()}")
    writes = journal.counts["writes"]
    assert writes["acknowledged"] > writes["refused"], "too few writes were stored for a meaningful test"
