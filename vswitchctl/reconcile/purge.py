"""Define the hook with which a feature's `purge.py` deletes the files that the feature has stored.

This hook is separate from `RuntimeHooks`, because a purge must also work after libvirt has been uninstalled.
"""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

from vswitchctl.feature import Hooks, load_hooks


@dataclass(frozen=True, kw_only=True)
class PurgeHooks(Hooks):
    """The work that a feature does for `vswitchctl down --purge`."""

    module: ClassVar[str] = "purge"

    delete_files: Callable[[Path], None]
    """This hook deletes the feature's files from the state directory. The files may be absent."""


def delete_feature_files(state_dir: Path) -> None:
    """Delete the stored files of all features. Call this function only if the topologies are deleted too."""
    for hooks in load_hooks(PurgeHooks).values():
        hooks.delete_files(state_dir)
