"""Find out how far root's rights reach, which is less far in a user namespace (user_namespaces(7))."""

from pathlib import Path
from typing import Final

_ALL_USERS: Final = 2**32 - 1


def count_users() -> int:
    """Return the number of user IDs that exist for this process."""
    try:
        ranges = Path("/proc/self/uid_map").read_text().splitlines()
    except FileNotFoundError:  # The kernel has no user namespaces.
        return _ALL_USERS
    return sum(int(line.split()[2]) for line in ranges)


def in_user_namespace() -> bool:
    return count_users() < _ALL_USERS
