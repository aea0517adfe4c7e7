"""Define the keys that keep a stored topology working after a release has changed a default."""

from typing import Any, NamedTuple


class UpgradeKey(NamedTuple):
    """An ordinary key that the upgrade has added to a topology. Its values have the form of JSON."""

    default: str
    """The name of the changed default in `topology/changed_defaults.py`."""
    path: tuple[str, ...]
    """The place of the key in a network or a node, such as ('networks', 'web', 'dhcp', 'resolvers')."""
    value: Any
    written: Any = None
    """The value that the user wrote, or None if the file omits the key."""

    @property
    def entity(self) -> str:
        return "/".join(self.path[:2])


UpgradeKeys = tuple[UpgradeKey, ...]
