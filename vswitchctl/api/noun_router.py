"""Create the API's FastAPI routers, all with the same settings.

The routers are not nested, because nesting slows the daemon's start: FastAPI would inspect every route
handler once per nesting level.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from fastapi import APIRouter, Depends
from fastapi.routing import APIRoute

from vswitchctl.api.dependencies import PREFIX, confirm
from vswitchctl.api.pagination import LINK_HEADER_SCHEMA, listed
from vswitchctl.model.views.common import Problem

PROBLEM_RESPONSES: Final[dict[int | str, dict[str, Any]]] = {
    "default": {"model": Problem, "description": "An error, described as an RFC 9457 problem document."}
}


class NounRoute(APIRoute):
    """An API route that automatically adds pagination if its handler returns a list of objects."""

    def __init__(self, path: str, endpoint: Callable[..., Any], **options: Any) -> None:
        endpoint, list_options = listed(path.removeprefix(PREFIX), endpoint)
        responses = {**options.pop("responses"), **list_options.pop("responses", {})}
        options |= {**list_options, "responses": responses}
        super().__init__(path, endpoint, **options)


def operation_id(route: APIRoute) -> str:
    """Return a stable OpenAPI operation ID such as `list_ports`, `get_acl` or `put_acl`.

    Generated clients use the ID as a method name.
    """
    if "GET" not in (route.methods or ()):
        return route.name
    content = route.responses.get(200, {})
    is_list = LINK_HEADER_SCHEMA in content.get("headers", {}).values()
    return f"{'list' if is_list else 'get'}_{route.name}"


def noun_router(tag: str = "", prefix: str = "", *, below: str = PREFIX) -> APIRouter:
    """Create the FastAPI router for one type of API resource, such as hosts or tokens.

    The OpenAPI documentation groups the routes under the heading `tag`.
    """
    return APIRouter(
        prefix=below + prefix,
        tags=[tag] if tag else None,
        dependencies=[Depends(confirm)],
        responses=PROBLEM_RESPONSES,
        route_class=NounRoute,
        generate_unique_id_function=operation_id,
    )
