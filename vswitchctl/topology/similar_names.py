"""Suggest corrections for misspelled names ("did you mean ...?")."""

import difflib
from collections.abc import Collection, Iterable, Sequence

MAX_LISTED_NAMES = 8
"""The maximum number of names that one message lists."""

MAX_COMPARED_NAMES = 2000
"""The maximum number of names to compare with a misspelled name.

Each comparison with difflib takes about 10 microseconds.
"""


def nearest(name: str, known: Iterable[str], cutoff: float = 0.6) -> str | None:
    """Return the name in `known` that is most similar to `name`, or None if no name is similar enough.

    `cutoff` is the minimum similarity, from 0 to 1. The value 1 requires equal names, ignoring case.
    """
    candidates = list(known)[:MAX_COMPARED_NAMES]
    # The list is reversed, so that the first of several names that differ only in case wins.
    by_lowercase = {candidate.lower(): candidate for candidate in reversed(candidates)}
    matches = difflib.get_close_matches(name[:64].lower(), by_lowercase, n=1, cutoff=cutoff)
    return by_lowercase[matches[0]] if matches else None


def list_some(items: Sequence[object]) -> str:
    """Return the first few items as a comma-separated list, followed by the number of omitted items."""
    listed = ", ".join(map(str, items[:MAX_LISTED_NAMES]))
    return f"{listed} and {len(items) - MAX_LISTED_NAMES:,} more" if len(items) > MAX_LISTED_NAMES else listed


def suggest_name(name: str, known: Collection[str], introduction: str) -> str:
    """Return a hint that suggests the known name which is most similar to `name`.

    If no name is similar, the hint lists the known names. The hint is empty if there are too many to list.
    """
    similar_name = nearest(name, known)
    if similar_name is not None:
        return f"did you mean '{similar_name}'?"
    return f"{introduction} {list_some(list(known))}" if 0 < len(known) <= MAX_LISTED_NAMES * 2 else ""
