"""Suggestions for misspelt names: 'did you mean ...?'."""

from __future__ import annotations

import difflib
from collections.abc import Collection, Iterable, Sequence

MOST_LISTED = 8
"""Maximum number of names listed where none is similar."""

MOST_COMPARED = 2000
"""Maximum number of names compared; difflib takes about 10 us for each."""


def nearest(name: str, known: Iterable[str], cutoff: float = 0.6) -> str | None:
    """The most similar known name, or None. cutoff: minimum similarity, from 0 to 1 for the same letters."""
    candidates = list(known)[:MOST_COMPARED]
    lower = {candidate.lower(): candidate for candidate in reversed(candidates)}
    found = difflib.get_close_matches(name[:64].lower(), lower, n=1, cutoff=cutoff)
    return lower[found[0]] if found else None


def list_some(items: Sequence[object]) -> str:
    """Join the first items for a message, and say how many more there are."""
    listed = ", ".join(map(str, items[:MOST_LISTED]))
    return f"{listed} and {len(items) - MOST_LISTED:,} more" if len(items) > MOST_LISTED else listed


def one_of(name: str, known: Collection[str], introduction: str) -> str:
    """Suggest the most similar name. If there is none, list the known names, unless there are too many."""
    near = nearest(name, known)
    if near is not None:
        return f"did you mean '{near}'?"
    return f"{introduction} {list_some(list(known))}" if 0 < len(known) <= MOST_LISTED * 2 else ""
