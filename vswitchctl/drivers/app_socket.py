"""Ask `app run` what it has recorded. No question runs the code of an app."""

import json
import os
import socket
import time
from collections.abc import Hashable
from pathlib import Path
from typing import Any, cast

from pydantic import TypeAdapter

from vswitchctl.model.document.controllers import UNIX
from vswitchctl.runtime.app_lines import TIMEOUT, socket_name
from vswitchctl.runtime.memo import function_cache
from vswitchctl.runtime.socket_peer import peer_uid

MAX_REPLY_BYTES = 64 << 20


def ask_app[T](controller: str, kind: type[T], subject: str, *arguments: object) -> T:
    """Raise ConnectionRefusedError unless `app run` has this address, and else OSError or ValueError."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(TIMEOUT)
        connection.connect(socket_name(controller))
        # Any user can take an abstract socket, as well as the port of a controller with plain TCP.
        owner = Path(controller.removeprefix(UNIX)).stat().st_uid if controller.startswith(UNIX) else 0
        if peer_uid(connection) != owner and not controller.startswith("tcp:"):
            raise PermissionError("another user answers")
        return _exchange(connection, kind, [subject, *arguments])


def ask_child[T](name: bytes, kind: type[T], subject: str) -> T:
    """Ask on the abstract socket that this process has passed to `app run`."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(TIMEOUT)
        connection.connect(name)
        if peer_uid(connection) != os.geteuid():
            raise PermissionError("another user answers")
        return _exchange(connection, kind, [subject])


def _exchange[T](connection: socket.socket, kind: type[T], question: list[object]) -> T:
    deadline = time.monotonic() + TIMEOUT
    connection.sendall(json.dumps(question).encode() + b"\n")
    reply = bytearray()
    while data := connection.recv(1 << 20):
        reply += data
        if len(reply) > MAX_REPLY_BYTES or time.monotonic() > deadline:
            raise TimeoutError("the reply does not end")
    answer: T = _adapter(cast(Hashable, kind)).validate_json(reply)
    return answer


@function_cache(maxsize=16)
def _adapter(kind: type) -> TypeAdapter[Any]:
    return TypeAdapter(kind)
