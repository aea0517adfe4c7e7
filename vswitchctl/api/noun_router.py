"""The FastAPI router of a noun, with what all of its routes have in common.

FastAPI inspects a function's signature for each route, and again for each router that includes the route.
That slows the start of the daemon, so routes are made once, in their final form.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from fastapi import APIRouter, Depends
from fastapi.routing import APIRoute
from starlette.routing import compile_path

from vswitchctl.api.dependencies import PREFIX, confirm
from vswitchctl.api.pagination import LINK, listed
from vswitchctl.model.views.common import Problem

PROBLEMS: Final[dict[int | str, dict[str, Any]]] = {
    "default": {"model": Problem, "description": "An error, described as an RFC 9457 problem document."}
}


class NounRoute(APIRoute):
    """A route. One that returns a tuple of views is a list, with pagination (`listed`).

    It has at first what the router finds it by. FastAPI's inspection of the function follows when the first
    request or the OpenAPI document needs its result: for all routes it is half of the API's start.
    """

    def __init__(self, path: str, endpoint: Callable[..., Any], **options: Any) -> None:
        endpoint, more = listed(path.removeprefix(PREFIX), endpoint)
        responses = {**options.pop("responses"), **more.pop("responses", {})}
        options |= {**more, "responses": responses}
        self._complete: Callable[[], None] | None = partial(super().__init__, path, endpoint, **options)
        self.path, self.endpoint = path, endpoint
        self.name = options.get("name") or endpoint.__name__
        self.methods = {method.upper() for method in options.get("methods") or ("GET",)}
        self.path_regex, self.path_format, self.param_convertors = compile_path(path)

    def __getattr__(self, name: str) -> Any:
        """Called for an attribute that is not there yet."""
        complete = self.__dict__.get("_complete")
        if complete is None:
            raise AttributeError(f"{type(self).__name__} has no attribute '{name}'")
        self._complete = None
        complete()
        return getattr(self, name)


def operation_id(route: APIRoute) -> str:
    """Stable, and made for a client's methods: `list_ports`, `get_acl`, `put_acl`."""
    if "GET" not in (route.methods or ()):
        return route.name
    content = route.responses.get(200, {})
    is_list = LINK in content.get("headers", {}).values()
    return f"{'list' if is_list else 'get'}_{route.name}"


def noun_router(tag: str = "", prefix: str = "", *, below: str = PREFIX) -> APIRouter:
    """tag: its chapter in the OpenAPI document; '' where each route names its own."""
    return APIRouter(
        prefix=below + prefix,
        tags=[tag] if tag else None,
        dependencies=[Depends(confirm)],
        responses=PROBLEMS,
        route_class=NounRoute,
        generate_unique_id_function=operation_id,
    )
