"""Authorization of API calls by role and tenant, declared at the function that answers.

    @router.post("/trace")
    @access(Role.VIEWER, tenants=True)
    async def trace(...)

By default a GET needs a viewer and everything else an operator, and tokens of one tenant are refused. With
`tenants=True` a list has the views with an `owner` of the tenant's; any other route takes a `TenantDep` or an
`InventoryDep`, which show a tenant its own, or is refused all the same.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, TypeVar

from fastapi.routing import iter_route_contexts
from starlette.routing import BaseRoute, compile_path

from vswitchctl.model.views.tokens import Role

READING = frozenset({"GET", "HEAD"})
_MARK = "__vswitchctl_access__"

F = TypeVar("F", bound=Callable[..., Any])


@dataclass(frozen=True, slots=True)
class Access:
    """role: None by the method. tenants: whether tokens of one tenant may ask."""

    role: Role | None = None
    tenants: bool = False

    def needs(self, method: str) -> Role:
        return self.role or (Role.VIEWER if method in READING else Role.OPERATOR)


def access(role: Role | None = None, *, tenants: bool = False) -> Callable[[F], F]:
    """Declare what a route needs, below its `@router...` line."""

    def declare(endpoint: F) -> F:
        setattr(endpoint, _MARK, Access(role, tenants))
        return endpoint

    return declare


@dataclass(frozen=True, slots=True)
class Call:
    """A route by one of its methods. path: as OpenAPI has it."""

    method: str
    path: str
    access: Access
    endpoint: Any

    @property
    def role(self) -> Role:
        return self.access.needs(self.method)


class Calls:
    """Every route of an application, found as its router finds them: the first that fits."""

    def __init__(self, routes: Iterable[BaseRoute], open_paths: frozenset[str]) -> None:
        """open_paths: paths without data of tenants, such as the API's own description."""
        self._calls = []
        for found in iter_route_contexts(list(routes)):
            path, endpoint = found.path, found.endpoint
            if path is None or endpoint is None:
                raise TypeError(
                    f"the API route {found.route!r} has no path or no handler function, so its "
                    "permissions cannot be determined"
                )
            declared = getattr(endpoint, _MARK, Access(tenants=path in open_paths))
            pattern, written, _ = compile_path(path)
            for method in sorted(found.methods or ()):
                self._calls.append((pattern, Call(method, written, declared, endpoint)))

    def __iter__(self) -> Any:
        return (call for _, call in self._calls)

    def find(self, method: str, path: str) -> Call | None:
        """None: there is no such route, so the router answers 404 or 405."""
        return next(
            (call for pattern, call in self._calls if call.method == method and pattern.match(path)), None
        )
