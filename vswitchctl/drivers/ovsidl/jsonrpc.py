"""Work around three defects in the JSON-RPC connection of the library `ovs`.

- The library loses a multi-byte character that is split across two reads.
- After each partial write to the socket, the library encodes all unsent text again.
- Without its C extension, the library parses JSON slowly, one character at a time. It needs 0.7 s for the
  rows of 1,000 interfaces (1 MB), while Python's `json` module needs 0.02 s.
"""

import codecs
import errno
import json
import random
from collections import deque
from collections.abc import Callable
from typing import Any

from ovs import jsonrpc

MAX_READ_BYTES = 1 << 16
"""One read returns at most this many bytes.

Python allocates this much for each read, and the daemon's allocator would get a block of 128 KiB or more from
the kernel every time (see `daemon/process.py`).
"""


class Connection(jsonrpc.Connection):  # type: ignore[misc]
    """Sends and receives JSON-RPC messages over a stream (RFC 7047 section 4).

    The connection is closed if the total number of received bytes exceeds the limit `most`. A limit of 0
    disables this check.
    """

    def __init__(self, stream: Any, most: int = 0) -> None:
        super().__init__(stream)
        # Replace the base class's output buffer, which is a string, with a byte buffer.
        self.output = bytearray()
        self._most = most
        self._bytes_to_text = codecs.getincrementaldecoder("utf-8")()
        self._pieces: list[str] = []
        self._messages: deque[jsonrpc.Message] = deque()

    def send(self, msg: jsonrpc.Message) -> int:
        """Send a message, and return 0 or an errno.

        If the socket does not accept the whole message, `run` sends the rest later.
        """
        if not self.status:
            has_backlog = bool(self.output)
            self.output += _ENCODER.encode(msg.to_json()).encode()
            if not has_backlog:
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
        """Return (0, message) or (errno, None). The errno is EAGAIN if no message is complete yet."""
        while not self._messages and not self.status:
            error, data = self.stream.recv(MAX_READ_BYTES)
            if error == errno.EAGAIN:
                return error, None
            if error or not data:
                self.error(error or jsonrpc.EOF)
            else:
                self.received_bytes += len(data)
                if self._most and self.received_bytes > self._most:
                    self.error(errno.EMSGSIZE)
                else:
                    self._parse_received(data)
        return (0, self._messages.popleft()) if self._messages else (self.status, None)

    def recv_wait(self, poller: Any) -> None:
        if self.status or self._messages:
            poller.immediate_wake()
        else:
            self.stream.recv_wait(poller)

    def _parse_received(self, data: bytes) -> None:
        """Add received bytes to the buffer, and parse the JSON-RPC messages in it.

        Parsing is postponed until the buffer ends with '}', because every complete message ends that way.
        """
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
                self._messages.append(_parse_message(value))
        except json.JSONDecodeError as error:
            # An error at the end of the text only means that the rest of the message has not arrived yet.
            if error.pos < len(text) and not error.msg.startswith("Unterminated string"):
                self.error(errno.EPROTO)
        except ValueError, RecursionError:
            self.error(errno.EPROTO)
        self._pieces = [text[start:]]


_DECODER = json.JSONDecoder()
_ENCODER = json.JSONEncoder(separators=(",", ":"))


def _parse_message(value: Any) -> Any:
    """Convert a JSON value to a JSON-RPC message. Raises ValueError if the value is invalid."""
    message = jsonrpc.Message.from_json(value)
    if not isinstance(message, jsonrpc.Message):
        raise ValueError(message)
    return message


class Session(jsonrpc.Session):  # type: ignore[misc]
    """A JSON-RPC session that reconnects automatically and uses vswitchctl's faster connection class."""

    rpc: Any
    most = 0
    """Each connection may receive at most this many bytes. The value 0 means no limit."""

    locate: Callable[[], str] | None = None
    """An optional function that looks up the server's address before each connection attempt."""

    def replace_remotes(self, remotes: list[str]) -> None:
        """Use other servers from now on. The connection stays open if its server is among `remotes`."""
        self.remotes = random.sample(remotes, len(remotes))
        self.next_remote = 0
        if self.get_name() not in remotes:
            self.pick_remote()  # A session that is not connected would otherwise still try the old server.
            self.reset_backoff()
            self.force_reconnect()

    def pick_remote(self) -> None:
        if self.locate is not None:
            self.remotes = [self.locate()]
            self.next_remote = 0
        super().pick_remote()

    def run(self) -> None:
        super().run()
        if self.rpc is not None and not isinstance(self.rpc, Connection):
            # The base class has just connected, so switch to the faster `Connection` class now.
            self.rpc = Connection(self.rpc.stream, self.most)


def adopt(session: jsonrpc.Session, most: int = 0) -> Session:
    """Return a faster replacement for a JSON-RPC session of the library `ovs`.

    The session must not be connected yet. `most` is the maximum number of bytes to receive per connection, or
    0 for no limit.
    """
    adopted = Session(session.reconnect, None, session.remotes)
    adopted.most = most
    adopted.pick_remote()
    return adopted
