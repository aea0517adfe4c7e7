"""Estimate how much memory the daemon's objects use, without the free memory between them."""

import ctypes
import sys
from typing import Final

BLOCK_BYTES: Final = 90
"""The average size of the small blocks that Python's own allocator hands out in the daemon."""


class _MallocInfo(ctypes.Structure):
    """See mallinfo2(3). `uordblks` and `hblkhd` are the bytes in use inside and outside the arenas."""

    _fields_ = tuple(
        (name, ctypes.c_size_t)
        for name in (
            *("arena", "ordblks", "smblks", "hblks", "hblkhd"),
            *("usmblks", "fsmblks", "uordblks", "fordblks", "keepcost"),
        )
    )


_MALLINFO: Final = getattr(ctypes.CDLL(None), "mallinfo2", None)
if _MALLINFO is not None:
    _MALLINFO.restype = _MallocInfo


def heap_bytes() -> int:
    """Return the size of the small blocks, and of large ones too if the C library is glibc 2.33 or later."""
    small = sys.getallocatedblocks() * BLOCK_BYTES
    if _MALLINFO is None:
        return small
    info = _MALLINFO()
    return small + int(info.uordblks) + int(info.hblkhd)
