"""Change files so that the change survives a power cut.

Everything in the state directory and in /etc must survive, and so must a file that a command writes for the
user. The exceptions are logs, drafts, and what the daemon writes again at each start. The run directory does
not outlive a boot. `tests/unit/test_durable.py` lists the code that may change a file without this module.

Syncing a file does not sync its name, which is a part of its directory (fsync(2)). All functions raise
OSError.
"""

import errno
import os
import shutil
from contextlib import suppress
from pathlib import Path


def write(path: Path, content: bytes, mode: int) -> None:
    """Create or replace a file atomically. Its directory must exist."""
    draft = path.with_name(f".{path.name}.{os.getpid()}")
    draft.unlink(missing_ok=True)
    descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(content)
            os.fchmod(descriptor, mode)
        rename(draft, path)
    except OSError:
        draft.unlink(missing_ok=True)
        raise


def rename(source: Path, target: Path) -> None:
    """Give a file or a directory another name, and replace what had that name."""
    _sync_inode(source)  # Otherwise a power cut could leave an empty file under the new name.
    source.replace(target)
    _sync_directory(target.parent)


def sync(path: Path) -> None:
    """Put a file on the disk, with its name, after other code or another program has written it."""
    _sync_inode(path)
    _sync_directory(path.parent)


def delete(path: Path) -> None:
    """Delete a file, or a directory with its contents, if it exists."""
    with suppress(FileNotFoundError):
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()
        _sync_directory(path.parent)


def make_directory(path: Path, mode: int) -> None:
    """Create a directory unless it exists. Missing parents get the default mode."""
    missing = [directory for directory in (path, *path.parents) if not directory.is_dir()]
    path.mkdir(mode=mode, parents=True, exist_ok=True)
    for directory in missing:
        _sync_directory(directory.parent)


def _sync_directory(directory: Path) -> None:
    try:
        _sync_inode(directory)
    except OSError as error:
        # A user may write to a directory that it cannot read, and some file systems sync no directories.
        if error.errno not in (errno.EACCES, errno.EINVAL):
            raise


def _sync_inode(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
