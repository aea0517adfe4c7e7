"""Reads and writes `tests/compat/promises.txt`, which lists what the previous release's manual shows.

The file is sorted, and each of its lines has a kind, a subject and a claim:

    command | vswitchctl apply | option --yes

A claim holds if the current code makes the same claim. The exception is `requires only`, which also holds if
the current code requires less.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from tests.support.promises.releases import COMPAT

SEPARATOR = " | "
EXISTS = "exists"
REQUIRES_ONLY = "requires only"


class Promise(NamedTuple):
    kind: str
    subject: str
    claim: str

    @property
    def required_inputs(self) -> frozenset[str] | None:
        """Return the names in a `requires only` claim, or None for any other claim."""
        if not self.claim.startswith(REQUIRES_ONLY):
            return None
        return frozenset(self.claim.removeprefix(REQUIRES_ONLY).strip(" []").split())


def requires_only(names: Iterable[str]) -> str:
    """Return the claim that a caller who gives these inputs needs no other."""
    return f"{REQUIRES_ONLY} [{' '.join(sorted(names))}]"


def read_promises(directory: Path = COMPAT) -> set[Promise]:
    lines = (directory / "promises.txt").read_text(encoding="utf-8").splitlines()
    return {Promise(*line.split(SEPARATOR)) for line in lines}


def write_promises(directory: Path, promises: Iterable[Promise]) -> None:
    lines = [SEPARATOR.join(promise) + "\n" for promise in sorted(promises)]
    (directory / "promises.txt").write_text("".join(lines), encoding="utf-8")
