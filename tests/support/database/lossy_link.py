"""A link between a client and a real ovsdb-server that can lose a reply or delay a transaction."""

import contextlib
import json
import select
import socket
import threading
from collections.abc import Callable, Iterator

from tests.support.paths import short_directory
from tests.support.waiting import PATIENCE


def _messages(connection: socket.socket, start: bytes = b"") -> Iterator[dict]:
    """Yield the JSON-RPC messages of a connection, of which `start` has already been read."""
    buffer = start
    while True:
        try:
            message, end = json.JSONDecoder().raw_decode(buffer.decode())
        except ValueError:
            data = connection.recv(1 << 20)
            assert data, "the connection ended within a message"
            buffer += data
        else:
            buffer = buffer.decode()[end:].encode()
            yield message


class LossyLink:
    """Relays the connections to `remote`. The methods act on the next transaction."""

    def __init__(self, listener: socket.socket, server: str) -> None:
        self.remote = f"unix:{listener.getsockname()}"
        self._listener = listener
        self._server = server.removeprefix("unix:")
        self._intercept: Callable[[dict], bool] | None = None
        self._delayed: list[dict] = []

    def lose_reply(self, meanwhile: Callable[[], object] = lambda: None) -> None:
        """Let the server run the transaction, call `meanwhile`, and then break the connection."""

        def intercept(request: dict) -> bool:
            self._send(request)
            meanwhile()
            return False

        self._intercept = intercept

    def cancel_request(self) -> None:
        """Let the server run the transaction, but reply with the error of a relay that lost its member."""

        def intercept(request: dict) -> bool:
            self._send(request)
            return True

        self._intercept = intercept

    def cancel_delayed_request(self) -> None:
        """Keep the transaction for `deliver`, and reply with the error of a relay that lost its member."""

        def intercept(request: dict) -> bool:
            self._delayed.append(request)
            return True

        self._intercept = intercept

    def delay_request(self, meanwhile: Callable[[], object] = lambda: None) -> None:
        """Keep the transaction for `deliver`, call `meanwhile`, and then break the connection."""

        def intercept(request: dict) -> bool:
            self._delayed.append(request)
            meanwhile()
            return False

        self._intercept = intercept

    def deliver(self) -> list[bool]:
        """Send the delayed transactions at last, and return for each whether the server has stored it."""
        delayed, self._delayed = self._delayed, []
        return [self._send(request) for request in delayed]

    def disarm(self) -> bool:
        """Cancel a fault that is still to come, and return whether the fault has happened."""
        intercept, self._intercept = self._intercept, None
        return intercept is None

    def _send(self, request: dict) -> bool:
        with self._connect() as server:
            server.sendall(json.dumps(request).encode())
            reply = next(message for message in _messages(server) if message.get("id") == request["id"])
        return not any(result is None or "error" in result for result in reply["result"])

    def _connect(self) -> socket.socket:
        server = socket.socket(socket.AF_UNIX)
        server.settimeout(PATIENCE)
        try:
            server.connect(self._server)
        except OSError:
            server.close()
            raise
        return server

    def serve(self) -> None:
        with contextlib.suppress(OSError):  # The listener has been shut down.
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._relay, args=(client,), daemon=True).start()

    def _relay(self, client: socket.socket) -> None:
        with client, contextlib.suppress(OSError), self._connect() as server:
            while True:
                for source in select.select([client, server], [], [])[0]:
                    if not (data := source.recv(1 << 20)):
                        return
                    if source is client and self._intercept is not None and b'"transact"' in data:
                        intercept, self._intercept = self._intercept, None
                        request = next(m for m in _messages(client, data) if m.get("method") == "transact")
                        if not intercept(request):
                            return
                        client.sendall(
                            json.dumps({"id": request["id"], "result": None, "error": "canceled"}).encode()
                        )
                        continue
                    (server if source is client else client).sendall(data)


@contextlib.contextmanager
def lossy_link(server: str) -> Iterator[LossyLink]:
    with short_directory() as directory, socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(directory / "link.sock"))
        listener.listen()
        link = LossyLink(listener, server)
        thread = threading.Thread(target=link.serve, daemon=True)
        thread.start()
        try:
            yield link
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()
