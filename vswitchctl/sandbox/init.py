"""The init process of a sandbox, which creates its namespaces and exits when the last session has left.

The kernel then kills all other processes in them. Standard input is the socket on which sessions arrive.
This process must run no other program, because that would inherit its AppArmor profile.
"""

import fcntl
import os
import signal
import socket
import struct
import sys
from contextlib import AbstractContextManager, ExitStack, suppress
from pathlib import Path
from threading import Lock, Thread
from typing import Final, NoReturn

from vswitchctl.drivers import syscalls
from vswitchctl.runtime.file_limit import raise_file_limit
from vswitchctl.runtime.sandbox import DISPLAY_PREFIX, INNER_ADDRESS, MAX_MESSAGE_BYTES, OTHERS_REMAIN
from vswitchctl.runtime.socket_peer import peer_uid
from vswitchctl.sandbox.cgroups import mount_stand_ins
from vswitchctl.sandbox.displays import Displays
from vswitchctl.sandbox.files import mount_private_files
from vswitchctl.sandbox.frr import prepare_frr
from vswitchctl.sandbox.ports import HostPorts
from vswitchctl.sandbox.private_tmp import PrivateTmp
from vswitchctl.sandbox.programs import install_programs
from vswitchctl.sandbox.requirements import explain_refusal
from vswitchctl.sandbox.system_files import copy_system_files

# These numbers are from linux/sockios.h and linux/if.h.
_SIOCSIFFLAGS: Final = 0x8914
_IFF_UP: Final = 0x1


def main() -> None:
    listener = socket.socket(fileno=sys.stdin.fileno())
    try:
        server = _create_namespaces()
    except OSError as error:
        sys.exit(str(explain_refusal(error)))
    raise_file_limit()  # Each relayed connection takes two sockets.
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # The kernel then reaps the orphans: sigaction(2).
    os.dup2(sys.stdout.fileno(), sys.stderr.fileno())  # The first session waits for the end of that pipe.
    server.serve(listener)


def _create_namespaces() -> _Server:
    user = os.geteuid()
    group = os.getegid()
    os.unshare(os.CLONE_NEWUSER | (syscalls.HOST_NAMESPACES & ~os.CLONE_NEWNET))
    Path("/proc/self/setgroups").write_text("deny")
    Path("/proc/self/uid_map").write_text(f"0 {user} 1")
    Path("/proc/self/gid_map").write_text(f"0 {group} 1")
    reading_end, writing_end = os.pipe()
    if os.fork():  # Only a child enters the PID namespace. The parent's exit code says whether it succeeded.
        os.close(writing_end)
        os._exit(0 if os.read(reading_end, 1) else 1)
    ports = HostPorts()
    os.unshare(os.CLONE_NEWNET)
    with socket.socket() as control:
        fcntl.ioctl(control, _SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", _IFF_UP))
    mount_private_files()
    mount_stand_ins()
    copy_system_files()
    prepare_frr()
    install_programs()
    server = _Server(ports, PrivateTmp())
    os.write(writing_end, b"1")
    return server


class _Server:
    def __init__(self, ports: HostPorts, tmp: PrivateTmp) -> None:
        self._ports = ports
        self._displays = Displays(ports)
        self._tmp = tmp
        self._descriptors = [syscalls.pidfd_open(os.getpid()), os.open("/run", os.O_PATH)]
        self._sessions = 0
        self._lock = Lock()
        self._inner = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._inner.bind(INNER_ADDRESS)
        self._inner.listen()

    def serve(self, listener: socket.socket) -> None:
        Thread(target=self._accept_programs, daemon=True).start()
        while True:
            connection, _ = listener.accept()
            if peer_uid(connection) != os.geteuid():
                connection.close()
                continue
            with self._lock:
                self._sessions += 1
                self._tmp.show_host_files()
            Thread(target=self._serve_session, args=(connection,), daemon=True).start()

    def _serve_session(self, connection: socket.socket) -> None:
        with suppress(OSError):  # The session was killed.
            socket.send_fds(connection, [b"welcome"], self._descriptors)
            self._answer_requests(connection)
        with self._lock:
            self._sessions -= 1
            if not self._sessions:
                self._end(connection)
        with connection, suppress(OSError):
            connection.send(OTHERS_REMAIN)

    def _end(self, last_session: socket.socket) -> NoReturn:
        """Tell the last session where the files of /tmp remain, if there are any."""
        try:
            if kept := self._tmp.release():
                last_session.send(os.fsencode(kept))
        finally:
            os._exit(0)

    def _accept_programs(self) -> None:
        while True:
            connection, _ = self._inner.accept()
            Thread(target=self._serve_program, args=(connection,), daemon=True).start()

    def _serve_program(self, connection: socket.socket) -> None:
        with connection, suppress(OSError):
            self._answer_requests(connection)

    def _answer_requests(self, connection: socket.socket) -> None:
        """Answer `request_port` and `request_display`, and keep those relays until the other end leaves."""
        with ExitStack() as published:
            while request := connection.recv(MAX_MESSAGE_BYTES):
                try:
                    reply = str(published.enter_context(self._open_relay(request)))
                except (OSError, OverflowError, ValueError) as error:
                    reply = str(error)
                connection.send(reply.encode())

    def _open_relay(self, request: bytes) -> AbstractContextManager[int]:
        if request.startswith(DISPLAY_PREFIX):
            return self._displays.relaying(int(request.removeprefix(DISPLAY_PREFIX)))
        return self._ports.publishing(int(request))


if __name__ == "__main__":
    main()
