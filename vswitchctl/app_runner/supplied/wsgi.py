"""`ryu.app.wsgi`, with which an app defines REST routes. `web_server.py` serves them.

The interface follows the chapter "REST Linkage" of the Ryu book, and Ryu's sample apps.
"""

import inspect
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import wraps
from typing import Any, NamedTuple

import webob
from routes import Mapper, URLGenerator
from webob.dec import wsgify
from webob.exc import HTTPNotFound

from vswitchctl.app_runner.green.websockets import WebSocket, WebSocketWSGI
from vswitchctl.app_runner.supplied import json_rpc

HEX_PATTERN = r"0x[0-9a-z]+"
DIGIT_PATTERN = r"[1-9][0-9]*"


Request = webob.Request
WebSocketRPCClient = json_rpc.WebSocketRPCClient
WebSocketRPCServer = json_rpc.WebSocketRPCServer
rpc_public = json_rpc.rpc_public


class Response(webob.Response):  # type: ignore[misc]
    """A response whose body may be text with any content type, which WebOb alone refuses for JSON."""

    def __init__(self, *args: Any, charset: str = "UTF-8", **kwargs: Any) -> None:
        super().__init__(*args, charset=charset, **kwargs)


class _Route(NamedTuple):
    name: str
    path: str
    methods: Sequence[str] | None
    requirements: Mapping[str, str] | None


def route[Method: Callable[..., Any]](
    name: str, path: str, methods: Sequence[str] | None = None, requirements: Mapping[str, str] | None = None
) -> Callable[[Method], Method]:
    """Give a path to a method of a controller. `requirements` has patterns for the variables of the path."""

    def mark(method: Method) -> Method:
        vars(method).setdefault("wsgi_routes", []).append(_Route(name, path, methods, requirements))
        return method

    return mark


class ControllerBase:
    """The base of a class whose methods answer requests. Each request gets a new instance."""

    def __init__(self, req: Any, link: Any, data: Any, **config: Any) -> None:
        self.req = req
        self.link = link
        self.data = data
        self.parent: WSGIApplication | None = None
        vars(self).update(config)

    def __call__(self, req: Any) -> Any:
        variables = dict(req.urlvars)
        del variables["controller"]
        method = getattr(self, variables.pop("action", "index"))
        if hasattr(self, "__before__"):
            self.__before__()
        return method(req, **variables)


class WSGIApplication:
    """The routes of all apps, which get this object by naming the class in `_CONTEXTS`."""

    def __init__(self, **config: Any) -> None:
        self.config = config
        self.mapper = Mapper()
        # The argument `data` for each class of controller, by the name of the class. The spelling is Ryu's.
        self.registory: dict[str, Any] = {}
        self.websocketmanager = WebSocketManager()

    def register(self, controller: type, data: Any = None) -> None:
        """Add the methods of a controller that have the decorator `route`."""
        for action, method in inspect.getmembers(controller, callable):
            for one in getattr(method, "wsgi_routes", ()):
                self.mapper.connect(
                    one.name,
                    one.path,
                    controller=controller,
                    action=action,
                    requirements=one.requirements or {},
                    conditions={"method": one.methods} if one.methods else {},
                )
        if data is not None:
            self.registory[controller.__name__] = data

    def __call__(self, environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        # wsgify also turns a text, None or an exception of WebOb into a response.
        body: Iterable[bytes] = wsgify(self._answer)(environ, start_response)
        return body

    def _answer(self, request: Any) -> Any:
        variables = self.mapper.match(environ=request.environ)
        if variables is None:
            return HTTPNotFound()
        request.urlvars = variables
        kind = variables["controller"]
        link = URLGenerator(self.mapper, request.environ)
        controller = kind(request, link, self.registory.get(kind.__name__), **self.config)
        controller.parent = self
        return controller(request)


def websocket(name: str, path: str) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """Give a path to a method of a controller, which gets each connection and keeps it until it returns."""

    def replace(method: Callable[..., Any]) -> Callable[..., Any]:
        @route(name, path)
        @wraps(method)
        def accept(controller: Any, _request: Any, **_variables: Any) -> WebSocketWSGI:
            def serve(connection: WebSocket) -> None:
                with controller.parent.websocketmanager.including(connection):
                    method(controller, connection)

            return WebSocketWSGI(serve)

        return accept

    return replace


class WebSocketManager:
    def __init__(self) -> None:
        self._connections: list[WebSocket] = []

    def add_connection(self, ws: WebSocket) -> None:
        self._connections.append(ws)

    def delete_connection(self, ws: WebSocket) -> None:
        self._connections.remove(ws)

    @contextmanager
    def including(self, connection: WebSocket) -> Iterator[None]:
        self.add_connection(connection)
        try:
            yield
        finally:
            self.delete_connection(connection)

    def broadcast(self, msg: str | bytes) -> None:
        for connection in self._connections.copy():
            with suppress(BrokenPipeError):  # A client that has left must not fail the app's handler.
                connection.send(msg)
