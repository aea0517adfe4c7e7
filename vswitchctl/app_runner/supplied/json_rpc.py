"""The classes of `ryu.app.wsgi` for JSON-RPC 2.0 (jsonrpc.org/specification) over a WebSocket.

Ryu builds them on tinyrpc, which would install a top-level package `tests` into every environment.
"""

import inspect
import json
import logging
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from typing import Any, Final

from gevent.event import AsyncResult
from os_ken.lib import hub

from vswitchctl.app_runner.green.websockets import WebSocket

LOG = logging.getLogger(__name__)

# Section 5.1 of the specification has the codes.
_PARSE_ERROR: Final = -32700
_INVALID_REQUEST: Final = -32600
_UNKNOWN_METHOD: Final = -32601
_INVALID_PARAMETERS: Final = -32602
_SERVER_ERROR: Final = -32000

_PUBLIC_NAME: Final = "_rpc_public_name"
"""tinyrpc's own decorator sets the same attribute."""


def encode(**members: Any) -> str:
    return json.dumps({"jsonrpc": "2.0", **members})


def _encode_error(number: Any, code: int, message: str) -> str:
    return encode(id=number, error={"code": code, "message": message})


def rpc_public(name: Any = None) -> Any:
    """Let clients call a method. The decorator may have another name for the method as its argument."""
    if callable(name):
        return rpc_public()(name)

    def mark(method: Callable[..., Any]) -> Callable[..., Any]:
        setattr(method, _PUBLIC_NAME, name or method.__name__)
        return method

    return mark


class WebSocketRPCServer:
    """Answers calls of an object's public methods, each in its own thread."""

    def __init__(self, ws: WebSocket, rpc_callback: object) -> None:
        self._connection = ws
        self._methods = {
            getattr(method, _PUBLIC_NAME): method
            for _, method in inspect.getmembers(rpc_callback, inspect.isroutine)
            if hasattr(method, _PUBLIC_NAME)
        }

    def serve_forever(self) -> None:
        for message in iter(self._connection.wait, None):
            hub.spawn(self._reply, message)

    def _reply(self, message: str | bytes) -> None:
        if reply := self._answer_message(message):
            with suppress(BrokenPipeError):  # The caller has left.
                self._connection.send(reply)

    def _answer_message(self, message: str | bytes) -> str:
        try:
            content = json.loads(message)
        except ValueError, RecursionError:
            return _encode_error(None, _PARSE_ERROR, "the message is not JSON")
        if not content or not isinstance(content, list):
            return self._answer_request(content)
        replies = ",".join(filter(None, map(self._answer_request, content)))
        return f"[{replies}]" if replies else ""

    def _answer_request(self, request: Any) -> str:
        if not isinstance(request, dict) or not isinstance(request.get("method"), str):
            return _encode_error(None, _INVALID_REQUEST, "the request names no method")
        reply = self._call(request.get("id"), request["method"], request.get("params", []))
        return reply if "id" in request else ""

    def _call(self, number: Any, name: str, parameters: Any) -> str:
        if name not in self._methods:
            return _encode_error(number, _UNKNOWN_METHOD, "the app has no such public method")
        method = self._methods[name]
        bind = inspect.signature(method).bind
        try:
            arguments = bind(*parameters) if isinstance(parameters, list) else bind(**parameters)
        except TypeError as error:
            return _encode_error(number, _INVALID_PARAMETERS, str(error))
        try:
            return encode(id=number, result=method(*arguments.args, **arguments.kwargs))
        except Exception as error:
            LOG.exception("the public method %s has failed", name)
            return _encode_error(number, _SERVER_ERROR, str(error))


class WebSocketRPCClient:
    """Calls the methods of the other side, whose replies arrive while `serve_forever` runs."""

    def __init__(self, ws: WebSocket) -> None:
        self.ws = ws
        self._numbers = count(1)
        self._waiting: dict[int, Any] = {}

    def get_proxy(self, prefix: str = "", one_way: bool = False) -> _Proxy:
        return _Proxy(self, prefix, one_way)

    def call(self, method: str, args: Any, kwargs: Any, one_way: bool = False) -> Any:
        """Return the result. Raises OSError if the connection ends, and RuntimeError if the method fails."""
        if args and kwargs:
            raise TypeError("JSON-RPC takes the arguments either by position or by name")
        request = {"method": method, "params": kwargs or args or []}
        if one_way:
            self.ws.send(encode(**request))
            return None
        number = next(self._numbers)
        self._waiting[number] = AsyncResult()
        try:
            self.ws.send(encode(id=number, **request))
            reply = self._waiting[number].get()
        finally:
            del self._waiting[number]
        if reply.get("error"):
            raise RuntimeError(f"the client's method {method} has failed: {reply['error']!r}")
        return reply.get("result")

    def serve_forever(self) -> None:
        while (message := self.ws.wait()) is not None:
            try:
                reply = json.loads(message)
                self._waiting[reply["id"]].set(reply)
            except ValueError, RecursionError, KeyError, TypeError:
                LOG.debug("ignored a message that answers no call: %.100r", message)
        for result in self._waiting.values():
            if not result.ready():
                result.set_exception(BrokenPipeError("the WebSocket was closed before the reply"))


class _Proxy:
    def __init__(self, client: WebSocketRPCClient, prefix: str, one_way: bool) -> None:
        self._client = client
        self._prefix = prefix
        self._one_way = one_way

    def __getattr__(self, name: str) -> Callable[..., Any]:
        return lambda *args, **kwargs: self._client.call(self._prefix + name, args, kwargs, self._one_way)
