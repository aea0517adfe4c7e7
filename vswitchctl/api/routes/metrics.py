"""API routes that export Prometheus metrics and list the top talkers, such as the busiest switch ports."""

from collections.abc import Iterable
from typing import Annotated

from fastapi import Header, Query, Request, Response
from prometheus_client import Counter, Metric
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from vswitchctl.api.dependencies import HostDep, WaitingDep, caller_of, in_thread
from vswitchctl.api.host import Host
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.diagnostics.telemetry.exposition import encode
from vswitchctl.diagnostics.telemetry.metric_families import REQUESTS
from vswitchctl.model.views.tokens import TenantName
from vswitchctl.model.views.top import TopBy, TopView
from vswitchctl.runtime.priority import giving_way

MAX_TOP_WINDOW = 60.0
"""The maximum duration of a traffic measurement in seconds."""

router = noun_router("metrics")
"""The FastAPI router for the traffic statistics under `/api/v1`."""

scrape = noun_router("metrics", below="")
"""The FastAPI router for `/metrics`, which is the path that Prometheus scrapes by default."""


class ApiMetrics:
    """The metrics of the daemon and of the API."""

    def __init__(self, host: Host) -> None:
        self.requests = Counter(REQUESTS.name, REQUESTS.help, REQUESTS.labels, registry=None)
        self._host = host

    def collect(self, tenant: TenantName | None) -> Iterable[Metric]:
        if tenant is not None:
            return self._host.collector.collect_for(tenant)
        return [*self.requests.collect(), *self._host.collector.collect()]


class CountRequests:
    """ASGI middleware that counts requests by method, route and status.

    The route label is the path template instead of the actual path, so the number of label values is bounded.
    """

    def __init__(self, app: ASGIApp, requests: Counter) -> None:
        self._app = app
        self._requests = requests

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return

        async def counted(message: Message) -> None:
            if message["type"] == "http.response.start":
                method = scope["method"] if scope["method"] in _METHODS else ""
                self._requests.labels(method, _template(scope), str(message["status"])).inc()
            await send(message)

        await self._app(scope, receive, counted)


def _template(scope: Scope) -> str:
    """Return the path template of the request's route, or '' if no route matched."""
    return getattr(scope.get("route"), "path", "")


_METHODS = frozenset({"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"})


@scrape.get(
    "/metrics",
    operation_id="scrape_metrics",
    response_class=Response,
    responses={200: {"content": {"text/plain": {"schema": {"type": "string"}}}}},
)
@access(tenants=True)
async def metrics(request: Request, waiting: WaitingDep, accept: Annotated[str, Header()] = "") -> Response:
    """Return the metrics in the Prometheus format. A tenant's token gets only the tenant's traffic.

    The daemon reads the counters of each bridge once per request, and reuses counters that are less than one
    second old.
    """
    api_metrics: ApiMetrics = request.app.state.metrics
    tenant = caller_of(request).tenant
    text, media_type = await in_thread(
        waiting, lambda: encode(giving_way(api_metrics.collect(tenant)), accept)
    )
    return Response(text, media_type=media_type)


@router.get("/top")
async def top(
    host: HostDep,
    waiting: WaitingDep,
    by: Annotated[TopBy, Query(description="The kind of object by which to group the traffic.")] = "port",
    window: Annotated[
        float, Query(gt=0, le=MAX_TOP_WINDOW, description="The length of the measurement in seconds.")
    ] = 1.0,
) -> tuple[TopView, ...]:
    """Measure the traffic for a short time, and list the busiest ports, rules, tenants or bridges."""
    return await in_thread(waiting, lambda: host.counters.top(by, window))
