"""Build the HTTP reply to a request that changes a topology.

The change runs in the background. The client chooses whether the reply waits for the change to finish.
"""

from collections.abc import Callable, Iterable
from functools import partial
from http import HTTPStatus
from typing import Annotated, Any, Final

from anyio import CapacityLimiter
from fastapi import Depends, Query, Request, Response

from vswitchctl.api.dependencies import HostDep, WaitingDep, in_thread
from vswitchctl.api.fan_out import peers_of
from vswitchctl.api.harms import ask_other_hosts, list_unchecked
from vswitchctl.api.host import Host
from vswitchctl.api.middleware.conditional import Condition, ConditionDep, CreationDep
from vswitchctl.api.problems import operation_problem, problem_response
from vswitchctl.api.request_findings import request_findings
from vswitchctl.api.routes.operations import wait_for_end
from vswitchctl.changes.harms.guard import HarmGuard
from vswitchctl.changes.requests import ChangeRequest
from vswitchctl.model.consent import Consent
from vswitchctl.model.views.api_requests import MAX_WRITE_WAIT
from vswitchctl.model.views.operations import OperationState, OperationView
from vswitchctl.runtime.priority import urgent

OPERATION_CALLBACK_KEY: Final = "vswitchctl.begun"
"""The ASGI scope key of a callback that must be called when a request starts an operation.

The idempotency middleware provides the callback, so that a retried request does not start the operation
twice.
"""

Wait = Annotated[
    float | None,
    Query(
        ge=0,
        le=MAX_WRITE_WAIT,
        description="The number of seconds to wait for the operation to finish. If the operation is still "
        "running after this time, the reply has the status 202 and the operation continues.",
    ),
]
Accept = Annotated[
    tuple[str, ...],
    Query(
        description="A harm that you accept for this change. Give the `consent` of a warning in the plan, or "
        "its `code` to accept that harm whatever it hits. Without it, the request fails with the status 409.",
    ),
]
LOCATION: Final = {"Location": {"description": "The URL of the operation.", "schema": {"type": "string"}}}

WRITE_ROUTE_OPTIONS: Final[dict[str, Any]] = {
    "response_model": OperationView,
    "status_code": HTTPStatus.ACCEPTED,
    "responses": {
        200: {"model": OperationView, "description": "The operation finished within `wait` seconds."},
        202: {"description": "The operation has started.", "headers": LOCATION},
    },
}
"""The OpenAPI description of the 200 and 202 replies of the routes that change a topology."""


class Write:
    """An API request that changes a topology, with its HTTP precondition (If-Match) and timeout."""

    def __init__(
        self, request: Request, host: Host, waiting: CapacityLimiter, condition: Condition, wait: float | None
    ) -> None:
        self.host = host
        self.condition = condition
        self._request = request
        self._waiting = waiting
        self._wait = wait
        self._unchecked: tuple[str, ...] = ()

    def expected(self, topology: str) -> int | None:
        """Return the topology version that the client's If-Match or If-None-Match header requires.

        Return 0 if the topology must not exist yet, and None if any version is acceptable.
        """
        return self.condition.expected(self.host, topology)

    def expected_for_entity(self, topology: str) -> int | None:
        """Return the required topology version. `If-None-Match: *` concerns the entity, not its topology."""
        expected = self.expected(topology)
        return None if self.condition.absent and not expected else expected

    def apply(self, asked: ChangeRequest, accept: Iterable[str], **options: Any) -> OperationView:
        """Store a user's change, unless it has a harm that is not accepted. See `TopologyWriter.apply`."""
        ask = partial(ask_other_hosts, peers_of(self._request))
        guard = HarmGuard(self.host.planner, asked, Consent(accept), ask)
        operation = self.host.writer.apply(asked, guard=guard, **options)
        self._unchecked = list_unchecked(guard.warnings)
        return operation

    async def answer(self, start: Callable[[], OperationView]) -> Response:
        """Start a topology change, and return the HTTP reply.

        The status is 200 on success, 502 on failure, and 202 if the reply does not wait for the change to
        finish.
        """
        with urgent():
            operation = await in_thread(self._waiting, start)
        on_started: Callable[[OperationView], None] | None = self._request.scope.get(OPERATION_CALLBACK_KEY)
        if on_started is not None:
            on_started(operation)
        wait = self._wait
        view = await wait_for_end(self.host, self._waiting, operation, wait or 0.0)
        headers = {"Location": str(self._request.app.url_path_for("operation", operation_id=view.id))}
        if wait is not None and view.state is OperationState.FAILED:
            return problem_response(operation_problem(view), headers)
        succeeded = wait is not None and view.state is OperationState.DONE
        findings = (*request_findings(self._request), *self._unchecked)
        return Response(
            view.model_copy(update={"findings": findings, "impact": operation.impact}).model_dump_json(),
            status_code=HTTPStatus.OK if succeeded else HTTPStatus.ACCEPTED,
            media_type="application/json",
            headers=headers,
        )


async def _build_change_request(
    request: Request, host: HostDep, waiting: WaitingDep, condition: ConditionDep, wait: Wait = None
) -> Write:
    return Write(request, host, waiting, condition, wait)


async def _build_create_request(
    request: Request, host: HostDep, waiting: WaitingDep, condition: CreationDep, wait: Wait = None
) -> Write:
    return Write(request, host, waiting, condition, wait)


ChangeDep = Annotated[Write, Depends(_build_change_request)]
CreateDep = Annotated[Write, Depends(_build_create_request)]
"""The FastAPI dependency for write requests that may create an object.

A client can send `If-None-Match: *` to avoid overwriting an existing object.
"""
