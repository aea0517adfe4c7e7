"""Authenticate, authorize and rate-limit API requests, and write the audit log.

Each request is checked before its body is read. A refused request never reaches a route.

The defaults are restrictive, so that a new route cannot expose anything to tenants by accident.

Authentication
--------------
A caller is one of these:
- Root or the daemon's user on the Unix socket is known by the user ID from the kernel (`SO_PEERCRED`), and
  may make all requests.
- A user on the TCP port presents a token over TLS 1.2 or later, and has the permissions of its role. A token
  has the form `vsc_ID_SECRET`.
- Another host presents its client certificate. It has the permissions of a viewer, and may make the requests
  for which a member has stored a grant.

Each listener must say which caller opened a connection, and a connection without one has no permissions. A
daemon that should listen on TCP refuses to start if its certificate is missing, or if other users can read
the private key.

After `sudo`, the kernel reports only root, so the command line and `vswitchctl ui` send the login name in the
header `Vswitchctl-User` for the history and the audit log. The daemon reads it only on the Unix socket and
cannot check it, so root can claim any name.

Keeping viewers out of the operator's way
-----------------------------------------
A daemon that forwards a request names the user's role and token ID in the header `Vswitchctl-Origin`. The
other host counts the request against that token, so the daemon's own requests always have room. Requests for
viewers also have their own threads and connections.

The requests of one tenant run one at a time, and so do the plans, traces and questions about the past of one
viewer token. A viewer's plan compiles in a cache of its own, which is slower but lets the reconcile loop keep
running. Even for a tenant, lists such as the flows read the whole switch. All readers also give way to
changes (see `priorities.py`).

Audit log
---------
The logger `vswitchctl.audit` records every request that needs more than the viewer role, even a refused one,
with the caller, its address and the status of the reply. A request without a valid token causes only a
rate-limited warning in the daemon's log.
"""

import json
import logging
import math
from collections.abc import Callable, Iterator
from contextlib import AbstractAsyncContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from http import HTTPStatus

from fastapi import FastAPI
from starlette.datastructures import Headers, QueryParams
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from vswitchctl.api.dependencies import in_thread
from vswitchctl.api.fan_out import waits
from vswitchctl.api.middleware.sessions import Sessions
from vswitchctl.api.middleware.turns import Turns
from vswitchctl.api.problems import URN, problem_of, problem_response
from vswitchctl.api.roles import Call, Calls
from vswitchctl.errors import Forbidden, VswitchctlError
from vswitchctl.http_server.limits import ApiLimits, Buckets, Slots, site_of, unread
from vswitchctl.http_server.peer import Peer
from vswitchctl.intent.reports.migration_grants import GRANT_HEADER, GrantedRequest
from vswitchctl.model.state.hosts import TENANT_HEADER
from vswitchctl.model.views.api_requests import ACTING, ORIGIN_HEADER, USER_HEADER, USER_NAME
from vswitchctl.model.views.common import Problem
from vswitchctl.model.views.tokens import CALLER, Caller, Role, tenant_name
from vswitchctl.pki.tokens import TokenService
from vswitchctl.runtime.plurals import counted

AUDIT = logging.getLogger("vswitchctl.audit")
_log = logging.getLogger(__name__)

REALM = 'Bearer realm="vswitchctl"'
# These limits keep one unauthenticated client from flooding the log with warnings.
MAX_WARNINGS_PER_SECOND = 0.1
MAX_WARNING_BURST = 3


@dataclass(frozen=True, slots=True)
class Refusal:
    problem: Problem
    headers: dict[str, str] = field(default_factory=dict)

    def response(self, request: Headers) -> ASGIApp:
        return problem_response(self.problem, {**self.headers, **unread(request)})


class Guard:
    """ASGI middleware that authenticates, rate-limits and authorizes each request.

    A request whose ASGI scope has no `Peer` is treated as unauthenticated.
    """

    def __init__(self, app: ASGIApp, api: FastAPI, tokens: TokenService, limits: ApiLimits) -> None:
        self._app = app
        self._api = api
        self._tokens = tokens
        self._calls: Calls | None = None
        self._rates = Buckets(limits.rate, limits.burst)
        self._warning_limiter = Buckets(MAX_WARNINGS_PER_SECOND, MAX_WARNING_BURST)
        self._concurrent = Slots(limits.concurrent)
        self._sessions = Sessions(tokens)
        self._turns = Turns()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan":
            await self._app(scope, receive, send)
            return
        if scope["type"] != "http":
            raise TypeError(f"unsupported ASGI scope: {scope['type']}")
        headers = Headers(scope=scope)
        peer: Peer = scope.get("state", {}).get("peer", Peer())
        identity = self._identify_caller(peer, headers)
        if isinstance(identity, Refusal):
            await identity.response(headers)(scope, receive, send)
            return
        caller: Caller = identity
        call = self._find_call(scope)
        refusal = self._check_limits(caller)
        if refusal is None:
            # Another host is normally a viewer. A grant makes it an operator for this one request.
            if await self._has_grant(caller, call, scope, headers):
                caller = replace(caller, role=Role.OPERATOR)
            refusal = _check_permissions(caller, call)
        if refusal is not None:
            _audit(caller, peer, scope, call, refusal.problem.status)
            await refusal.response(headers)(scope, receive, send)
            return
        scope["state"] = {**scope.get("state", {}), "caller": caller, "call": call}
        send = self._sessions.rechecking(send, caller, peer)
        with self._acting_as(caller, peer):
            async with self._turn(caller, call, scope) as end_turn:

                def on_reply_start(status: int) -> None:
                    end_turn()
                    _audit(caller, peer, scope, call, status)

                await self._app(scope, receive, _watch_reply(send, on_reply_start))

    def _turn(
        self, caller: Caller, call: Call | None, scope: Scope
    ) -> AbstractAsyncContextManager[Callable[[], None]]:
        """Make a request wait until the reply to the previous request of its queue has begun.

        A tenant has one queue for all its requests. A viewer's token has one queue for its POST requests,
        such as plans and traces, and for the routes that are `queued`. Other requests do not wait.

        A forwarded request has its own queue, or two hosts that ask each other would wait for each other.
        The context manager yields a function that lets the next request of the queue start.
        """
        role, token_id = caller.user
        has_viewer_token = role is Role.VIEWER and bool(token_id)
        is_costly = scope["method"] == "POST" or (call is not None and call.access.queued)
        is_queued = caller.tenant is not None or (has_viewer_token and is_costly)
        if not is_queued:
            return nullcontext(lambda: None)
        seconds_to_wait = waits(QueryParams(scope["query_string"]).multi_items())
        queue_owner = caller.tenant or token_id
        return self._turns.taken(f"{queue_owner} {caller.host}", waits=seconds_to_wait > 0)

    def _origin(self, headers: Headers) -> tuple[Role, str] | None:
        """Return the role and the token ID of the user behind another daemon's request.

        The token ID is empty if the token is missing or invalid, so that a caller cannot invent tokens to
        get a fresh rate limit for each.
        """
        role, _, token = headers.get(ORIGIN_HEADER, "").partition(" ")
        if role not in tuple(Role):
            return None
        with suppress(VswitchctlError):
            if token and self._tokens.valid(token):
                return Role(role), token
        return Role(role), ""

    def _identify_caller(self, peer: Peer, headers: Headers) -> Caller | Refusal:
        """Identify the caller by its user ID on the Unix socket, by a host certificate, or by a token."""
        if peer.uid is not None:
            user = headers.get(USER_HEADER, "")
            return Caller(f"user {user}" if USER_NAME.fullmatch(user) else f"uid {peer.uid}", Role.ADMIN)
        if peer.host:
            tenant = headers.get(TENANT_HEADER)
            name = None if tenant is None else tenant_name(tenant)
            return Caller(
                f"host {peer.host}", Role.VIEWER, tenant=name, host=peer.host, origin=self._origin(headers)
            )
        try:
            caller = self._authenticate_token(peer, headers)
            return caller or self._refuse_unauthenticated(peer, has_token="authorization" in headers)
        except VswitchctlError as error:
            return Refusal(problem_of(error), {"Retry-After": "1"} if error.retryable else {})

    async def _has_grant(self, caller: Caller, call: Call | None, scope: Scope, headers: Headers) -> bool:
        """Return whether the caller is a database member that has stored a grant for this request."""
        if not caller.host or call is None or not call.access.members or GRANT_HEADER not in headers:
            return False
        host = self._api.state.host
        request = GrantedRequest(caller.host, host.name, scope["method"], scope["path"])
        is_granted: Callable[[], bool] = partial(host.is_granted, request, headers[GRANT_HEADER])
        with self._concurrent.held(caller.account):
            return await in_thread(self._api.state.waiting, is_granted)

    def _authenticate_token(self, peer: Peer, headers: Headers) -> Caller | None:
        """Return the caller that the bearer token identifies, or None if there is no valid token.

        Raise Unreachable if the daemon has never been able to read the tokens from the database.
        """
        authorizations = headers.getlist("authorization")
        if not peer.address or len(authorizations) != 1:
            return None
        scheme, _, token = authorizations[0].partition(" ")
        return self._tokens.known(token.strip()) if scheme.lower() == "bearer" else None

    def _refuse_unauthenticated(self, peer: Peer, has_token: bool) -> Refusal:
        """Refuse an unauthenticated client with status 401, or with 429 if it exceeds its rate limit.

        `has_token` is true if the request contained an invalid token, and false if it contained no token.
        """
        site = site_of(peer.address) if peer.address else ""
        seconds_until_next_warning = self._warning_limiter.take(site)
        if not seconds_until_next_warning:
            _log.warning(
                "refused a request from %s, because the request has no valid token", site or "an unknown peer"
            )
        retry_after = self._rates.take(f"peer {site}")
        if retry_after:
            return _refuse_too_many_requests(retry_after, self._rates)
        problem = Problem(
            type=URN + "unauthenticated",
            title="unauthenticated",
            status=HTTPStatus.UNAUTHORIZED,
            detail="the token is unknown, revoked or expired"
            if has_token
            else "the request has no API token",
            remedy=(
                "ask an admin to create a token with 'vswitchctl token create', then pass the token with "
                "--token-file FILE"
            ),
        )
        # RFC 6750 section 3 defines the format of the WWW-Authenticate header.
        challenge = f'{REALM}, error="invalid_token"' if has_token else REALM
        return Refusal(problem, {"WWW-Authenticate": challenge})

    def _find_call(self, scope: Scope) -> Call | None:
        if self._calls is None:
            self._calls = calls_of(self._api)
        return self._calls.find(scope["method"], scope["path"])

    def _check_limits(self, caller: Caller) -> Refusal | None:
        """Return a 429 refusal if the caller exceeds its rate or concurrency limit, otherwise None.

        On the Unix socket, root and the daemon's own user have no limits, because these users could stop the
        daemon anyway.
        """
        if not caller.account:
            return None
        retry_after = self._rates.take(caller.account)
        if retry_after:
            return _refuse_too_many_requests(retry_after, self._rates)
        if not self._concurrent.free(caller.account):
            return _refuse_too_many_requests(seconds=1.0, rates=self._rates)
        return None

    @contextmanager
    def _acting_as(self, caller: Caller, peer: Peer) -> Iterator[None]:
        """Publish the caller in the context variables, and hold one of its concurrency slots."""
        name_token = ACTING.set(caller.name)
        caller_token = CALLER.set(caller)
        slot = self._concurrent.held(caller.account) if caller.account else nullcontext()
        try:
            with slot, self._sessions.entered(caller, peer):
                yield
        finally:
            ACTING.reset(name_token)
            CALLER.reset(caller_token)


def calls_of(api: FastAPI) -> Calls:
    """Return all routes of the application, each with the role that the route requires."""
    return Calls(api.router.routes, frozenset({api.openapi_url} if api.openapi_url else ()))


def _refuse_too_many_requests(seconds: float, rates: Buckets) -> Refusal:
    """Build a refusal with the status 429 Too Many Requests (RFC 6585 section 4).

    The RateLimit header (draft-ietf-httpapi-ratelimit-headers) states that the quota is used up, and how long
    the client must wait.
    """
    wait = max(1, math.ceil(seconds))
    problem = Problem(
        type=URN + "too-many-requests",
        title="too many requests",
        status=HTTPStatus.TOO_MANY_REQUESTS,
        detail=(
            "the client sent too many requests at the same time, or exceeded the rate limit of "
            f"{counted(rates.rate, 'request')} per second"
        ),
        remedy=f"try again in {wait} s",
    )
    headers = {
        "Retry-After": str(wait),
        "RateLimit-Policy": rates.policy,
        "RateLimit": f'"calls";r=0;t={wait}',
    }
    return Refusal(problem, headers)


def _check_permissions(caller: Caller, call: Call | None) -> Refusal | None:
    """Return a 403 refusal if the caller's role or tenant forbids the request, otherwise None.

    A request for an unknown route is not refused here, because any caller may learn that a route does not
    exist.
    """
    if call is None:
        return None
    route = f"{call.method} {call.path}"
    if not caller.role.includes(call.role):
        if caller.host:
            remedy = (
                "use an API token, because a client that authenticates with a host certificate has "
                "read-only access"
            )
        else:
            remedy = (
                "ask an admin to create a token with this command: vswitchctl token create --role "
                f"{call.role.value}"
            )
        error = Forbidden(
            (
                f"the request {route} needs the role {call.role.value}, but the caller ({caller.name}) has "
                f"the role {caller.role.value}"
            ),
            remedy,
        )
    elif caller.tenant is not None and not call.access.tenants:
        error = Forbidden(
            (
                f"the caller ({caller.name}) has access only to tenant '{caller.tenant}'. The request "
                f"{route} is refused, because it is not limited to one tenant"
            ),
            (
                "ask an admin to create a token without a tenant restriction: vswitchctl token create "
                "--role viewer"
            ),
        )
    else:
        return None
    return Refusal(problem_of(error))


def _watch_reply(send: Send, on_start: Callable[[int], None]) -> Send:
    """Wrap `send`, so that it calls `on_start` with the HTTP status when the reply begins."""

    async def watched(message: Message) -> None:
        if message["type"] == "http.response.start":
            on_start(message["status"])
        await send(message)

    return watched


def _audit(caller: Caller, peer: Peer, scope: Scope, call: Call | None, status: int) -> None:
    """Write a request and its status to the audit log. Skip requests that need only the viewer role.

    To prevent log injection, the log line omits the query and the headers, and quotes the caller and the
    path.
    """
    if call is not None and call.role is not Role.VIEWER:
        path = json.dumps(scope["path"])
        AUDIT.info(
            "by=%s from=%s %s %s %d", json.dumps(caller.name), peer, scope["method"], path, int(status)
        )
