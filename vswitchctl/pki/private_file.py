"""Write secret files atomically with mode 0600, and check the permissions of secret files."""

import os
import stat
from pathlib import Path

from vswitchctl import durable
from vswitchctl.errors import UserError
from vswitchctl.shell_words import shell_word


def write_private(path: Path, content: bytes) -> None:
    """Write or replace a file atomically and durably, with mode 0600. Raises OSError."""
    durable.make_directory(path.parent, 0o700)
    durable.write(path, content, 0o600)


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
