"""A count and its noun agree in number."""

import pytest

from vswitchctl.runtime.plurals import counted


@pytest.mark.parametrize(
    ("count", "text"),
    [
        (0, "0 seconds"),
        (1, "1 second"),
        (2, "2 seconds"),
        (1.0, "1 second"),
        (0.5, "0.5 seconds"),
        (30.0, "30 seconds"),
        (1.0000001, "1 second"),
        (12_345_678, "12345678 seconds"),
    ],
)
def test_only_a_printed_1_has_the_singular(count: float, text: str) -> None:
    assert counted(count, "second") == text


def test_an_irregular_plural_replaces_the_noun() -> None:
    assert [counted(count, "entry", "entries") for count in (1, 2)] == ["1 entry", "2 entries"]
