"""Remember whether this host had the FTP and TFTP helpers before the setting `ftp_helpers` existed."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Final, Literal

from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.model.helper_policy import HelperPolicy
from vswitchctl.settings import HOST_NAME_FILE, Settings

FILE_NAME: Final = "intent.db.helpers"
"""This name starts with the name of the database file, so that a purge deletes both files."""


def record_helper_default(state_dir: Path, has_topologies: Callable[[], bool]) -> None:
    """Save at the daemon's first start whether an earlier release has run here.

    Call this before the daemon saves the host's name, as every release since 0.9.0 has done. Older ones are
    recognised by the topologies in their database.
    """
    file = _file(state_dir)
    if file.read() is None:
        is_upgraded = (state_dir / HOST_NAME_FILE).exists() or has_topologies()
        file.save("kept" if is_upgraded else "auto")


def read_helper_policy(settings: Settings) -> HelperPolicy:
    if settings.ftp_helpers != "auto":
        return settings.ftp_helpers
    has_run = (settings.state_dir / HOST_NAME_FILE).exists()
    return _file(settings.state_dir).read() or ("kept" if has_run else "auto")


def _file(state_dir: Path) -> SavedModel[Literal["auto", "kept"]]:
    consequence = "this host counts as upgraded, and keeps the FTP and TFTP helpers"
    return SavedModel(state_dir / FILE_NAME, Literal["auto", "kept"], consequence)  # type: ignore[arg-type]
