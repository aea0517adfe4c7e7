"""Define the access rules of the API routes.

By default, reading needs the viewer role, writing needs the operator role, and tenants have no access. The
`@access` decorator overrides these defaults.

Tenants must see only their own data, so lists are filtered automatically. To allow tenants on any other
route, filter its reply with a `TenantDep` or `InventoryDep` parameter.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import cache, partial
from typing import Any

from fastapi.routing import RouteContext, iter_route_contexts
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

    By default, a route `gives_way` to urgent work if a viewer may use it. Set that to False if the route
    reports on that work, and to True for an operator's route that changes nothing.
    """

    role: Role | None = None
    tenants: bool = False
    members: bool = False
    forwards: bool = False
    queued: bool = False
    gives_way: bool | None = None

    def needs(self, method: str) -> Role:
        return self.role or (Role.VIEWER if method in READ_METHODS else Role.OPERATOR)


def access[F: Callable[..., Any]](
    role: Role | None = None,
    *,
    tenants: bool = False,
    members: bool = False,
    forwards: bool = False,
    queued: bool = False,
    gives_way: bool | None = None,
) -> Callable[[F], F]:
    """Return a decorator that sets a route's access rule. Place it below the `@router` decorator."""

    def declare(endpoint: F) -> F:
        setattr(endpoint, _ACCESS_ATTRIBUTE, Access(role, tenants, members, forwards, queued, gives_way))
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

    @property
    def gives_way(self) -> bool:
        return self.role is Role.VIEWER if self.access.gives_way is None else self.access.gives_way


class Calls:
    """A table of all API routes, used to look up the permissions that a request requires.

    As in FastAPI, the first matching route applies.
    """

    def __init__(self, routes: Iterable[BaseRoute], open_paths: frozenset[str]) -> None:
        """Record the permissions that each API route requires.

        All tenants may read the URLs in `open_paths`, such as `/openapi.json`.
        """
        self._calls = []
        for route in iter_route_contexts(list(routes)):
            if route.path is None:
                raise TypeError(f"the API route {route.route!r} has no path, so its permissions are unknown")
            pattern, template, _ = compile_path(route.path)
            for method in sorted(route.methods or ()):
                describe = partial(_describe_call, method, template, route, is_open=route.path in open_paths)
                self._calls.append((method, pattern, cache(describe)))

    def __iter__(self) -> Iterator[Call]:
        return (describe() for _, _, describe in self._calls)

    def find(self, method: str, path: str) -> Call | None:
        """Return the API route for an HTTP method and path, or None if no route matches."""
        for own_method, pattern, describe in self._calls:
            if own_method == method and pattern.match(path):
                return describe()
        return None


def _describe_call(method: str, template: str, route: RouteContext, *, is_open: bool) -> Call:
    """Read the permissions and the inputs of a route, which builds it."""
    if route.endpoint is None:
        raise TypeError(f"the API route {template} has no handler function, so its permissions are unknown")
    declared = getattr(route.endpoint, _ACCESS_ATTRIBUTE, Access(tenants=is_open))
    return Call(method, template, declared, route.endpoint, read_inputs(route))
