"""Random routine work in a lab of four hosts. `tests/support/routine` describes the checks."""

import pytest

from tests.support.routine.operations import OPERATIONS, perform
from tests.support.routine.records import Records
from tests.support.routine.site import Site, running_site
from tests.support.soak.journal import Journal
from tests.support.soak.steps import Kind, deal, matching

pytestmark = [pytest.mark.alone, pytest.mark.timeout(7200)]

LONG_RUN_STEPS = 500


def pytest_generate_tests(metafunc):
    metafunc.parametrize("seed", metafunc.config.option.soak_seeds or [1])


def work(site: Site, kinds: list[Kind], steps: int) -> None:
    operations = deal(kinds, site.rng)
    site.check_neighbours()
    records = Records(site)
    while site.journal.step < steps:
        kind = next(operations)
        site.journal.begin_step("operations", kind.name)
        perform(site, kind.function)
        records.check_logs()
        records.check_migrations()


def test_no_operation_cuts_traffic_without_saying_so_first(seed, pytestconfig, tmp_path):
    options = pytestconfig.option
    kinds = matching(OPERATIONS, options.soak_only or ["*"])
    assert kinds, "no operation matches --soak-only"
    steps = options.soak_steps or (LONG_RUN_STEPS if options.soak else sum(kind.copies for kind in kinds))
    journal = Journal(seed)
    with running_site(tmp_path, journal) as site:
        try:
            work(site, kinds, steps)
        except BaseException as error:  # A timeout of pytest is not an Exception.
            error.add_note(journal.failure_note())
            raise
        finally:
            doubts = journal.counts["may cut"]
            share = f'{doubts["cut"]} of the {doubts.total()} connections that a plan "may cut" were cut'
            with pytestconfig.pluginmanager.get_plugin("capturemanager").global_and_fixture_disabled():
                print(f"\n{journal.summary()}\n  Apart from new VLAN IDs, {share}.")
    assert journal.counts["streams"]["cut"] > 0, "no announcement was put to the test"
    assert doubts["cut"] >= doubts["not cut"], f"only {share}"
