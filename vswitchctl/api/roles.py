"""Declare on each route handler which role the route requires, and whether tenants may use the route.

    @router.post("/trace")
    @access(Role.VIEWER, tenants=True)
    async def trace(...)

By default, GET requires the viewer role, other methods require the operator role, and tokens that are
restricted to a tenant are refused. With `tenants=True`, a list contains only the items that the tenant owns.
A route that is not a list must also have a `TenantDep` or `InventoryDep` parameter, which filters the data
for the tenant. Without such a parameter, the route still refuses a tenant's token.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, TypeVar

from fastapi.routing import iter_route_contexts
from starlette.routing import BaseRoute, compile_path

from vswitchctl.model.views.tokens import Role

READ_METHODS = frozenset({"GET", "HEAD"})
_ACCESS_ATTRIBUTE = "__vswitchctl_access__"

F = TypeVar("F", bound=Callable[..., Any])


@dataclass(frozen=True, slots=True)
class Access:
    """The access rule of an API route.

    `role` is the required role. If `role` is None, the HTTP method determines the role. `tenants` is true if
    a token that is restricted to a tenant may use the route.
    """

    role: Role | None = None
    tenants: bool = False

    def needs(self, method: str) -> Role:
        return self.role or (Role.VIEWER if method in READ_METHODS else Role.OPERATOR)


def access(role: Role | None = None, *, tenants: bool = False) -> Callable[[F], F]:
    """Return a decorator that sets a route's access rule. Place it below the `@router` decorator."""

    def declare(endpoint: F) -> F:
        setattr(endpoint, _ACCESS_ATTRIBUTE, Access(role, tenants))
        return endpoint

    return declare


@dataclass(frozen=True, slots=True)
class Call:
    """One HTTP method of a route, with its access rule. `path` is the OpenAPI path template."""

    method: str
    path: str
    access: Access
    endpoint: Any

    @property
    def role(self) -> Role:
        return self.access.needs(self.method)


class Calls:
    """A lookup table of an application's routes. As in FastAPI, the first matching route applies."""

    def __init__(self, routes: Iterable[BaseRoute], open_paths: frozenset[str]) -> None:
        """Collect the access rule of each route.

        `open_paths` lists paths that any tenant may read because they contain no tenant data, such as the
        path of the OpenAPI document.
        """
        self._calls = []
        for context in iter_route_contexts(list(routes)):
            path, endpoint = context.path, context.endpoint
            if path is None or endpoint is None:
                raise TypeError(
                    f"the API route {context.route!r} has no path or no handler function, so its "
                    "permissions cannot be determined"
                )
            declared = getattr(endpoint, _ACCESS_ATTRIBUTE, Access(tenants=path in open_paths))
            pattern, template, _ = compile_path(path)
            for method in sorted(context.methods or ()):
                self._calls.append((pattern, Call(method, template, declared, endpoint)))

    def __iter__(self) -> Any:
        return (call for _, call in self._calls)

    def find(self, method: str, path: str) -> Call | None:
        """Return the API route for an HTTP method and path, or None if no route matches."""
        return next(
            (call for pattern, call in self._calls if call.method == method and pattern.match(path)), None
        )
