"""Create the API's Unix socket, and identify the user of each process that connects to it."""

import contextlib
import fcntl
import os
import socket
import stat
from collections.abc import Iterator
from pathlib import Path

from vswitchctl.errors import Conflict, UserError
from vswitchctl.http_server.peer import Peer
from vswitchctl.runtime.disk_faults import write_error
from vswitchctl.runtime.socket_peer import peer_uid
from vswitchctl.settings import SOCKET_PATH_MAX, answers

BACKLOG = 128


def bind_socket(path: Path) -> socket.socket:
    """Create a listening Unix socket with mode 0600.

    A stale socket file is replaced. Raise Conflict if a running daemon or another kind of file occupies the
    path.
    """
    if len(os.fsencode(path)) > SOCKET_PATH_MAX:
        raise UserError(
            f"the socket path {path} is longer than the limit of {SOCKET_PATH_MAX} bytes",
            "set run_dir to a shorter path",
        )
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with locked(path.parent):
            _remove_stale(path)
            return _listen(path)
    except OSError as error:
        raise write_error(
            f"cannot create the API socket {path}", path, error, "run the command as root"
        ) from error


@contextlib.contextmanager
def locked(directory: Path) -> Iterator[None]:
    """Lock the socket's directory, so that two daemons cannot create the API socket at once.

    Hold the lock from the check for an existing socket until listen() returns.
    """
    fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX)
        yield
    finally:
        os.close(fd)


def _remove_stale(path: Path) -> None:
    try:
        mode = path.lstat().st_mode
    except FileNotFoundError:
        return
    if not stat.S_ISSOCK(mode):
        raise Conflict(
            f"cannot create the API socket: the file {path} already exists and is not a socket",
            "move the file, or set api_socket to another path",
        )
    if answers(path):
        raise Conflict(
            f"another daemon is already listening on socket {path}",
            "stop the other daemon first: sudo vswitchctl down",
        )
    path.unlink(missing_ok=True)


def _listen(path: Path) -> socket.socket:
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        # Set the permissions first, so that bind() creates the socket file with mode 0600.
        # Use fchmod() instead of umask(2), because the umask affects all threads.
        os.fchmod(listener.fileno(), 0o600)
        listener.bind(str(path))
        listener.listen(BACKLOG)
        listener.setblocking(False)
    except OSError:
        listener.close()
        raise
    return listener


def unix_peer(connection: socket.socket) -> Peer:
    """Return a `Peer` with the user ID of the client of a Unix socket connection."""
    return Peer(uid=peer_uid(connection))


def identity(path: Path) -> tuple[int, int] | None:
    """Return the device and inode numbers of a file, or None if the file does not exist.

    The server uses the result to detect that its socket file has been replaced.
    """
    try:
        status = path.lstat()
    except FileNotFoundError:
        return None
    return status.st_dev, status.st_ino
