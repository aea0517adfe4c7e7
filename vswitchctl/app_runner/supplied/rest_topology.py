"""`ryu.app.rest_topology`, which serves the switches, links and hosts that os-ken has discovered."""

import json
from collections.abc import Callable
from typing import Any, ClassVar

from os_ken.base.app_manager import OSKenApp
from os_ken.lib.dpid import DPID_PATTERN, str_to_dpid
from os_ken.topology import api

from vswitchctl.app_runner.supplied.wsgi import ControllerBase, Response, WSGIApplication, route

_QUERIES: dict[str, Callable[..., Any]] = {
    "switches": api.get_switch,
    "links": api.get_link,
    "hosts": api.get_host,
}
_VARIABLES = {"kind": "|".join(_QUERIES), "dpid": DPID_PATTERN}


class TopologyAPI(OSKenApp):  # type: ignore[misc]
    _CONTEXTS: ClassVar = {"wsgi": WSGIApplication}

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        kwargs["wsgi"].register(TopologyController, {"topology_api_app": self})


class TopologyController(ControllerBase):
    @route("topology", "/v1.0/topology/{kind}", ["GET"], _VARIABLES)
    @route("topology", "/v1.0/topology/{kind}/{dpid}", ["GET"], _VARIABLES)
    def read(self, _request: Any, kind: str, dpid: str | None = None) -> Response:
        found = _QUERIES[kind](self.data["topology_api_app"], str_to_dpid(dpid) if dpid else None)
        return Response(content_type="application/json", body=json.dumps([one.to_dict() for one in found]))
