"""System call wrappers for network namespaces and TUN devices.

The functions raise OSError on failure.
"""

import contextlib
import ctypes
import errno
import fcntl
import os
import stat
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple, TextIO, cast

from vswitchctl.drivers.netns import NETNS_DIR
from vswitchctl.drivers.syscalls import (
    LIBC,
    MNT_DETACH,
    MS_BIND,
    MS_REC,
    MS_SHARED,
    check_result,
    mount,
    open_without_mounts,
)

MAX_MARK_LENGTH = 512
"""The maximum number of characters to read from a file in /run/netns.

The limit leaves enough room for vswitchctl's ownership tag. That tag consists of an interface alias of up to
255 characters (IFALIASZ) and three numbers.
"""

# This ioctl number is defined in linux/sockios.h.
SIOCGIFINDEX = 0x8933

# These ioctl numbers and flags are defined in linux/if_tun.h.
TUNSETIFF = 0x400454CA
TUNSETPERSIST = 0x400454CB
TUNSETOWNER = 0x400454CC
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000

FORWARDING = (
    Path("/proc/sys/net/ipv4/conf/all/forwarding"),
    Path("/proc/sys/net/ipv6/conf/all/forwarding"),
)
"""These sysctl files refer to the network namespace of the thread that opens them."""


def prepare_netns_dir() -> None:
    """Turn NETNS_DIR into a shared mount, so that an unmount reaches every mount namespace.

    ip-netns(8) prepares the directory in the same way.
    """
    with contextlib.suppress(FileExistsError):
        NETNS_DIR.mkdir(parents=True)
        NETNS_DIR.chmod(0o755)  # Make /run/netns readable for all users, regardless of the umask.
    lock = os.open(NETNS_DIR, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        # Take the same lock as `ip netns`, so that only one program mounts /run/netns.
        # Mounting /run/netns twice would hide the existing namespace mounts and prevent their deletion.
        fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            mount("", str(NETNS_DIR), flags=MS_SHARED | MS_REC)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            # EINVAL means that the directory is not a mount point yet, so bind it to itself first.
            mount(str(NETNS_DIR), str(NETNS_DIR), flags=MS_BIND | MS_REC)
            mount("", str(NETNS_DIR), flags=MS_SHARED | MS_REC)
    finally:
        os.close(lock)


def current_namespace_inode() -> int:
    """Return the inode number of the calling thread's network namespace."""
    return Path("/proc/thread-self/ns/net").stat().st_ino


def named_namespaces() -> dict[str, tuple[int, int] | None]:
    """Return the inode number and ctime of each namespace in NETNS_DIR, by name.

    The value is None for a file on which no namespace is mounted.
    """
    nsfs_device = Path("/proc/thread-self/ns/net").stat().st_dev
    namespaces: dict[str, tuple[int, int] | None] = {}
    for entry in os.scandir(NETNS_DIR):
        try:
            status = entry.stat(follow_symlinks=False)
        except FileNotFoundError:
            continue
        if stat.S_ISREG(status.st_mode):
            # Identify a namespace by inode number and creation time, because inode numbers are reused.
            mounted_identity = (status.st_ino, status.st_ctime_ns) if status.st_dev == nsfs_device else None
            namespaces[entry.name] = mounted_identity
    return namespaces


def linked_namespaces() -> list[str]:
    """Return the names of the symbolic links in NETNS_DIR."""
    return [entry.name for entry in os.scandir(NETNS_DIR) if entry.is_symlink()]


def identity(descriptor: int) -> tuple[int, int]:
    """Return the inode number and ctime that identify an open namespace."""
    status = os.fstat(descriptor)
    return status.st_ino, status.st_ctime_ns


class Mark(NamedTuple):
    """The ownership tag in a file of /run/netns, which ip-netns(8) would leave empty.

    - `alias` names the owner, such as a topology node.
    - `namespace` identifies the namespace that was mounted on the file. Releases up to 0.10.0 omitted it.
    - `daemon` is the inode number of the daemon's own network namespace.
    """

    alias: str
    namespace: str
    daemon: str

    @classmethod
    def of(cls, alias: str, identity: tuple[int, int], daemon: int) -> Mark:
        return cls(alias, _format_identity(identity), str(daemon))

    @property
    def text(self) -> str:
        return f"{self.alias}\n{self.namespace} {self.daemon}"

    def is_about(self, identity: tuple[int, int]) -> bool:
        """Check that no other namespace has been mounted on the file since the tag was written."""
        return self.namespace in ("", _format_identity(identity))


def _format_identity(identity: tuple[int, int]) -> str:
    inode, ctime = identity
    return f"{inode}-{ctime}"


@contextlib.contextmanager
def _open_under_mount(name: str, mode: str) -> Iterator[TextIO]:
    """Open the file in /run/netns itself, instead of the namespace that is mounted on it."""
    directory = open_without_mounts(str(NETNS_DIR))
    try:
        path = Path(f"/proc/self/fd/{directory}", name)
        with cast(TextIO, path.open(mode, errors="replace")) as file:
            yield file
    finally:
        os.close(directory)


def read_mark(name: str) -> Mark | None:
    """Read the ownership tag of a file in /run/netns. Return None if the file is empty or missing."""
    try:
        with _open_under_mount(name, "r") as file:
            text = file.read(MAX_MARK_LENGTH).rstrip()
    except FileNotFoundError:
        return None
    if not text:
        return None
    subject, _, daemon = text.rpartition(" ")
    alias, _, namespace = subject.partition("\n")
    return Mark(alias, namespace, daemon)


def replace_mark(name: str, mark: Mark) -> None:
    """Change the ownership tag of a file in /run/netns."""
    with _open_under_mount(name, "r+") as file:
        # One write covers the former tag, because a crash after a truncation would leave no tag at all.
        file.write(mark.text.ljust(MAX_MARK_LENGTH))


def name_namespace(name: str, mark: Mark) -> None:
    """Name the calling thread's network namespace by mounting it on a file in /run/netns that holds `mark`.

    Raises FileExistsError if the name is in use.
    """
    path = NETNS_DIR / name
    try:
        _create_marked_file(path, mark.text)
    except FileExistsError:
        old_mark = read_mark(name)
        is_mounted = named_namespaces().get(name) is not None
        is_from_other_daemon = old_mark is not None and old_mark.daemon != mark.daemon
        if is_mounted or is_from_other_daemon:
            raise
        # Reuse the existing file. It is left over from a crash, and no namespace is mounted on it.
        path.write_text(mark.text)
    try:
        mount("/proc/thread-self/ns/net", str(path), flags=MS_BIND)
    except OSError:
        path.unlink(missing_ok=True)
        raise


def _create_marked_file(path: Path, mark: str) -> None:
    """Create a file with the given text, atomically if the file system supports O_TMPFILE."""
    directory = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        file, has_name = _open_new_file(path)
        try:
            os.write(file, mark.encode())
            if not has_name:
                # Give the O_TMPFILE file a name by linking it through /proc, as open(2) describes.
                # Passing `dst_dir_fd` makes Python call linkat(2), which can follow symlinks.
                os.link(f"/proc/self/fd/{file}", path.name, dst_dir_fd=directory, follow_symlinks=True)
        finally:
            os.close(file)
    finally:
        os.close(directory)


def _open_new_file(path: Path) -> tuple[int, bool]:
    """Create an anonymous file with O_TMPFILE, or a regular file if O_TMPFILE is not supported.

    Return the file descriptor, and whether the file already has its name.
    """
    try:
        return os.open(path.parent, os.O_TMPFILE | os.O_WRONLY | os.O_CLOEXEC, 0o600), False
    except OSError as error:
        if error.errno not in (errno.EOPNOTSUPP, errno.EISDIR):
            raise
    return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600), True


def delete_namespace(name: str) -> None:
    """Unmount a namespace and delete its file. The kernel destroys the namespace once it is unused."""
    path = NETNS_DIR / name
    try:
        check_result(LIBC.umount2(str(path).encode(), MNT_DETACH), f"umount {path}")
    except OSError as error:
        # EINVAL means that the file is not a mount point, which can happen after a crash.
        if error.errno != errno.EINVAL:
            raise
    path.unlink()


def create_tun(device: str, user: int | None) -> None:
    """Create or open a TUN device in the calling thread's namespace, and make the device persistent."""
    descriptor = os.open("/dev/net/tun", os.O_RDWR | os.O_CLOEXEC)
    try:
        fcntl.ioctl(descriptor, TUNSETIFF, struct.pack("16sH22x", device.encode(), IFF_TUN | IFF_NO_PI))
        if user is not None:
            # Convert the unsigned user ID, because `fcntl.ioctl` expects a signed integer.
            fcntl.ioctl(descriptor, TUNSETOWNER, ctypes.c_int32(user).value)
        fcntl.ioctl(descriptor, TUNSETPERSIST, 1)
    finally:
        os.close(descriptor)


def forwards() -> bool:
    """Return whether the calling thread's namespace forwards IPv4 and, if available, IPv6."""
    return all(path.read_text().strip() == "1" for path in FORWARDING if path.exists())


def enable_forwarding() -> None:
    """Turn on IP forwarding in the calling thread's namespace (see ip-sysctl in the Linux docs)."""
    for path in FORWARDING:
        if path.exists():
            path.write_text("1")


def interface_index(descriptor: int, device: str) -> int:
    """Return the ifindex of a device (see netdevice(7)).

    `descriptor` must be a socket in the device's network namespace.
    """
    reply = fcntl.ioctl(descriptor, SIOCGIFINDEX, struct.pack("16si20x", device.encode(), 0))
    _, index = struct.unpack_from("16si", reply)  # struct ifreq begins with the name and the ifindex.
    return int(index)
