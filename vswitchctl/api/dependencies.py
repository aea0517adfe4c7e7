"""FastAPI dependencies: service, tokens and caller of a request; threads for calls that wait.

Dependencies that do not block are coroutines, in all of the API: FastAPI runs the others in a thread each.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, TypeVar

import anyio.to_thread
from anyio import CapacityLimiter
from fastapi import Depends, Request

from vswitchctl.api.host import Host
from vswitchctl.api.tenant_scope import TenantScope
from vswitchctl.diagnostics.inventory.observed import ObservedService
from vswitchctl.errors import Forbidden, InternalError
from vswitchctl.model.views.tokens import Caller
from vswitchctl.pki.tokens import TokenService

PREFIX = "/api/v1"

WAITING_CALLS = 256
"""Threads for callers that wait for an operation: their own, so that short calls always find one free."""

FOR_TENANTS = "__vswitchctl_for_tenants__"
"""Mark of an endpoint that shows a tenant its own part: a list, or one that takes a `TenantDep`."""

T = TypeVar("T")


def caller_of(request: Request) -> Caller:
    """The caller that the guard authenticated."""
    caller: Caller = request.state.caller
    return caller


async def confirm(request: Request) -> None:
    """Check that the guard authorized the very route that answers. Raises InternalError where it did not."""
    call = request.state.call
    if call is None or request.scope.get("endpoint") is not call.endpoint:
        raise InternalError(
            f"the daemon refused the request '{request.method} {request.url.path}' because of an "
            "internal error: the permission check did not run for the API route that handles this "
            "request"
        )


async def _tenant(request: Request) -> TenantScope | None:
    tenant = caller_of(request).tenant
    return None if tenant is None else TenantScope(request.app.state.host, tenant, request.app.state.scopes)


TenantDep = Annotated[TenantScope | None, Depends(_tenant)]
"""What the caller's tenant sees; None where the caller is not of one tenant."""


async def _host(request: Request) -> Host:
    """Raises Forbidden for a tenant where the route does not show tenants their part alone."""
    tenant = caller_of(request).tenant
    if tenant is not None and not getattr(request.scope["endpoint"], FOR_TENANTS, False):
        raise Forbidden(f"a token that is restricted to tenant '{tenant}' cannot use this API route")
    host: Host = request.app.state.host
    return host


HostDep = Annotated[Host, Depends(_host)]
"""The capabilities of this host's daemon."""


async def _inventory(request: Request, tenant: TenantDep) -> ObservedService | TenantScope:
    inventory: ObservedService = request.app.state.host.inventory
    return tenant or inventory


InventoryDep = Annotated[ObservedService | TenantScope, Depends(_inventory)]
"""Topologies and what they declare, as far as the caller's tenant sees them."""


async def _tokens(request: Request) -> TokenService:
    tokens: TokenService = request.app.state.tokens
    return tokens


TokensDep = Annotated[TokenService, Depends(_tokens)]


async def _waiting(request: Request) -> CapacityLimiter:
    limiter: CapacityLimiter = request.app.state.waiting
    return limiter


WaitingDep = Annotated[CapacityLimiter, Depends(_waiting)]


async def in_thread(limiter: CapacityLimiter, call: Callable[[], T]) -> T:
    """Run a blocking call. A caller that goes away stops waiting; the thread ends with its own timeout."""
    return await anyio.to_thread.run_sync(call, limiter=limiter, abandon_on_cancel=True)
