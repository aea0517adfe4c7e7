"""Write secret files atomically with mode 0600, and check the permissions of secret files."""

from __future__ import annotations

import os
import stat
from pathlib import Path

from vswitchctl.errors import UserError
from vswitchctl.shell_words import shell_word


def write_private(path: Path, content: bytes) -> None:
    """Write or replace a file atomically. The new file is created with mode 0600. Raises OSError."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    draft = path.with_name(f".{path.name}.{os.getpid()}")
    draft.unlink(missing_ok=True)
    descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(content)
            file.flush()
            os.fsync(descriptor)  # Sync before the rename, or a crash could leave an empty file.
        draft.replace(path)
    except OSError:
        draft.unlink(missing_ok=True)
        raise


def check_private(path: Path, what: str, remedy: str = "") -> None:
    """Raise UserError if the file is missing or if other users can access it.

    `what` describes the file in error messages, for example 'the key'. `remedy` is the advice to show if the
    file is missing.
    """
    try:
        status = path.stat()
    except OSError as error:
        raise UserError(f"cannot read {what} at {path}: {error.strerror}", remedy) from error
    mode = stat.S_IMODE(status.st_mode)
    if not stat.S_ISREG(status.st_mode):
        raise UserError(f"{what} at {path} is not a regular file", remedy)
    if mode & 0o077:
        raise UserError(
            f"other users can access {what} at {path}, because the file has mode {mode:04o}",
            f"to restrict access, run: chmod 0600 {shell_word(path)}",
        )
    if status.st_uid != os.geteuid():
        raise UserError(
            (
                f"the file {path} ({what}) belongs to user ID {status.st_uid}, but this process runs as "
                f"user ID {os.geteuid()}"
            ),
            f"to change the owner, run: chown {os.geteuid()} {shell_word(path)}",
        )
