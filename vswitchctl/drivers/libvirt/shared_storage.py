"""Detect whether a path is on shared storage (NFS, Ceph, ...)."""

import os
import re
from pathlib import Path
from typing import Final

SHARED_FILE_SYSTEMS: Final = frozenset(
    {
        *("nfs", "nfs4", "cifs", "smb3", "ceph", "gfs2", "ocfs2", "afs", "gpfs", "beegfs", "lustre"),
        *("fuse.glusterfs", "fuse.quobyte", "fuse.ceph", "fuse.ceph-fuse", "fuse.moosefs", "fuse.sshfs"),
    }
)
"""The types of shared file systems, as /proc/mounts names them.

The list begins with the types that libvirt accepts as shared for a live migration (virFileIsSharedFS in
src/util/virfile.c).
"""

MOUNTS: Final = Path("/proc/self/mounts")


def is_shared(path: str, mounts: Path = MOUNTS) -> bool:
    """Return whether the path, or its nearest existing parent, is on a shared file system."""
    real_path = os.path.realpath(path)
    kind = ""
    longest_match = -1
    for line in mounts.read_text(encoding="utf-8", errors="surrogateescape").splitlines():
        _, mount_point, mount_type, *_ = line.split(" ")
        # The kernel writes special characters as octal escapes, such as \040 for a space.
        mount_point = re.sub(r"\\([0-7]{3})", lambda escape: chr(int(escape[1], 8)), mount_point)
        inside = real_path == mount_point or real_path.startswith(mount_point.rstrip("/") + "/")
        # If several file systems have the same mount point, use the last, which hides the others.
        if inside and len(mount_point) >= longest_match:
            kind = mount_type
            longest_match = len(mount_point)
    return kind in SHARED_FILE_SYSTEMS
