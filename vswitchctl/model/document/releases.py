"""Compare the versions of vswitchctl and of other programs."""

import re


def parse_version(version: str) -> tuple[int, ...]:
    """Return the first three numbers of a version, so that versions can be compared."""
    return tuple(map(int, re.findall(r"\d+", version)[:3]))
