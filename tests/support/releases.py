"""The earlier releases from which tests upgrade."""

from typing import NamedTuple


class Release(NamedTuple):
    version: str
    commit: str


FIRST_RELEASE = Release("0.1.0", "2fbbe77")
BEFORE_SAFER_DEFAULTS = Release("0.13.0", "f190fea2")
"""What this release has stored gets the keys of an upgrade, and its adoptions are converted."""
PREVIOUS_RELEASE = Release("0.14.0", "becf651a")
