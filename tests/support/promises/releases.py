"""Finds the recorded releases in `tests/compat`.

`releases.txt` has the folder and the version of each, oldest first. A folder is named after its version, with
a number if that version was recorded again.
"""

from pathlib import Path

from tests.support.paths import ROOT

COMPAT = ROOT / "tests/compat"
FORMATS = COMPAT / "formats"


def read_releases(directory: Path = COMPAT) -> dict[str, str]:
    """Return the version of each recorded release by the name of its folder, oldest first."""
    lines = (directory / "releases.txt").read_text(encoding="utf-8").splitlines()
    return dict(line.split() for line in lines)


def previous_version() -> str:
    """Return the version of the last recorded release, whose promises the code must keep."""
    return list(read_releases().values())[-1]


def add_release(directory: Path, release: str, version: str) -> None:
    with (directory / "releases.txt").open("a", encoding="utf-8") as file:
        file.write(f"{release} {version}\n")


def database_folders() -> list[Path]:
    """Return the folders with a recorded database: those of the releases, and of the formats between them."""
    releases = [COMPAT / name for name in read_releases()]
    return releases + sorted(FORMATS.iterdir())
