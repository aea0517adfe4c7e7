"""The groups of a mesh have thousands of equal buckets."""

import pytest

from vswitchctl.pipeline import groups


def test_a_bucket_is_encoded_once_for_all_bridges(monkeypatch: pytest.MonkeyPatch) -> None:
    first = groups.select_group("s1", (7, 9))
    monkeypatch.delattr(groups, "encoded")
    second = groups.select_group("s2", (7, 9))
    # Only the basis of the hash differs, which is the last field.
    assert first != second and first[:-4] == second[:-4]
