"""Find or create a user's sandbox, and keep it alive with a connection to its init process."""

import errno
import os
import re
import select
import socket
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Final, Self

from vswitchctl.errors import Conflict, Unreachable, UserError
from vswitchctl.runtime.sandbox import (
    MAX_MESSAGE_BYTES,
    OTHERS_REMAIN,
    SESSION_PREFIX,
    request_display,
    request_port,
)
from vswitchctl.runtime.socket_peer import peer_uid
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.sandbox.requirements import PACKAGED_INIT, require_tun

TIMEOUT: Final = scaled(30.0)

_RETRY_INTERVAL: Final = 0.05
_OTHER_NAME: Final = "choose another name with --name"


def enter_command(name: str) -> list[str]:
    """Return the words that run a following command in a sandbox."""
    return [sys.executable, "-P", "-m", "vswitchctl.sandbox.enter", name]


class Session:
    """Holds the sandbox of a name for a `with` block. `init` is a pidfd of its init process."""

    def __init__(self, name: str) -> None:
        if not re.fullmatch(r"[\w.-]{1,64}", name, re.ASCII):
            raise UserError(
                f"{name!r} cannot be the name of a sandbox", "use 1 to 64 letters, digits, '.', '_' or '-'"
            )
        self.name = name
        self._ports: dict[int, int] = {}
        # An abstract socket leaves no file. It has no permissions, so both ends check the other's user.
        self._address = f"\0{SESSION_PREFIX}/{os.geteuid()}/{name}"
        deadline = time.monotonic() + TIMEOUT
        while not self._try_to_join():
            if time.monotonic() > deadline:
                raise Unreachable(f"the sandbox '{name}' does not reply", _OTHER_NAME)
            time.sleep(_RETRY_INTERVAL)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        """Leave the sandbox. If that ends it, wait until its processes are gone."""
        with self._connection, suppress(ConnectionError):
            self._connection.shutdown(socket.SHUT_WR)
            farewell = self._connection.recv(MAX_MESSAGE_BYTES)
            if farewell != OTHERS_REMAIN:
                if farewell:
                    sys.stderr.write(
                        f"note: the files from the sandbox's /tmp are now in {os.fsdecode(farewell)}\n"
                    )
                ending = select.poll()
                ending.register(self.init, select.POLLIN)
                ending.poll(TIMEOUT * 1000)
        os.close(self.init)
        os.close(self._run_directory)

    @property
    def api_socket(self) -> Path:
        """Return the path at which this process reaches the daemon without entering the sandbox."""
        return Path(f"/proc/self/fd/{self._run_directory}/vswitchctl/api.sock")

    def publish(self, port: int) -> int:
        if port not in self._ports:
            self._ports[port] = request_port(self._connection, port)
        return self._ports[port]

    def relay_display(self, display: int) -> None:
        request_display(self._connection, display)

    def _try_to_join(self) -> bool:
        """Return False if the sandbox is just being created or is ending."""
        self._connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._connection.settimeout(TIMEOUT)
        descriptors: list[int] = []
        try:
            with suppress(ConnectionError, BlockingIOError, TimeoutError):
                self._connect()
                _, descriptors, _, _ = socket.recv_fds(self._connection, MAX_MESSAGE_BYTES, 2)
        finally:
            if not descriptors:
                self._connection.close()
        if not descriptors:
            return False
        for descriptor in descriptors:
            os.set_inheritable(descriptor, False)
        self.init, self._run_directory = descriptors
        return True

    def _connect(self) -> None:
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
            is_new = _try_to_listen(listener, self._address)
            # The connection comes first, so that no init process ever exists without a session.
            self._connection.connect(self._address)
            if is_new:
                _start_init(listener)
        if peer_uid(self._connection) != os.geteuid():
            raise Conflict(f"another user has taken the socket of your sandbox '{self.name}'", _OTHER_NAME)


def _try_to_listen(listener: socket.socket, address: str) -> bool:
    try:
        listener.bind(address)
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        return False
    listener.setblocking(True)  # The caller may have set a default timeout.
    listener.listen()
    return True


def _start_init(listener: socket.socket) -> None:
    require_tun()
    command = [sys.executable, "-P", "-m", "vswitchctl.sandbox.init"]
    if PACKAGED_INIT.exists():
        command = [str(PACKAGED_INIT)]
    result = subprocess.run(
        command,
        stdin=listener.fileno(),
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
        check=False,
    )
    if result.returncode:
        raise UserError(result.stderr.strip() or "the sandbox's first process was killed")
