"""Assemble the routes and the middleware of the REST API into one ASGI application."""

from typing import Any

from anyio import CapacityLimiter
from fastapi import FastAPI
from fastapi.middleware.gzip import GZipMiddleware
from starlette.routing import BaseRoute

from vswitchctl import __version__
from vswitchctl.api import problems
from vswitchctl.api.dependencies import MAX_WAITING_THREADS
from vswitchctl.api.fan_out import Alone, Peers
from vswitchctl.api.host import Host
from vswitchctl.api.host_proxy import Relay
from vswitchctl.api.middleware.access_control import Guard, calls_of
from vswitchctl.api.middleware.head import HeadAsGet
from vswitchctl.api.middleware.idempotency import IdempotencyKeys
from vswitchctl.api.middleware.priorities import Priorities
from vswitchctl.api.middleware.stream_errors import ReportStreamErrors
from vswitchctl.api.middleware.unknown_names import RefuseUnknownNames
from vswitchctl.api.noun_router import NounRoute
from vswitchctl.api.openapi import TAGS, describe
from vswitchctl.api.routes import (
    acl_audits,
    acl_counters,
    capture,
    connections,
    doctor,
    events,
    flows,
    health,
    history,
    hosts,
    inventory,
    link_holds,
    live_migration,
    maintenance,
    map,
    metrics,
    migration_history,
    nodes,
    operations,
    ping,
    policy,
    probe,
    rule_places,
    single_objects,
    stats,
    tokens,
    topologies,
    topology_text,
    trace,
    traffic,
    verify,
    vm_addresses,
    vms,
    vpn,
    warnings,
)
from vswitchctl.api.routes.events import SharedSubscription
from vswitchctl.api.routes.metrics import ApiMetrics, CountRequests
from vswitchctl.features.conntrack.transfer import TRANSFER_PATH
from vswitchctl.http_server.limits import ApiLimits, BodyLimit
from vswitchctl.pki.tokens import TokenService
from vswitchctl.vms.migration.arrived_vms import MACS_ROUTE
from vswitchctl.web_ui.files import Page

ROUTE_MODULES = (
    map,
    traffic,
    verify,
    topology_text,
    rule_places,
    nodes,
    link_holds,
    topologies,
    history,
    operations,
    hosts,
    maintenance,
    flows,
    acl_counters,
    acl_audits,
    inventory,
    single_objects,
    policy,
    vms,
    vm_addresses,
    vpn,
    live_migration,
    migration_history,
    trace,
    probe,
    ping,
    capture,
    connections,
    health,
    doctor,
    warnings,
    events,
    metrics,
    tokens,
    stats,
)
"""The route modules, in the order in which the OpenAPI document lists them.

`traffic` and `verify` must come before `topologies`, because a route of `topologies` matches their paths.
"""

_ROUTERS = (*(module.router for module in ROUTE_MODULES), metrics.scrape)
ROUTES: tuple[BaseRoute, ...] = tuple(route for router in _ROUTERS for route in router.routes)
"""All routes of the API.

The routes hold no application state, so several FastAPI applications can share them.
"""

MIGRATION_PATHS = (TRANSFER_PATH, MACS_ROUTE)
"""A VM that is paused or has just arrived waits for these routes, so they are urgent and built early."""

MIN_GZIP_BYTES = 1024
"""The minimum size in bytes of a reply that is compressed. A smaller reply is mostly headers."""

GZIP_LEVEL = 1
"""The gzip compression level for replies.

Level 1 shrinks a list to a tenth of its size. A higher level takes twice as long and saves only another 10%
of the compressed size.
"""


class RestApi(FastAPI):
    """A FastAPI application that adds errors, roles and examples to its OpenAPI document."""

    def openapi(self) -> dict[str, Any]:
        if self.openapi_schema is None:
            describe(super().openapi(), calls_of(self))
        return super().openapi()


def create_app(
    host: Host, tokens: TokenService, limits: ApiLimits | None = None, peers: Peers | None = None
) -> FastAPI:
    """Create the application that serves `/api/v1` and `/openapi.json` for one host's daemon.

    `peers` is the client for the daemons of the other hosts.
    """
    app = RestApi(
        routes=list(ROUTES),
        title="vswitchctl",
        version=__version__,
        docs_url=None,  # Swagger UI is disabled because it loads scripts from a third-party server.
        redoc_url=None,
        description=(
            "The REST API of vswitchctl. Use this API to apply virtual network topologies, read their "
            "state and follow changes."
        ),
        openapi_tags=[{"name": name, "description": text} for name, text in TAGS.items()],
    )
    app.state.host = host
    app.state.peers = peers or Alone()
    app.state.waiting = CapacityLimiter(MAX_WAITING_THREADS)
    app.state.tokens = tokens
    app.state.event_subscription = SharedSubscription()
    app.state.metrics = ApiMetrics(host)
    # A request passes through the middleware from the last line to the first.
    app.add_middleware(ReportStreamErrors)
    app.add_middleware(Relay, peers=app.state.peers)
    app.add_middleware(IdempotencyKeys)
    app.add_middleware(RefuseUnknownNames)
    app.add_middleware(BodyLimit)
    app.add_middleware(Priorities, urgent_paths=MIGRATION_PATHS)
    app.add_middleware(Guard, api=app, tokens=tokens, limits=limits or ApiLimits())
    app.add_middleware(GZipMiddleware, minimum_size=MIN_GZIP_BYTES, compresslevel=GZIP_LEVEL)
    app.add_middleware(Page)
    app.add_middleware(CountRequests, requests=app.state.metrics.requests)
    app.add_middleware(HeadAsGet)
    problems.install(app)
    for route in ROUTES:
        if isinstance(route, NounRoute) and route.path in MIGRATION_PATHS:
            route.build()
    return app
