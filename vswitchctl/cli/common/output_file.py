"""Write the file of the option --output, so that a failure leaves the previous content."""

import errno
import io
import os
import secrets
import shutil
import stat
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from pathlib import Path

from vswitchctl import durable
from vswitchctl.runtime.disk_faults import write_error

CANNOT_REPLACE = frozenset({errno.EACCES, errno.EPERM, errno.EBUSY})
"""The errors after which a file is written in place instead of being replaced.

The directory is not writable, the owner cannot be kept, or the file is a mount point (see rename(2)).
"""


@contextmanager
def printed_to(output: Path | None) -> Iterator[None]:
    """Put what the block prints into a file, if one is given. After an error, the file stays as it was."""
    if output is None:
        yield
        return
    data = io.BytesIO()
    with io.TextIOWrapper(data, encoding="utf-8", write_through=True) as text:
        with redirect_stdout(text):
            yield
        if data.getvalue():
            replace_file(output, data.getvalue())


def replace_file(path: Path, data: bytes) -> None:
    """Create or replace a file atomically, and keep its mode, its owner and the symbolic links to it.

    A device, a pipe, and a file that the caller may write but not replace are written in place.
    """
    try:
        _write(path, data)
    except OSError as error:
        raise write_error(
            f"cannot write {path}", path, error, "check the path and its permissions"
        ) from error


def _write(path: Path, data: bytes) -> None:
    try:
        # Let the kernel follow the links first, because it enforces fs.protected_symlinks.
        old = path.stat()
    except FileNotFoundError:
        _replace_atomically(path.resolve(), data, None)
        return
    if stat.S_ISREG(old.st_mode) and os.access(path, os.W_OK) and not _is_standard_output(old):
        try:
            _replace_atomically(path.resolve(), data, old)
        except OSError as error:
            if error.errno not in CANNOT_REPLACE:
                raise
        else:
            return
    path.write_bytes(data)
    if stat.S_ISREG(old.st_mode):
        durable.sync(path)


def _is_standard_output(status: os.stat_result) -> bool:
    """Check for a path such as /dev/stdout, whose reader would not see a new file."""
    return os.path.samestat(status, os.fstat(1))


def _replace_atomically(target: Path, data: bytes, old: os.stat_result | None) -> None:
    draft = target.with_name(f".vswitchctl-{secrets.token_hex(8)}")
    descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o666 if old is None else 0o600)
    try:
        with os.fdopen(descriptor, "wb") as file:
            if old is not None:
                os.fchown(descriptor, old.st_uid, old.st_gid)
                # Use the descriptor, because the directory's owner could swap the name. This copies ACLs too.
                shutil.copystat(target, f"/proc/self/fd/{descriptor}")
            file.write(data)
        durable.rename(draft, target)
    finally:
        draft.unlink(missing_ok=True)
