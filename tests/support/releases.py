"""The earlier releases from which tests upgrade."""

from typing import NamedTuple


class Release(NamedTuple):
    version: str
    commit: str


FIRST_RELEASE = Release("0.1.0", "2fbbe77")
PREVIOUS_RELEASE = Release("0.14.0", "becf651a")
