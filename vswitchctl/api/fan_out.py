"""Fan a list request out to all hosts and merge the replies; report hosts that fail.

A list of views that are `OnHost` covers every host, and with `?host=NAME` one: then that host's daemon
answers in this one's place (`api/host_proxy.py`). Requests of other hosts are not fanned out again.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import Future
from functools import partial
from typing import Annotated, Final, Generic, Protocol, TypeVar

import httpx
from fastapi import Depends, Request
from pydantic import ValidationError

from vswitchctl.api.dependencies import caller_of
from vswitchctl.cluster.api_errors import UNREACHABLE, Reply
from vswitchctl.errors import InternalError, NotFound, UserError, VswitchctlError
from vswitchctl.model.state.hosts import Question, StoredHost
from vswitchctl.model.views.common import Counted, OnHost, View
from vswitchctl.plurals import counted
from vswitchctl.time_scale import scaled

HEADER: Final = {
    "description": (
        'The hosts whose data is missing from the list, each with a reason. Example: `"hv2";reason="the '
        'request timed out"`.'
    ),
    "schema": {"type": "string"},
}

SILENCE: Final = scaled(30.0)
"""Timeout of a host's reply in seconds, on top of what the request asks it to wait."""

V = TypeVar("V", bound=View)
T = TypeVar("T")


class Peers(Protocol):
    """Other hosts' daemons. Every method is safe to call from any thread."""

    @property
    def host(self) -> str:
        """This one's name."""

    def known(self) -> Mapping[str, StoredHost]:
        """Every host by name, this one too. Raises Unreachable."""

    def ask_all(
        self, question: Question, hosts: Collection[str] | None = None
    ) -> Mapping[str, Future[Reply]]:
        """Start a request to all other hosts, or to these. Raises Unreachable where these are not known."""

    def ask(self, host: str, question: Question) -> Reply:
        """Raises NotFound, Unreachable, and what the other daemon refuses."""

    def open(self, host: str, question: Question) -> httpx.Response:
        """The answer as a stream. Raises NotFound, Unreachable."""


class Alone:
    """`Peers` of a single host."""

    host = ""

    def known(self) -> Mapping[str, StoredHost]:
        return {}

    def ask_all(
        self, question: Question, hosts: Collection[str] | None = None
    ) -> Mapping[str, Future[Reply]]:
        return {}

    def ask(self, host: str, question: Question) -> Reply:
        raise NotFound(
            f"unknown host '{host}'", "omit the host name, because this daemon knows no other hosts"
        )

    def open(self, host: str, question: Question) -> httpx.Response:
        raise NotFound(
            f"unknown host '{host}'", "omit the host name, because this daemon knows no other hosts"
        )


def peers_of(request: Request) -> Peers:
    peers: Peers = request.app.state.peers
    return peers


def question_of(request: Request, *but: str) -> Question:
    """The same call, for another host. but: parameters that are left out."""
    query = tuple(pair for pair in request.query_params.multi_items() if pair[0] not in but)
    tenant = caller_of(request).tenant
    return Question(
        request.url.path, query, tenant="" if tenant is None else str(tenant), seconds=SILENCE + waits(query)
    )


def waits(query: Sequence[tuple[str, str]]) -> float:
    """Seconds that a request asks to wait."""
    texts = [value for name, value in query if name in ("wait", "window", "timeout")]
    return sum(float(text) for text in texts if re.fullmatch(r"[0-9]{1,4}(\.[0-9]*)?", text))


def is_of_one(request: Request) -> bool:
    """Whether a request is about one host: it names one, or comes from another host."""
    return bool(caller_of(request).host) or "host" in request.query_params


async def _everywhere(request: Request) -> bool:
    return not is_of_one(request)


EverywhereDep = Annotated[bool, Depends(_everywhere)]
"""Whether all hosts are asked about, not one."""


class Elsewhere(Generic[V]):
    """The other hosts' part of a list. The constructor starts the requests."""

    def __init__(self, request: Request, view: type[V]) -> None:
        self._peers = peers_of(request)
        self._view = view
        self._replies: Mapping[str, Future[Reply]] = {}
        self._unknown: VswitchctlError | None = None
        if issubclass(view, OnHost) and not is_of_one(request):
            try:
                self._replies = self._peers.ask_all(question_of(request, "limit", "cursor"))
            except VswitchctlError as error:  # the intent database was never seen: what is here, is shown
                self._unknown = error

    def with_own(self, own: Callable[[], Sequence[V]]) -> tuple[list[V], dict[str, str]]:
        """The merged views, and host -> why its views are missing. Blocks. Raises what `settled` does."""
        parts = {self._peers.host: outcome(lambda: located(own(), self._peers.host))}
        for host, reply in self._replies.items():
            parts[host] = outcome(partial(parsed, reply, self._view))
        there, missing = settled(parts, self._peers.host)
        views = [view for part in there.values() for view in part]
        if self._unknown is not None:
            missing["*"] = self._unknown.message
        return summed(views), missing


def located(views: Sequence[V], host: str) -> Sequence[V]:
    """The views of this host, with its name filled in."""
    if not host or not views or not isinstance(views[0], OnHost):
        return views
    return [view.model_copy(update={"host": host}) for view in views]


def parsed(reply: Future[Reply], view: type[V]) -> list[V]:
    """Wait for the views of a host.

    Raises its errors, Unreachable, and InternalError where its version of vswitchctl has another form of
    them.
    """
    try:
        return [view.model_validate_json(line) for line in reply.result().lines()]
    except ValidationError as error:
        raise InternalError(
            "the reply of the host has a format that this version of vswitchctl cannot read "
            f"({counted(error.error_count(), 'validation error')})"
        ) from error


def outcome(call: Callable[[], T]) -> T | VswitchctlError:
    """The result of a call, or the VswitchctlError that it raised."""
    try:
        return call()
    except VswitchctlError as error:
        return error


def settled(parts: Mapping[str, T | VswitchctlError], own: str) -> tuple[dict[str, T], dict[str, str]]:
    """The partial result: replies sorted by host, and host -> why its reply is missing.

    An object of one host is NotFound on the others, which is no failure. Raises this host's UserError about
    the request itself; where all hosts fail, the most specific error; NotFound where no host has the object.
    """
    failed = {host: part for host, part in parts.items() if isinstance(part, VswitchctlError)}
    absent = {host for host, error in failed.items() if isinstance(error, NotFound)}
    wrong = {host: error for host, error in failed.items() if isinstance(error, UserError)}
    if own in wrong and own not in absent:
        raise wrong[own]
    if len(failed) == len(parts):
        telling = next((error for host, error in wrong.items() if host not in absent), None)
        if telling is not None or own not in absent or len(absent) == len(parts):
            raise telling or failed[own]
    there = {host: part for host, part in sorted(parts.items()) if not isinstance(part, VswitchctlError)}
    return there, {host: error.message for host, error in failed.items() if host not in absent}


def summed(views: list[V]) -> list[V]:
    """Add up the counters that several hosts have of the same object."""
    if not views or not isinstance(views[0], Counted):
        return views
    found: dict[tuple[object, ...], V] = {}
    for view in views:
        key = tuple(getattr(view, name) for name in view.identity)  # type: ignore[attr-defined]
        found[key] = found[key].plus(view) if key in found else view  # type: ignore[attr-defined]
    return list(found.values())


def unreachable(missing: Mapping[str, str], request: Request) -> dict[str, str]:
    """The header that names missing hosts. Tenants get no reasons, which contain addresses of hosts."""
    if not missing:
        return {}
    said = (
        _text(host) if caller_of(request).tenant is not None else f"{_text(host)};reason={_text(reason)}"
        for host, reason in missing.items()
    )
    return {UNREACHABLE: ", ".join(said)}


def _text(text: str) -> str:
    """RFC 9651 section 3.3.3: printable ASCII in quotes, which JSON escapes in the same way."""
    return json.dumps(re.sub(r"[^ -~]", "?", text))
