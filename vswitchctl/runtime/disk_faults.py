"""Find out why a disk takes no writes, and say what to do about it."""

import errno
import os
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from vswitchctl.errors import UserError
from vswitchctl.shell_words import shell_command

LITTLE_SPACE: Final = 2**20
"""With fewer free bytes than this, only a write can show whether a disk is full."""

_READ_KERNEL_LOG: Final = "To see the errors of the disk, run: journalctl -k"


class DiskFault(NamedTuple):
    """Why a disk takes no writes. `is_full` says that deleting files would help."""

    reason: str
    remedy: str
    is_full: bool = False


def name_fault(path: Path, number: int | None, *, is_local: bool = True) -> DiskFault | None:
    """Return the fault for which a write to `path` got this errno, or None if the disk is not to blame.

    `is_local` says that the path is on this host, so that its disk can be measured.
    """
    disk = f"the disk that holds {path}"
    if number == errno.ENOSPC and is_local and _lacks_inodes(path):
        return DiskFault(f"{disk} has no free inodes", "delete some files on that disk", is_full=True)
    if number == errno.ENOSPC:
        return DiskFault(f"{disk} is full", "free some space on that disk", is_full=True)
    if number == errno.EDQUOT:
        remedy = "free some space on that disk, or raise the quota"
        return DiskFault(f"the quota on {disk} is used up", remedy, is_full=True)
    if number == errno.EROFS:
        remedy = "mount it for writing, and repair it first if Linux has made it read-only after an error"
        return DiskFault(f"{disk} is read-only", f"{remedy}. {_READ_KERNEL_LOG}")
    # ext4 and XFS report damaged structures as EUCLEAN, and wrong checksums as EBADMSG (fs/ext4/ext4.h).
    if number in (errno.EIO, errno.EUCLEAN, errno.EBADMSG):
        return DiskFault(f"{disk} has I/O errors", f"repair or replace it. {_READ_KERNEL_LOG}")
    return None


def is_disk_fault(error: OSError) -> bool:
    return name_fault(Path(), error.errno, is_local=False) is not None


def blame_disk(error: BaseException) -> DiskFault | None:
    """Return the fault of the disk that has caused an unexpected error, if the error names a file."""
    if not isinstance(error, OSError):
        return None
    # The error of a copy or a rename names the source first, but only the target is written.
    file = error.filename2 or error.filename
    return name_fault(Path(file), error.errno) if isinstance(file, str | Path) else None


def write_error(failure: str, path: Path, error: OSError, other_remedy: str) -> UserError:
    """Return the error for a failed write to `path`. `other_remedy` applies if the disk is not to blame.

    The caller names the path, because `error.filename` can be missing, or be the source of a copy.
    """
    fault = name_fault(path, error.errno)
    if fault is None:
        return UserError(f"{failure}: {error.strerror or error}", other_remedy)
    return UserError(f"{failure}: {fault.reason}", fault.remedy)


def find_fault(directory: Path, file: Path | None = None) -> DiskFault | None:
    """Return why nothing can be stored in a directory, or None.

    If a `file` of the directory is given, a sound disk with room is not written to, so it may sleep. This
    process must hold no POSIX lock on that file, because closing a file ends those (fcntl(2)).
    """
    try:
        status = os.statvfs(directory)
        has_room = status.f_bavail * status.f_frsize >= LITTLE_SPACE and not _lacks_inodes(directory)
        if has_room and file is not None and os.access(directory, os.W_OK):
            # The mount flags do not show that ext4 or XFS has given up after an error, but opening a file
            # does (ext4_file_open in fs/ext4/file.c, xfs_file_open in fs/xfs/xfs_file.c).
            os.close(os.open(file, os.O_WRONLY | os.O_APPEND))
        else:
            _write_a_block(directory)
    except OSError as error:
        return name_fault(directory, error.errno) or _describe_refusal(directory, error)
    return None


def _describe_refusal(directory: Path, error: OSError) -> DiskFault | None:
    if error.errno not in (errno.EACCES, errno.EPERM) or os.geteuid() != 0:
        return None
    return DiskFault(
        f"not even root may write to {directory} ({error.strerror})",
        "check the policy of SELinux or AppArmor, and look for the attribute 'i': "
        + shell_command("lsattr -a", directory),
    )


def _write_a_block(directory: Path) -> None:
    with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
        file.write(b"x" * 4096)
        os.fsync(file.fileno())


def _lacks_inodes(path: Path) -> bool:
    for place in (path, *path.parents):  # The failed write may have left neither the file nor its directory.
        with suppress(OSError):
            status = os.statvfs(place)
            # A file system without a limit, such as Btrfs, reports a total of 0.
            return status.f_files > 0 and status.f_favail == 0
    return False
