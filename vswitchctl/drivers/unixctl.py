"""Run ovs-appctl(8) commands on the control socket (unixctl) of ovs-vswitchd, using the library `ovs`."""

import json
import math
import re
import socket
from collections.abc import Callable, Sequence
from itertools import repeat
from operator import contains
from pathlib import Path

from vswitchctl.drivers.ovsidl.call import CallFailed, CallRefused, call_many
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.runtime.time_scale import scaled

REPLY_TIMEOUT = scaled(30.0)
"""The timeout for a reply from ovs-vswitchd, in seconds.

A reply can be slow if the main loop is busy or if many packets are traced at once.
"""

PER_TURN = 10
"""A turn of the switch's main loop accepts this many connections, and runs this many commands of each.

See unixctl_server_run and run_connection in lib/unixctl.c. With many ports, the turn itself costs most.
"""

MAX_READ_BYTES = 1 << 16
"""One read returns at most this many bytes.

Larger reads are slower, because Python then requests new memory from the kernel for each read.
"""

# The output of a successful command is between these two patterns (jsonrpc_msg_to_json in lib/jsonrpc.c). The
# order of the three keys follows their hash values, which depend on the CPU features of the build.
_REPLY_PREFIX = re.compile(rb'\{(?:"id":0,|"error":null,)*"result":"')
_REPLY_SUFFIX = re.compile(rb'"(?:,"id":0|,"error":null)*\}\Z')

_MAX_SUFFIX_BYTES = len(b'","id":0,"error":null}')


class Unixctl:
    """Sends commands to the control socket of ovs-vswitchd. The class is thread-safe.

    Each call opens a new connection, because ovs-vswitchd may have been restarted.
    """

    def __init__(self, rundir: Path | Callable[[], Path], timeout: float = REPLY_TIMEOUT) -> None:
        self._rundir_source = rundir
        self._timeout = timeout

    @property
    def rundir(self) -> Path:
        source = self._rundir_source
        return source if isinstance(source, Path) else source()

    def __call__(self, command: str, *arguments: str) -> str:
        """Run a command and return its output.

        Raises UserError if ovs-vswitchd refuses the command, and Unreachable if it does not reply.
        """
        (reply,) = self.many([(command, *arguments)])
        if isinstance(reply, UserError):
            raise reply
        return reply

    def lines(self, command: str, *arguments: str) -> list[str]:
        """Run a command with a long output, and return the lines. Raise UserError or Unreachable.

        This method skips JSON decoding if possible, which halves its run time.
        """
        request = json.dumps({"id": 0, "method": command, "params": arguments}).encode()
        reply = bytearray()
        try:
            with socket.socket(socket.AF_UNIX) as stream:
                stream.settimeout(self._timeout)
                stream.connect(str(self._socket()))
                stream.sendall(request)
                while chunk := stream.recv(MAX_READ_BYTES):
                    reply += chunk
                    lines = _parse_lines(command, reply) if reply.endswith(b"}") else None
                    if lines is not None:
                        return lines
                raise ConnectionError("the connection was closed before the end of the reply")
        except OSError as error:
            raise self._unreachable(
                f"ovs-vswitchd (run directory {self.rundir}) does not answer: {error}"
            ) from error

    def many(self, commands: Sequence[Sequence[str]]) -> list[str | UserError]:
        """Run several commands, and return the output or the error of each command.

        More than `PER_TURN` commands run in any order. Raises Unreachable if ovs-vswitchd does not reply.
        """
        connections = min(math.ceil(len(commands) / PER_TURN), PER_TURN)
        remote = f"unix:{self._socket()}"
        requests = [(command, list(arguments)) for command, *arguments in commands]
        try:
            replies = call_many(remote, requests, self._timeout, connections)
        except CallFailed as error:
            raise self._unreachable(
                f"cannot reach ovs-vswitchd (run directory {self.rundir}): {error}"
            ) from error
        return [
            _refusal(command, reply) if isinstance(reply, CallRefused) else str(reply)
            for (command, _), reply in zip(requests, replies, strict=True)
        ]

    def process_id(self) -> int | None:
        """Return the process ID of ovs-vswitchd, or None if it has no valid pidfile."""
        try:
            return int((self.rundir / "ovs-vswitchd.pid").read_text())
        except OSError, ValueError:
            return None

    def instance(self) -> str:
        """Return a text that changes whenever ovs-vswitchd starts. Raises Unreachable."""
        try:
            return str((self.rundir / "ovs-vswitchd.pid").stat().st_mtime_ns)
        except OSError as error:
            raise self._unreachable(f"ovs-vswitchd (run directory {self.rundir}) is not running") from error

    def _socket(self) -> Path:
        """Return the path of ovs-vswitchd's control socket. Raises Unreachable without a valid pidfile."""
        pid = self.process_id()
        if pid is None:
            raise self._unreachable(f"ovs-vswitchd (run directory {self.rundir}) is not running")
        return self.rundir / f"ovs-vswitchd.{pid}.ctl"

    def _unreachable(self, message: str) -> Unreachable:
        return Unreachable(
            message,
            "check that ovs-vswitchd is running, and read its log",
        )


def _split_without_decoding(reply: bytearray) -> list[str] | None:
    """Return the lines of a complete, successful reply, or None if the reply needs a JSON decoder."""
    prefix = _REPLY_PREFIX.match(reply)
    if not prefix:
        return None
    suffix = _REPLY_SUFFIX.search(reply, max(prefix.end(), len(reply) - _MAX_SUFFIX_BYTES))
    if not suffix:
        return None
    # In a JSON string, a line break is a backslash followed by the letter n.
    lines = str(memoryview(reply)[prefix.end() : suffix.start()], "utf-8").split(r"\n")
    has_other_escapes = any(map(contains, lines, repeat("\\")))  # This is faster than a generator.
    if has_other_escapes:
        return None
    return lines[:-1] if lines[-1] == "" else lines


def _parse_lines(command: str, reply: bytearray) -> list[str] | None:
    """Return the lines of a command's output, or None if the reply is incomplete. Raise UserError."""
    lines = _split_without_decoding(reply)
    if lines is not None:
        return lines
    try:
        message = json.loads(reply)
    except ValueError:
        return None
    if message.get("error") is not None:
        raise _refusal(command, str(message["error"]).strip())
    return str(message["result"]).splitlines()


def _refusal(command: str, reason: object) -> UserError:
    return UserError(f"ovs-vswitchd refused the command {command}: {reason}")
