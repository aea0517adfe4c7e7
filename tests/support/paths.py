"""Paths in the checkout, and temporary directories."""

import contextlib
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[2]
TOPOLOGIES = ROOT / "topologies"


@contextlib.contextmanager
def short_directory() -> Iterator[Path]:
    """Create a private directory whose path is short enough for Unix sockets (108 bytes, unix(7))."""
    path = Path(tempfile.mkdtemp(prefix="vt", dir="/tmp"))
    try:
        yield path
    finally:
        shutil.rmtree(path, ignore_errors=True)
