"""The FastAPI router of a noun, with what all of its routes have in common.

FastAPI inspects a function's signature for each route, and again for each router that includes the route.
That slows the start of the daemon, so routes are made once, in their final form.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from fastapi import APIRouter, Depends
from fastapi.routing import APIRoute

from vswitchctl.api.dependencies import PREFIX, confirm
from vswitchctl.api.pagination import LINK, listed
from vswitchctl.model.views.common import Problem

PROBLEMS: Final[dict[int | str, dict[str, Any]]] = {
    "default": {"model": Problem, "description": "An error, described as an RFC 9457 problem document."}
}


class NounRoute(APIRoute):
    """A route of the API. If its function returns a tuple of views, the route gets pagination."""

    def __init__(self, path: str, endpoint: Callable[..., Any], **options: Any) -> None:
        endpoint, more = listed(path.removeprefix(PREFIX), endpoint)
        responses = {**options.pop("responses"), **more.pop("responses", {})}
        options |= {**more, "responses": responses}
        super().__init__(path, endpoint, **options)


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
