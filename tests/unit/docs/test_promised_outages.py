"""The table of single failures takes its limits from sentences that the manual still has."""

import pytest

from tests.support.paths import ROOT
from tests.support.single_failures.table import PROMISES, Promise


@pytest.mark.parametrize("promise", PROMISES, ids=lambda promise: promise.words)
def test_the_manual_has_the_words_of_a_promise(promise: Promise) -> None:
    assert promise.words in " ".join((ROOT / promise.page).read_text().split())
