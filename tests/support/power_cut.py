"""Cut the power of a disk by copying its image, which lacks whatever the kernel has not written yet."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.commands import run


def make_disk(image: Path) -> Path:
    run("truncate", "--size", "128M", str(image))
    run("mkfs.ext4", "-q", str(image))
    return image


@contextmanager
def mounted(image: Path, directory: Path) -> Iterator[None]:
    """Mount a disk on which the journal is committed only on request, and a rename implies no sync."""
    directory.mkdir(exist_ok=True)
    run("mount", "-o", "loop,commit=300,noauto_da_alloc", str(image), str(directory))
    try:
        yield
    finally:
        run("umount", "--lazy", str(directory))


def cut_power(image: Path, copy: Path) -> Path:
    run("cp", "--sparse=always", str(image), str(copy))
    return copy
