"""Mount a small disk in the private mount namespace of the tests, and fill it."""

import errno
import fcntl
import mmap
import os
import struct
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.commands import run


@contextmanager
def small_disk(directory: Path, size: str) -> Iterator[Path]:
    directory.mkdir(parents=True, exist_ok=True)
    run("mount", "-t", "tmpfs", "-o", f"size={size},mode=700", "none", str(directory))
    try:
        yield directory
    finally:
        run("umount", "--lazy", str(directory))


@contextmanager
def full(directory: Path) -> Iterator[None]:
    """Fill the disk. A file can still grow to the end of its last page."""
    filling = directory / "filling"
    with filling.open("wb", buffering=0) as file:
        try:
            while True:
                file.write(b"x" * 4096)
        except OSError as error:
            assert error.errno == errno.ENOSPC
    try:
        yield
    finally:
        filling.unlink()


def leave_room(file: Path, room: int, append: Callable[[str], object]) -> None:
    """Make `append` add records with a padding to a file, until its last page has about `room` free bytes."""
    overhead = 0
    for letter in "abcdefgh":
        before = file.stat().st_size
        if abs(-before % mmap.PAGESIZE - room) < 10:
            return
        padding = letter * ((-before - room - overhead) % mmap.PAGESIZE)
        append(padding)
        overhead = file.stat().st_size - before - len(padding)
    raise AssertionError(f"{file} never had the required size")


@contextmanager
def breakable_disk(directory: Path) -> Iterator[None]:
    """Mount an ext4 image for `make_read_only` and `make_failing`."""
    image = directory.with_name(f"{directory.name}.img")
    run("mkfs.ext4", "-q", str(image), "128M")
    directory.mkdir(parents=True, exist_ok=True)
    run("mount", "-o", "loop,errors=remount-ro", str(image), str(directory))
    directory.chmod(0o700)
    try:
        yield
    finally:
        run("umount", "--lazy", str(directory))


def make_read_only(directory: Path) -> None:
    """Make ext4 give up as it does after an error. A plain remount would refuse because of open files."""
    run("mount", "-o", "remount,abort", str(directory))


def make_failing(directory: Path) -> None:
    """Make ext4 answer with EIO (EXT4_IOC_SHUTDOWN in include/uapi/linux/ext4.h)."""
    assert directory.is_mount()
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        fcntl.ioctl(descriptor, 0x8004587D, struct.pack("I", 1))
    finally:
        os.close(descriptor)
