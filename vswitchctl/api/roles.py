"""Define the access rules of the API routes.

By default, reading needs the viewer role, writing needs the operator role, and tenants have no access. The
`@access` decorator overrides these defaults.

Tenants must see only their own data, so lists are filtered automatically. To allow tenants on any other
route, filter its reply with a `TenantDep` or `InventoryDep` parameter.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from fastapi.routing import iter_route_contexts
from starlette.routing import BaseRoute, compile_path

from vswitchctl.api.route_inputs import RouteInputs, read_inputs
from vswitchctl.model.views.tokens import Role

READ_METHODS = frozenset({"GET", "HEAD"})
_ACCESS_ATTRIBUTE = "__vswitchctl_access__"


@dataclass(frozen=True, slots=True)
class Access:
    """The role that an API route requires, and whether tenants may use the route.

    If `role` is None, reading needs the viewer role and writing needs the operator role.

    If `members` is true, a member of the database cluster may call the route on another host with a grant
    (see `intent/reports/migration_grants.py`). Such a route handles the parameter `?host=NAME` itself, and so
    does a route with `forwards`.

    With `queued`, a viewer's GET requests wait for their turn like its plans, because they cost as much.
    """

    role: Role | None = None
    tenants: bool = False
    members: bool = False
    forwards: bool = False
    queued: bool = False

    def needs(self, method: str) -> Role:
        return self.role or (Role.VIEWER if method in READ_METHODS else Role.OPERATOR)


def access[F: Callable[..., Any]](
    role: Role | None = None,
    *,
    tenants: bool = False,
    members: bool = False,
    forwards: bool = False,
    queued: bool = False,
) -> Callable[[F], F]:
    """Return a decorator that sets a route's access rule. Place it below the `@router` decorator."""

    def declare(endpoint: F) -> F:
        setattr(endpoint, _ACCESS_ATTRIBUTE, Access(role, tenants, members, forwards, queued))
        return endpoint

    return declare


@dataclass(frozen=True, slots=True)
class Call:
    """An API call, such as `GET /topologies/{name}`, with the permissions that it requires and its inputs."""

    method: str
    path: str
    access: Access
    endpoint: Any
    inputs: RouteInputs

    @property
    def role(self) -> Role:
        return self.access.needs(self.method)


class Calls:
    """A table of all API routes, used to look up the permissions that a request requires.

    As in FastAPI, the first matching route applies.
    """

    def __init__(self, routes: Iterable[BaseRoute], open_paths: frozenset[str]) -> None:
        """Record the permissions that each API route requires.

        All tenants may read the URLs in `open_paths`, such as `/openapi.json`.
        """
        self._calls = []
        for context in iter_route_contexts(list(routes)):
            path = context.path
            endpoint = context.endpoint
            if path is None or endpoint is None:
                raise TypeError(
                    f"the API route {context.route!r} has no path or no handler function, so its "
                    "permissions cannot be determined"
                )
            declared = getattr(endpoint, _ACCESS_ATTRIBUTE, Access(tenants=path in open_paths))
            pattern, template, _ = compile_path(path)
            for method in sorted(context.methods or ()):
                self._calls.append(
                    (pattern, Call(method, template, declared, endpoint, read_inputs(context)))
                )

    def __iter__(self) -> Any:
        return (call for _, call in self._calls)

    def find(self, method: str, path: str) -> Call | None:
        """Return the API route for an HTTP method and path, or None if no route matches."""
        for pattern, call in self._calls:
            if call.method == method and pattern.match(path):
                return call
        return None
