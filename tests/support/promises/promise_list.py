"""Reads and extends `promises.txt` and `releases.txt` in `tests/compat`.

`releases.txt` has the folder and the version of each recorded release, oldest first. A folder is named after
its version, with a number if that version was recorded again. `promises.txt` is sorted, and each of its lines
has a kind, a subject, a claim and the release that first made the promise:

    command | vswitchctl apply | parameter yes --yes | 0.1.0

A claim holds if the current code makes the same claim. The exception is `requires only`, which also holds if
the current code requires less. A promise that is made between two releases has the release `next`.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from tests.support.paths import ROOT

COMPAT = ROOT / "tests/compat"
FORMATS = COMPAT / "formats"
SEPARATOR = " | "
NEXT_RELEASE = "next"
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


def not_implied(promises: Iterable[Promise], by: set[Promise]) -> list[Promise]:
    """Return, in sorted order, the promises that do not follow from the set `by`."""
    requirements: dict[tuple[str, str], list[frozenset[str]]] = {}
    for promise in by:
        if (required := promise.required_inputs) is not None:
            requirements.setdefault((promise.kind, promise.subject), []).append(required)

    def requires_less(promise: Promise) -> bool:
        allowed = promise.required_inputs
        known = requirements.get((promise.kind, promise.subject), ())
        return allowed is not None and any(required <= allowed for required in known)

    return sorted(promise for promise in promises if promise not in by and not requires_less(promise))


def read_releases(directory: Path = COMPAT) -> dict[str, str]:
    """Return the version of each recorded release by the name of its folder, oldest first."""
    return dict(line.split() for line in _read_lines(directory / "releases.txt"))


def database_folders() -> list[Path]:
    """Return the folders with a recorded database: those of the releases, and of the formats between them."""
    releases = [COMPAT / name for name in read_releases()]
    return releases + sorted(FORMATS.iterdir())


def read_promises(directory: Path = COMPAT) -> dict[Promise, str]:
    """Return each promise with the release that first made it."""
    rows = (line.split(SEPARATOR) for line in _read_lines(directory / "promises.txt"))
    return {Promise(kind, subject, claim): release for kind, subject, claim, release in rows}


def promises_up_to(release: str, directory: Path = COMPAT) -> set[Promise]:
    """Return the promises of a release and of all releases before it."""
    order = list(read_releases(directory))
    included = order[: order.index(release) + 1]
    return {promise for promise, first in read_promises(directory).items() if first in included}


def add_release(directory: Path, release: str, version: str, promises: Iterable[Promise]) -> None:
    """Add a release and those of its promises that are new. It takes over those of `next`."""
    releases, listed = {}, {}
    if (directory / "releases.txt").exists():
        releases, listed = read_releases(directory), read_promises(directory)
    releases.setdefault(release, version)
    listed |= {promise: release for promise, first in listed.items() if first == NEXT_RELEASE}
    listed |= dict.fromkeys(not_implied(promises, by=set(listed)), release)
    _write_lines(directory / "releases.txt", map(" ".join, releases.items()))
    _write_lines(directory / "promises.txt", (SEPARATOR.join((*one, listed[one])) for one in sorted(listed)))


def _read_lines(path: Path) -> list[str]:
    return path.read_text(encoding="utf-8").splitlines()


def _write_lines(path: Path, lines: Iterable[str]) -> None:
    path.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
