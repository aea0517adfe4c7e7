"""Support the Idempotency-Key header, so that a retried write request runs only once.

A retry gets the current state of the original operation. A refused request can run again, because it changed
nothing.

Each key is valid for only one request, and is forgotten when the daemon exits.
"""

import asyncio
import hashlib
from collections import OrderedDict
from dataclasses import dataclass, field
from http import HTTPStatus
from time import monotonic
from typing import Final, NamedTuple
from urllib.parse import parse_qsl

from fastapi import Request, Response
from starlette.datastructures import Headers
from starlette.exceptions import HTTPException
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from vswitchctl.api.dependencies import in_thread
from vswitchctl.api.middleware.conditional import Condition
from vswitchctl.api.problems import URN, http_problem, problem_response
from vswitchctl.api.write_replies import OPERATION_CALLBACK_KEY, Write
from vswitchctl.errors import NotFound
from vswitchctl.model.views.api_requests import MAX_WRITE_WAIT, READ_ONLY_POST_SUFFIXES
from vswitchctl.model.views.common import Problem
from vswitchctl.model.views.operations import OperationView

IDEMPOTENCY_HEADER: Final = "Idempotency-Key"
"""The name of the request header, as defined in draft-ietf-httpapi-idempotency-key-header."""

MAX_CACHED_KEYS: Final = 256
"""The maximum number of cached idempotency keys. The oldest key is evicted first.

The value matches the size of the daemon's operation history.
"""

KEY_LIFETIME: Final = 24 * 3600.0
"""The lifetime of an idempotency key in seconds.

Clients retry within minutes, so a key that is reused a day later belongs to a different request.
"""

MAX_KEY_LENGTH: Final = 255
"""The maximum length of an idempotency key in characters. A UUID needs 36 characters."""

MAX_CACHED_REPLY_BYTES: Final = 64 * 1024
"""The maximum size in bytes of a cached reply. A typical write reply has a few hundred bytes."""

WRITE_METHODS: Final = frozenset({"POST", "PUT", "PATCH", "DELETE"})


class _Key(NamedTuple):
    """An idempotency key, and a hash of the Authorization header that came with it."""

    caller_hash: bytes
    header_value: str


@dataclass
class _CachedReply:
    """The HTTP response to a request that started no operation. `status` is 0 until the response starts."""

    status: int = 0
    headers: list[tuple[bytes, bytes]] = field(default_factory=list)
    body: bytes = b""

    @property
    def is_cacheable(self) -> bool:
        """Return whether a response was sent, reports success and is small enough to keep."""
        return 0 < self.status < HTTPStatus.BAD_REQUEST and len(self.body) <= MAX_CACHED_REPLY_BYTES


@dataclass
class _StartedOperation:
    """The result of a request that started an operation. A retry gets the operation's current state."""

    id: str


@dataclass
class _Record:
    """The cache entry for one idempotency key.

    `outcome` completes as soon as a retry can be answered. None means that a retry must run the request
    again.
    """

    request_hash: bytes
    created_at: float
    outcome: asyncio.Future[_StartedOperation | _CachedReply | None]


class IdempotencyKeys:
    """ASGI middleware that replays the cached reply if a write repeats an idempotency key.

    Keys are stored separately for each value of the Authorization header. Use an instance from only one event
    loop.
    """

    def __init__(self, app: ASGIApp, kept: int = MAX_CACHED_KEYS, seconds: float = KEY_LIFETIME) -> None:
        self._app = app
        self._max_keys = kept
        self._lifetime = seconds
        self._records: OrderedDict[_Key, _Record] = OrderedDict()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        key = Headers(scope=scope).get(IDEMPOTENCY_HEADER) if scope["type"] == "http" else None
        if (
            key is None
            or scope["method"] not in WRITE_METHODS
            or scope["path"].endswith(READ_ONLY_POST_SUFFIXES)
        ):
            await self._app(scope, receive, send)
            return
        request = Request(scope, receive)
        try:
            body = await request.body()
        except HTTPException as error:
            await http_problem(error)(scope, receive, send)
            return
        if not 0 < len(key) <= MAX_KEY_LENGTH:
            detail = (
                f"the value of the {IDEMPOTENCY_HEADER} header must be 1 to {MAX_KEY_LENGTH} characters long"
            )
            await _refusal(detail, HTTPStatus.BAD_REQUEST)(scope, receive, send)
            return
        authorization = request.headers.get("authorization", "")
        caller_hash = hashlib.blake2b(authorization.encode(), digest_size=16).digest()
        request_hash = _hash_request(scope, request.headers, body)
        await self._execute_once(_Key(caller_hash, key), request_hash, body, scope, receive, send)

    async def _execute_once(
        self, key: _Key, request_hash: bytes, body: bytes, scope: Scope, receive: Receive, send: Send
    ) -> None:
        """Replay the reply to an earlier request with this key, or else run the request.

        If the earlier request leaves no reply, the loop looks again, because a concurrent retry may have
        started in the meantime.
        """
        while (record := self._find_record(key)) is not None:
            if record.request_hash != request_hash:
                detail = (
                    f"the value '{key.header_value}' of the {IDEMPOTENCY_HEADER} "
                    "header was already used for a different request"
                )
                await _refusal(detail, HTTPStatus.UNPROCESSABLE_ENTITY)(scope, receive, send)
                return
            outcome = await asyncio.shield(record.outcome)
            if outcome is not None:
                await _replay_reply(outcome, scope, receive, send)
                return
        await self._execute_and_cache(key, request_hash, body, scope, receive, send)

    def _find_record(self, key: _Key) -> _Record | None:
        """Drop the expired records, and return the record of `key` if there is one."""
        oldest = monotonic() - self._lifetime
        while self._records and next(iter(self._records.values())).created_at < oldest:
            self._records.popitem(last=False)
        return self._records.get(key)

    async def _execute_and_cache(
        self, key: _Key, request_hash: bytes, body: bytes, scope: Scope, receive: Receive, send: Send
    ) -> None:
        record = _Record(request_hash, monotonic(), asyncio.get_running_loop().create_future())
        self._records[key] = record
        while len(self._records) > self._max_keys:
            self._records.popitem(last=False)
        sent = _CachedReply()

        def cache_operation(operation: OperationView) -> None:
            if not record.outcome.done():
                record.outcome.set_result(_StartedOperation(operation.id))

        async def send_and_record(message: Message) -> None:
            if message["type"] == "http.response.start":
                sent.status = message["status"]
                sent.headers = list(message.get("headers", ()))
            elif message["type"] == "http.response.body" and len(sent.body) <= MAX_CACHED_REPLY_BYTES:
                sent.body += message.get("body", b"")
            await send(message)

        try:
            await self._app(
                {**scope, OPERATION_CALLBACK_KEY: cache_operation},
                replay_body(body, receive),
                send_and_record,
            )
        finally:
            # A request that started an operation already has its outcome, from `cache_operation`.
            if not record.outcome.done():
                self._cache_or_forget(key, record, sent)

    def _cache_or_forget(self, key: _Key, record: _Record, reply: _CachedReply) -> None:
        """Keep the reply for retries if possible. Otherwise, free the key so that a retry runs again."""
        if reply.is_cacheable:
            record.outcome.set_result(reply)
            return
        # The record may have been evicted, and the key may belong to a newer request by now.
        if self._records.get(key) is record:
            del self._records[key]
        record.outcome.set_result(None)


def replay_body(body: bytes, receive: Receive) -> Receive:
    """Return an ASGI `receive` function that replays a request body that has already been read."""
    pending = [body]

    async def receive_replayed() -> Message:
        if pending:
            return {"type": "http.request", "body": pending.pop(), "more_body": False}
        return await receive()

    return receive_replayed


def _hash_request(scope: Scope, headers: Headers, body: bytes) -> bytes:
    """Return a hash of a request's method, path, query, preconditions and body.

    The hash ignores the `wait` parameter, because that parameter does not affect what the request changes.
    """
    parameters = parse_qsl(scope["query_string"].decode("latin-1"))
    query = sorted((name, value) for name, value in parameters if name != "wait")
    conditions = (headers.get("if-match", ""), headers.get("if-none-match", ""))
    parts = (scope["method"], scope["path"], repr(query), *conditions)
    return hashlib.blake2b("\0".join(parts).encode() + b"\0" + body, digest_size=32).digest()


async def _replay_reply(
    outcome: _StartedOperation | _CachedReply, scope: Scope, receive: Receive, send: Send
) -> None:
    if isinstance(outcome, _StartedOperation):
        response = await _reply_with_operation(outcome.id, scope)
    else:
        response = Response(outcome.body, outcome.status)
        response.raw_headers = list(outcome.headers)
    response.headers.update({"Idempotent-Replayed": "true"})
    await response(scope, receive, send)


async def _reply_with_operation(operation_id: str, scope: Scope) -> Response:
    """Reply to a retried request with the current state of the original operation.

    If the retry has a `wait` parameter, first wait up to that many seconds for the operation to end.
    """
    request = Request(scope)
    host = request.app.state.host
    waiting = request.app.state.waiting
    try:
        operation = await in_thread(waiting, lambda: host.operations.get(operation_id))
    except NotFound as error:
        detail = (
            f"a request with the same {IDEMPOTENCY_HEADER} header already "
            f"started operation {operation_id}, but the "
            "daemon no longer has a record of that operation"
        )
        return _refusal(detail, HTTPStatus.CONFLICT, error.remedy)
    unconditional = Condition(if_match=None, if_none_match=None)
    write = Write(request, host, waiting, unconditional, _parse_wait(request))
    return await write.answer(lambda: operation)


def _parse_wait(request: Request) -> float | None:
    """Return the `wait` parameter of a retried request, or None if it is missing or invalid.

    FastAPI validated only the original request, and the retry may have a different value.
    """
    wait_text = request.query_params.get("wait", "")
    is_plain_number = wait_text.replace(".", "", 1).isdecimal()
    return min(float(wait_text), MAX_WRITE_WAIT) if is_plain_number else None


def _refusal(
    detail: str, status: HTTPStatus, remedy: str = "use a new idempotency key for each new request"
) -> Response:
    kind = URN + "idempotency-key"
    return problem_response(
        Problem(type=kind, title="idempotency key", status=status, detail=detail, remedy=remedy)
    )
