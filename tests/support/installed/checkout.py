"""The checkout, and the Debian releases on which its package is tested."""

import platform
from pathlib import Path

CHECKOUT = Path(__file__).parents[3]

RELEASES = {12: "bookworm", 13: "trixie"}
"""The code name of each supported Debian release."""


def native_release() -> int:
    """Return the Debian release that this machine runs."""
    system = platform.freedesktop_os_release()
    for release, code_name in RELEASES.items():
        if system.get("VERSION_CODENAME") == code_name:
            return release
    raise RuntimeError(f"the package is tested on Debian 12 and 13, but this is {system['PRETTY_NAME']}")


class NotPreparedError(Exception):
    """A test needs something that only scripts/prepare-installed can download or build."""

    def __init__(self, problem: str) -> None:
        super().__init__(
            f"{problem}. Run scripts/prepare-installed for the lease test, "
            "or scripts/prepare-installed --site for all acceptance tests."
        )
