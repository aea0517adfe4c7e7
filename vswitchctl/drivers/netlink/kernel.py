"""Manages named namespaces, inotify watches, ethtool settings and TUN devices. Functions raise OSError."""

from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import os
import resource
import stat
import struct
from collections.abc import Iterator
from pathlib import Path

from vswitchctl.drivers.netns import NETNS_DIR
from vswitchctl.drivers.syscalls import (
    LIBC,
    MS_BIND,
    MS_REC,
    MS_SHARED,
    check_result,
    mount,
)

MARK_SIZE = 512
"""Characters read of a file that may hold a mark: an ifalias has at most 255 (IFALIASZ)."""

MNT_DETACH = 2
"""umount2(2)."""

IN_MOVED_FROM, IN_MOVED_TO, IN_CREATE, IN_DELETE = 0x40, 0x80, 0x100, 0x200
IN_NONBLOCK, IN_CLOEXEC = os.O_NONBLOCK, os.O_CLOEXEC
"""inotify(7)."""

SIOCGIFINDEX, SIOCETHTOOL = 0x8933, 0x8946
ETHTOOL_GTXCSUM, ETHTOOL_STXCSUM = 0x16, 0x17
"""linux/sockios.h, linux/ethtool.h."""

TUNSETIFF, TUNSETPERSIST, TUNSETOWNER = 0x400454CA, 0x400454CB, 0x400454CC
IFF_TUN, IFF_NO_PI = 0x0001, 0x1000
"""linux/if_tun.h."""

FORWARDING = (
    Path("/proc/sys/net/ipv4/conf/all/forwarding"),
    Path("/proc/sys/net/ipv6/conf/all/forwarding"),
)
"""They show the network namespace of the thread that opens them."""


def prepare_netns_dir() -> None:
    """Make NETNS_DIR a shared mount, as ip-netns(8) does: an unmount must reach every mount namespace."""
    with contextlib.suppress(FileExistsError):
        NETNS_DIR.mkdir(parents=True)
        NETNS_DIR.chmod(0o755)  # Other users need this directory, so the umask must not apply.
    lock = os.open(NETNS_DIR, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        # ip-netns takes the same lock: in a directory mounted twice, a lower mount would outlive its name.
        fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            mount("", str(NETNS_DIR), flags=MS_SHARED | MS_REC)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            mount(str(NETNS_DIR), str(NETNS_DIR), flags=MS_BIND | MS_REC)
            mount("", str(NETNS_DIR), flags=MS_SHARED | MS_REC)
    finally:
        os.close(lock)


def raise_file_limit() -> None:
    """Raise the limit of open files to its maximum: each namespace takes two, and the usual limit is 1024."""
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))


def own_namespace() -> int:
    """The inode number of the calling thread's network namespace."""
    return Path("/proc/thread-self/ns/net").stat().st_ino


def named_namespaces() -> dict[str, tuple[int, int] | None]:
    """Name under NETNS_DIR -> identity of its namespace (inode, ctime), None where nothing is mounted."""
    mounted = Path("/proc/thread-self/ns/net").stat().st_dev
    namespaces: dict[str, tuple[int, int] | None] = {}
    for entry in os.scandir(NETNS_DIR):
        try:
            status = entry.stat(follow_symlinks=False)
        except FileNotFoundError:
            continue
        if stat.S_ISREG(status.st_mode):
            # Inode numbers are reused; nsfs sets the time when it creates the inode.
            identity_there = (status.st_ino, status.st_ctime_ns) if status.st_dev == mounted else None
            namespaces[entry.name] = identity_there
    return namespaces


def identity(name: str) -> tuple[int, int]:
    """The identity of a named namespace, as in `named_namespaces`. Raises OSError."""
    status = (NETNS_DIR / name).stat()
    return status.st_ino, status.st_ctime_ns


def read_mark(name: str) -> str:
    """The ownership mark in a name's file, while nothing is mounted on it; empty in those of ip-netns(8)."""
    try:
        with (NETNS_DIR / name).open(errors="replace") as file:
            return file.read(MARK_SIZE)
    except OSError:
        return ""


def name_namespace(name: str, mark: str) -> None:
    """Give the calling thread's network namespace a name. Raises FileExistsError where it is taken.

    The file beneath the mount holds the ownership mark, which identifies it after a crash.
    """
    path = NETNS_DIR / name
    try:
        _place(path, mark)
    except FileExistsError:
        old_mark = read_mark(name)
        if named_namespaces().get(name) is not None or (old_mark and _host_of(old_mark) != _host_of(mark)):
            raise
        # A file without a namespace is left over from a crash, and is reused.
        path.write_text(mark)
    try:
        mount("/proc/thread-self/ns/net", str(path), flags=MS_BIND)
    except OSError:
        path.unlink(missing_ok=True)
        raise


def _host_of(mark: str) -> str:
    """The host that a mark names, by its last word."""
    return mark.rpartition(" ")[2]


def _place(path: Path, mark: str) -> None:
    """Create a file atomically with its mark, where the file system has O_TMPFILE."""
    directory = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        file, name_file = _file(path)
        try:
            os.write(file, mark.encode())
            if not name_file:
                # As open(2) says to link an O_TMPFILE; dst_dir_fd makes it linkat(2), which follows symlinks.
                os.link(f"/proc/self/fd/{file}", path.name, dst_dir_fd=directory, follow_symlinks=True)
        finally:
            os.close(file)
    finally:
        os.close(directory)


def _file(path: Path) -> tuple[int, bool]:
    """A new file, and whether it has its name already."""
    try:
        return os.open(path.parent, os.O_TMPFILE | os.O_WRONLY | os.O_CLOEXEC, 0o600), False
    except OSError as error:
        if error.errno not in (errno.EOPNOTSUPP, errno.EISDIR):
            raise
    return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600), True


def drop_namespace(name: str) -> None:
    """Unmount and unlink a namespace's name; the kernel destroys the namespace once it is unused."""
    path = NETNS_DIR / name
    try:
        check_result(LIBC.umount2(str(path).encode(), MNT_DETACH), f"umount {path}")
    except OSError as error:
        if error.errno != errno.EINVAL:  # not a mount point: a file left over from a crash
            raise
    path.unlink()


class Inotify:
    """Events of files that are created or deleted in a directory: inotify(7)."""

    def __init__(self, directory: Path) -> None:
        self._descriptor = check_result(LIBC.inotify_init1(IN_NONBLOCK | IN_CLOEXEC), "inotify_init1")
        mask = IN_CREATE | IN_DELETE | IN_MOVED_FROM | IN_MOVED_TO
        watch = os.fsencode(directory)
        check_result(LIBC.inotify_add_watch(self._descriptor, watch, mask), f"inotify_add_watch {directory}")

    def fileno(self) -> int:
        return self._descriptor

    def names(self) -> Iterator[tuple[str, bool]]:
        """(name, whether it was deleted), for each waiting event."""
        try:
            data = os.read(self._descriptor, 65536)
        except BlockingIOError:
            return
        offset = 0
        while offset < len(data):
            _, mask, _, length = struct.unpack_from("iIII", data, offset)
            name = data[offset + 16 : offset + 16 + length].rstrip(b"\0")
            offset += 16 + length
            yield os.fsdecode(name), bool(mask & (IN_DELETE | IN_MOVED_FROM))

    def close(self) -> None:
        os.close(self._descriptor)


def _ethtool(descriptor: int, device: str, command: int, data: int) -> int:
    value = (ctypes.c_uint32 * 2)(command, data)
    fcntl.ioctl(descriptor, SIOCETHTOOL, struct.pack("16sP", device.encode(), ctypes.addressof(value)))
    return int(value[1])


def tx_checksum(descriptor: int, device: str) -> bool:
    """Whether transmit checksum offload of a device is on, in the namespace of the socket `descriptor`."""
    return bool(_ethtool(descriptor, device, ETHTOOL_GTXCSUM, 0))


def set_tx_checksum(descriptor: int, device: str, on: bool) -> None:
    """Turn transmit checksum offload on or off."""
    _ethtool(descriptor, device, ETHTOOL_STXCSUM, int(on))


def make_tun(device: str, user: int | None) -> None:
    """Create a TUN device in the calling thread's namespace, or open it, and make it persistent."""
    descriptor = os.open("/dev/net/tun", os.O_RDWR | os.O_CLOEXEC)
    try:
        fcntl.ioctl(descriptor, TUNSETIFF, struct.pack("16sH22x", device.encode(), IFF_TUN | IFF_NO_PI))
        if user is not None:
            # An ioctl's argument is signed here, a user id is not.
            fcntl.ioctl(descriptor, TUNSETOWNER, ctypes.c_int32(user).value)
        fcntl.ioctl(descriptor, TUNSETPERSIST, 1)
    finally:
        os.close(descriptor)


def forwards() -> bool:
    """Whether the calling thread's namespace forwards IPv4, and IPv6 where there is any."""
    return all(path.read_text().strip() == "1" for path in FORWARDING if path.exists())


def forward() -> None:
    """Turn on IP forwarding in the calling thread's namespace: ip-sysctl."""
    for path in FORWARDING:
        if path.exists():
            path.write_text("1")


def interface_index(descriptor: int, device: str) -> int:
    """The ifindex of a device in the socket's namespace: netdevice(7)."""
    answer = fcntl.ioctl(descriptor, SIOCGIFINDEX, struct.pack("16si20x", device.encode(), 0))
    return int(struct.unpack_from("16si", answer)[1])
