"""No single failure cuts a healthy host off for longer than the manual says, and no report of it is false."""

from collections.abc import Iterator

import pytest

from tests.support.single_failures.table import Row, list_rows
from tests.support.single_failures.trial import Trials, printed_trials

SAMPLE = {
    "through_host-gateway-cable",
    "overlay-gateway-shared-cable",
    "overlay-gateway-blocked-port",
    "overlay-other-uplink-cable",
}

ROWS = [
    pytest.param(row, id=str(row), marks=() if str(row) in SAMPLE else pytest.mark.soak)
    for row in list_rows("through_host", "nat", "trunk", "overlay")
]

pytestmark = [pytest.mark.alone, pytest.mark.both_datapaths, pytest.mark.soak_on_kernel]


@pytest.fixture(scope="module")
def trials(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Trials]:
    with printed_trials(pytestconfig, tmp_path_factory) as running:
        yield running


@pytest.mark.parametrize("row", ROWS)
def test_a_failure_has_the_effect_that_the_manual_and_the_commands_describe(trials: Trials, row: Row) -> None:
    errors = trials.run(row).errors
    assert not errors, "\n".join(errors)
