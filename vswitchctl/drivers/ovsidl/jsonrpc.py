"""Mends three defects in the JSON-RPC connection of the library `ovs`.

- The library loses a multi-byte character if two reads split it.
- The library encodes all unsent text again whenever the socket accepts a part of it.
- Without its C extension, the library parses JSON one character at a time in Python. The megabyte of rows for
  1,000 interfaces takes 0.7 s in that parser, and 0.02 s in the parser of the standard library.
"""

from __future__ import annotations

import codecs
import errno
import json
from collections import deque
from collections.abc import Callable
from typing import Any

from ovs import jsonrpc

READ_BYTES = 1 << 18
"""Maximum size of one read: about what a Unix socket buffers (net.core.wmem_default)."""


class Connection(jsonrpc.Connection):  # type: ignore[misc]
    """One stream of messages, which have no separator (RFC 7047 section 4).

    most: maximum number of bytes received, after which it ends; 0 for no limit.
    """

    def __init__(self, stream: Any, most: int = 0) -> None:
        super().__init__(stream)
        self.output = bytearray()  # instead of a text
        self._most = most
        self._bytes_to_text = codecs.getincrementaldecoder("utf-8")()
        self._pieces: list[str] = []
        self._whole: deque[jsonrpc.Message] = deque()

    def send(self, msg: jsonrpc.Message) -> int:
        """Send a message, or keep what the socket does not take yet for `run`; returns 0 or an errno."""
        if not self.status:
            waits = bool(self.output)
            self.output += _ENCODER.encode(msg.to_json()).encode()
            if not waits:
                self.run()
        return int(self.status)

    def run(self) -> None:
        while self.output and not self.status:
            sent = self.stream.send(self.output)
            if sent == -errno.EAGAIN:
                break
            if sent < 0:
                self.error(-sent)
            else:
                del self.output[:sent]

    def recv(self) -> tuple[int, Any]:
        """(0, message), or (errno, None): EAGAIN where no message is complete yet."""
        while not self._whole and not self.status:
            error, data = self.stream.recv(READ_BYTES)
            if error == errno.EAGAIN:
                return error, None
            if error or not data:
                self.error(error or jsonrpc.EOF)
            else:
                self.received_bytes += len(data)
                if self._most and self.received_bytes > self._most:
                    self.error(errno.EMSGSIZE)
                else:
                    self._take(data)
        return (0, self._whole.popleft()) if self._whole else (self.status, None)

    def recv_wait(self, poller: Any) -> None:
        if self.status or self._whole:
            poller.immediate_wake()
        else:
            self.stream.recv_wait(poller)

    def _take(self, data: bytes) -> None:
        """Buffer bytes, and parse only once they end like a message, as only then the last is complete."""
        try:
            self._pieces.append(self._bytes_to_text.decode(data))
        except UnicodeDecodeError:
            self.error(errno.EILSEQ)
            return
        if not data.endswith(b"}"):
            return
        text = "".join(self._pieces)
        self._pieces.clear()
        start = 0
        try:
            while start < len(text):
                value, start = _DECODER.raw_decode(text, start)
                self._whole.append(_message(value))
        except json.JSONDecodeError as error:
            if error.pos < len(text) and not error.msg.startswith("Unterminated string"):
                self.error(errno.EPROTO)
        except (ValueError, RecursionError):
            self.error(errno.EPROTO)
        self._pieces = [text[start:]]


_DECODER = json.JSONDecoder()
_ENCODER = json.JSONEncoder(separators=(",", ":"))


def _message(value: Any) -> Any:
    """Raises ValueError where it is no JSON-RPC message (ovs then returns the reason as a text)."""
    message = jsonrpc.Message.from_json(value)
    if not isinstance(message, jsonrpc.Message):
        raise ValueError(message)
    return message


class Session(jsonrpc.Session):  # type: ignore[misc]
    """ovs' reconnecting session with the `Connection` above."""

    rpc: Any
    most = 0
    """See `Connection`."""

    locate: Callable[[], str] | None = None
    """Returns the remote for the next attempt to connect; None: always the same."""

    def pick_remote(self) -> None:
        if self.locate is not None:
            self.remotes, self.next_remote = [self.locate()], 0
        super().pick_remote()

    def run(self) -> None:
        super().run()
        if self.rpc is not None and not isinstance(self.rpc, Connection):
            self.rpc = Connection(self.rpc.stream, self.most)  # created within run() and not used yet


def adopt(session: jsonrpc.Session, most: int = 0) -> Session:
    """Replace an ovs session that has not been run yet by one of this class. most: see `Connection`."""
    adopted = Session(session.reconnect, None, session.remotes)
    adopted.most = most
    adopted.pick_remote()
    return adopted
