"""Connect bridges to a controller that Open vSwitch cannot reach, or must offer only some versions.

The column `protocols` of a bridge also applies to the daemon's own connections (bridge_configure_remotes in
vswitchd/bridge.c), which need OpenFlow 1.4. The relay therefore negotiates the version with both sides. It
then passes the two sockets to `copier.py`, so that a connection survives a restart of the daemon.
"""

import logging
import os
import socket
import subprocess
import sys
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from threading import Event, Lock, Thread
from typing import Final, NamedTuple

from vswitchctl.features.controllers import copier
from vswitchctl.features.controllers.hello import VERSION_NAMES, encode_hello, read_hello
from vswitchctl.model.document.controllers import UNIX
from vswitchctl.model.document.ovsdb_addresses import parse_server_address
from vswitchctl.pki.private_file import write_private
from vswitchctl.runtime.time_scale import scaled

LOG = logging.getLogger(__name__)

TIMEOUT: Final = scaled(5.0)


class Destination(NamedTuple):
    """The address of a controller, and the versions that it is offered. Without versions, it gets all."""

    address: str
    protocols: frozenset[str] = frozenset()


def error_file(run_dir: Path, socket_name: str) -> Path:
    """Return the file that says why a relay's last connection has failed, which Open vSwitch cannot know."""
    return run_dir / f"{socket_name}.error"


class Copier:
    """Starts the process of `copier.py` when it is needed. The class is thread-safe."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._channel: socket.socket | None = None

    def join(self, first: socket.socket, second: socket.socket) -> None:
        """Let the process copy between two sockets, which the caller may then close."""
        first.setblocking(True)
        second.setblocking(True)
        descriptors = first.fileno(), second.fileno()
        with self._lock:
            if self._channel is not None:
                try:
                    socket.send_fds(self._channel, [b"\0"], descriptors)
                except ConnectionError:
                    LOG.warning("the process that relays the connections to controllers has died")
                    self._channel.close()
                    self._channel = None
            if self._channel is None:
                self._channel = _start_copier()
                socket.send_fds(self._channel, [b"\0"], descriptors)

    def release(self) -> None:
        """Let the process end with its last connection."""
        with self._lock:
            if self._channel is not None:
                self._channel.close()
                self._channel = None


def _start_copier() -> socket.socket:
    ours, theirs = socket.socketpair()
    with theirs:
        subprocess.run(
            [sys.executable, "-IS", copier.__file__],  # These options leave only the standard library.
            stdin=theirs.fileno(),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            cwd="/",
            start_new_session=True,
            timeout=TIMEOUT,
            check=True,
        )
    return ours


class Relay:
    """Accepts the connections of bridges at `path`, which only the owner of its directory can open."""

    def __init__(self, path: Path, destination: Destination, copier: Copier, errors: Path) -> None:
        self.destination = destination
        self._copier = copier
        self._errors = errors
        self._error = ""
        self._closed = Event()
        self._lock = Lock()
        errors.unlink(missing_ok=True)
        self._listener = _listen(path)
        Thread(target=self._accept, name="controller relay", daemon=True).start()

    def close(self) -> None:
        with self._lock:
            self._closed.set()
            self._errors.unlink(missing_ok=True)
        with suppress(OSError):  # The thread may have closed the socket already.
            self._listener.shutdown(socket.SHUT_RDWR)

    def _accept(self) -> None:
        with self._listener:
            while not self._closed.is_set():
                try:
                    bridge, _ = self._listener.accept()
                except OSError as error:
                    self._record(f"the relay cannot accept connections: {error.strerror}")
                    self._closed.wait(TIMEOUT)
                    continue
                Thread(target=self._serve, args=(bridge,), name="controller hello", daemon=True).start()

    def _serve(self, bridge: socket.socket) -> None:
        try:
            with bridge, _connect(self.destination.address) as controller:
                bridge.settimeout(TIMEOUT)
                negotiate(bridge, controller, self.destination.protocols)
                self._copier.join(bridge, controller)
        except OSError as error:
            self._record(error.strerror or str(error))
        except subprocess.SubprocessError as error:
            self._record(f"the relay cannot start its process: {error}")
        else:
            self._record("")

    def _record(self, error: str) -> None:
        with self._lock:
            if error != self._error and not self._closed.is_set():
                write_private(self._errors, error.encode())
                self._error = error


def _listen(path: Path) -> socket.socket:
    directory = os.open(path.parent, os.O_PATH | os.O_DIRECTORY)
    listener = socket.socket(socket.AF_UNIX)
    try:
        os.fchmod(listener.fileno(), 0o600)  # Linux gives the file the mode of the socket.
        listener.bind(f"/proc/self/fd/{directory}/{path.name}")  # The whole path may exceed 107 bytes.
        os.lchown(path, os.fstat(directory).st_uid, -1)
        listener.listen(socket.SOMAXCONN)
    except OSError:
        listener.close()
        raise
    finally:
        os.close(directory)
    return listener


def _connect(address: str) -> socket.socket:
    if not address.startswith(UNIX):
        server = parse_server_address(address)
        controller = socket.create_connection((str(server.address), server.port), TIMEOUT)
        controller.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return controller
    controller = socket.socket(socket.AF_UNIX)
    try:
        controller.settimeout(TIMEOUT)
        controller.connect(address.removeprefix(UNIX))
    except OSError:
        controller.close()
        raise
    return controller


def negotiate(bridge: socket.socket, controller: socket.socket, protocols: Collection[str]) -> None:
    """Exchange hellos with both sides, so that both choose the same version. Raises OSError."""
    offered = read_hello(bridge)
    if protocols:
        offered = {version for version in offered if VERSION_NAMES[version] in protocols}
    if not offered:
        raise ConnectionError("the bridge's column 'protocols' in Open vSwitch excludes the chosen versions")
    controller.sendall(encode_hello(offered))
    accepted = read_hello(controller)
    common = offered & accepted
    if not common:
        raise ConnectionError(
            f"the bridge offers {_list_versions(offered)}, but the controller offers "
            f"{_list_versions(accepted)}"
        )
    bridge.sendall(encode_hello(common))


def _list_versions(versions: Collection[int]) -> str:
    return ", ".join(VERSION_NAMES[version] for version in sorted(versions)) or "no known version"
