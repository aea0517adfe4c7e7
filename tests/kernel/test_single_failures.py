"""The rows of the table of single failures that need WireGuard. The others are in tests/multihost."""

from collections.abc import Iterator

import pytest

from tests.support.single_failures.table import Row, list_rows
from tests.support.single_failures.trial import Trials, printed_trials

pytestmark = [pytest.mark.alone, pytest.mark.soak]


@pytest.fixture(scope="module")
def trials(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Trials]:
    with printed_trials(pytestconfig, tmp_path_factory) as running:
        yield running


@pytest.mark.parametrize("row", list(list_rows("wireguard")), ids=str)
def test_a_failure_has_the_described_effect_with_encrypted_tunnels(trials: Trials, row: Row) -> None:
    errors = trials.run(row).errors
    assert not errors, "\n".join(errors)
