"""`ryu.app.ws_topology`, whose only route is a WebSocket and is therefore refused.

Apps such as gui_topology require it, but lose only their live updates without that route.
"""

from __future__ import annotations

from typing import Any, ClassVar

from os_ken.base.app_manager import OSKenApp

from vswitchctl.app_runner.supplied.wsgi import ControllerBase, WSGIApplication, websocket


class WebSocketTopology(OSKenApp):  # type: ignore[misc]
    _CONTEXTS: ClassVar = {"wsgi": WSGIApplication}

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        kwargs["wsgi"].register(WebSocketTopologyController)


class WebSocketTopologyController(ControllerBase):
    @websocket("topology", "/v1.0/topology/ws")
    def follow(self, _connection: Any) -> None:
        pass
