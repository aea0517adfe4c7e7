"""FastAPI dependencies that give a route the daemon's services, the caller and worker threads.

Declare non-blocking dependencies with `async def`. FastAPI would otherwise use a worker thread for each call.
"""

from collections.abc import Callable
from typing import Annotated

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

MAX_WAITING_THREADS = 256
"""The maximum number of threads for requests that wait, for example for an operation to end.

Waiting requests have a separate limit so that a thread is always available for short requests.
"""

FOR_TENANTS = "__vswitchctl_for_tenants__"
"""The name of the attribute that opens an API route to tenants.

A route with this attribute must return only the objects of the caller's tenant.
"""


def caller_of(request: Request) -> Caller:
    """Return the caller that the authentication middleware identified for this request."""
    caller: Caller = request.state.caller
    return caller


async def confirm(request: Request) -> None:
    """Raise InternalError unless permissions were checked for the route that handles the request."""
    call = request.state.call
    if call is None or request.scope.get("endpoint") is not call.endpoint:
        raise InternalError(
            f"the daemon refused the request '{request.method} {request.url.path}' because of an "
            "internal error: the permission check did not run for the API route that handles this "
            "request"
        )


async def _get_tenant_scope(request: Request) -> TenantScope | None:
    tenant = caller_of(request).tenant
    return None if tenant is None else TenantScope(request.app.state.host, tenant)


TenantDep = Annotated[TenantScope | None, Depends(_get_tenant_scope)]
"""A dependency that provides the objects that the caller's tenant may see.

The value is None if the caller is not restricted to a tenant.
"""


async def _get_host(request: Request) -> Host:
    """Return the services of this host's daemon.

    Raise Forbidden if the caller is restricted to a tenant and the route does not filter its reply by tenant.
    """
    tenant = caller_of(request).tenant
    if tenant is not None and not getattr(request.scope["endpoint"], FOR_TENANTS, False):
        raise Forbidden(f"a token that is restricted to tenant '{tenant}' cannot use this API route")
    host: Host = request.app.state.host
    return host


HostDep = Annotated[Host, Depends(_get_host)]
"""A dependency that provides the services of this host's daemon."""


async def _get_inventory(request: Request, tenant: TenantDep) -> ObservedService | TenantScope:
    inventory: ObservedService = request.app.state.host.inventory
    return tenant or inventory


InventoryDep = Annotated[ObservedService | TenantScope, Depends(_get_inventory)]
"""A dependency that provides the topologies and objects that the caller is allowed to see."""


async def _get_token_service(request: Request) -> TokenService:
    tokens: TokenService = request.app.state.tokens
    return tokens


TokensDep = Annotated[TokenService, Depends(_get_token_service)]


async def _get_thread_limiter(request: Request) -> CapacityLimiter:
    limiter: CapacityLimiter = request.app.state.waiting
    return limiter


WaitingDep = Annotated[CapacityLimiter, Depends(_get_thread_limiter)]


async def in_thread[T](limiter: CapacityLimiter, call: Callable[[], T]) -> T:
    """Run a blocking function in a worker thread, and return its result.

    If the request is cancelled, this coroutine stops waiting. The thread continues until the function returns
    or reaches its own timeout.
    """
    return await anyio.to_thread.run_sync(call, limiter=limiter, abandon_on_cancel=True)
