"""Collect a list of objects, such as bridges, from all hosts, and report the hosts that fail.

Only one host is queried if the request has `?host=NAME` or comes from another daemon.
"""

import json
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import replace
from functools import partial
from typing import Annotated, Final, Protocol

import httpx
from fastapi import Depends, Request
from pydantic import ValidationError

from vswitchctl.api.dependencies import caller_of
from vswitchctl.cluster.daemons.api_errors import Reply
from vswitchctl.cluster.daemons.planned_absence import PlannedAbsence
from vswitchctl.cluster.database.known_members import KnownMembers
from vswitchctl.errors import InternalError, NotFound, UserError, VswitchctlError
from vswitchctl.model.state.hosts import PeerRequest, StoredHost
from vswitchctl.model.views.api_requests import ABSENT_HOSTS_HEADER, UNREACHABLE_HOSTS_HEADER
from vswitchctl.model.views.common import Counted, OnHost, View
from vswitchctl.runtime.plurals import counted
from vswitchctl.runtime.time_scale import scaled

MISSING_HOSTS_HEADER_SCHEMAS: Final = {
    UNREACHABLE_HOSTS_HEADER: {
        "description": (
            'The hosts whose data is missing from the list, each with a reason. Example: `"hv2";reason="the '
            'request timed out"`.'
        ),
        "schema": {"type": "string"},
    },
    ABSENT_HOSTS_HEADER: {
        "description": 'The hosts that the list omits because they are off for maintenance, such as `"hv2"`.',
        "schema": {"type": "string"},
    },
}

MERGED_HEADER: Final = "Vswitchctl-Merged"
"""A daemon sends this header when it requests the other hosts' items to merge them into one list.

A host that receives the header can skip loading the whole database.
"""

PEER_REPLY_TIMEOUT: Final = scaled(30.0)
"""The timeout in seconds for another host's reply.

If the request has a parameter such as `wait`, the value of that parameter is added to the timeout.
"""


Missing = dict[str, VswitchctlError]
"""The reason for each host whose data a reply lacks."""


class Peers(Protocol):
    """A client for the daemons of the other hosts. All methods are thread-safe."""

    @property
    def host(self) -> str:
        """Return the name of the local host."""

    @property
    def members(self) -> KnownMembers | None:
        """Return what this host has saved about the members of its cluster."""

    def known(self) -> Mapping[str, StoredHost]:
        """Return all hosts by name, including the local host.

        Raise Unreachable if the list of hosts cannot be read from the cluster database.
        """

    def registered(self) -> Mapping[str, StoredHost]:
        """Return all hosts by name, without reading which topology versions the other hosts have applied."""

    def ask_all(
        self, question: PeerRequest, hosts: Collection[str] | None = None
    ) -> Mapping[str, Future[Reply]]:
        """Start a request to each host in `hosts`, or by default to all remote hosts.

        Raise Unreachable if the list of hosts cannot be read from the cluster database.
        """

    def ask(self, host: str, question: PeerRequest) -> Reply:
        """Send a request to one host, and return the reply.

        Raise NotFound if the host is unknown, and Unreachable if the host does not reply. If the host's
        daemon refuses the request, raise the error that the daemon returned.
        """

    def open(self, host: str, question: PeerRequest) -> httpx.Response:
        """Send a request to one host, and return the reply as a stream.

        Raise NotFound if the host is unknown, and Unreachable if the host does not reply.
        """


class Alone:
    """A stub cluster client for a standalone daemon, which has no other hosts to query."""

    host = ""
    members = None

    def known(self) -> Mapping[str, StoredHost]:
        return {}

    def registered(self) -> Mapping[str, StoredHost]:
        return {}

    def ask_all(
        self, question: PeerRequest, hosts: Collection[str] | None = None
    ) -> Mapping[str, Future[Reply]]:
        return {}

    def ask(self, host: str, question: PeerRequest) -> Reply:
        raise NotFound(
            f"unknown host '{host}'", "omit the host name, because this daemon knows no other hosts"
        )

    def open(self, host: str, question: PeerRequest) -> httpx.Response:
        raise NotFound(
            f"unknown host '{host}'", "omit the host name, because this daemon knows no other hosts"
        )


def peers_of(request: Request) -> Peers:
    peers: Peers = request.app.state.peers
    return peers


def question_of(request: Request, *omitted: str) -> PeerRequest:
    """Copy a request for sending to another host, without the query parameters named in `omitted`."""
    query = tuple((name, value) for name, value in request.query_params.multi_items() if name not in omitted)
    tenant = caller_of(request).tenant
    return PeerRequest(
        request.url.path,
        query,
        tenant="" if tenant is None else str(tenant),
        seconds=PEER_REPLY_TIMEOUT + waits(query),
    )


def waits(query: Sequence[tuple[str, str]]) -> float:
    """Return the total waiting time in seconds that a request's query parameters specify."""
    texts = [value for name, value in query if name in ("wait", "window", "timeout")]
    return sum(float(text) for text in texts if re.fullmatch(r"[0-9]{1,4}(\.[0-9]*)?", text))


def is_of_one(request: Request) -> bool:
    """Return whether a request concerns only one host.

    This is true if the request has a `host` parameter or comes from another host's daemon.
    """
    return bool(caller_of(request).host) or "host" in request.query_params


async def _covers_all_hosts(request: Request) -> bool:
    return not is_of_one(request)


EverywhereDep = Annotated[bool, Depends(_covers_all_hosts)]
"""A FastAPI dependency that tells a route whether the request is for all hosts."""


class Elsewhere[V: View]:
    """Collects a list from the other hosts, and merges it with the local list.

    The constructor starts the remote requests, so they run while `with_own` reads the local items.
    """

    def __init__(self, request: Request, view: type[V]) -> None:
        self._peers = peers_of(request)
        self._view = view
        self._replies: Mapping[str, Future[Reply]] = {}
        self._host_list_error: VswitchctlError | None = None
        has_position = "after" in request.query_params  # Each host numbers the lines of its log by itself.
        if issubclass(view, OnHost) and not is_of_one(request) and not has_position:
            peer_request = replace(question_of(request, "limit", "cursor"), headers={MERGED_HEADER: "true"})
            try:
                self._replies = self._peers.ask_all(peer_request)
            except VswitchctlError as error:
                # The host list could not be read from the database, so return only this host's items.
                self._host_list_error = error

    def with_own(
        self, read_local: Callable[[], Sequence[V]], restrict: Callable[[list[V]], Sequence[V]] = list
    ) -> tuple[list[V], Missing]:
        """Return the merged list items of all hosts, and the error of each host that failed.

        `read_local` reads the local host's items, and `restrict` filters another host's items. Raise an
        error if the request is invalid or if all hosts fail.
        """
        parts = {self._peers.host: outcome(lambda: located(read_local(), self._peers.host))}
        for host, reply in self._replies.items():
            part = outcome(partial(parsed, reply, self._view))
            parts[host] = restrict(part) if isinstance(part, list) else part
        views_by_host, missing = settled(parts, self._peers.host)
        views = [view for part in views_by_host.values() for view in part]
        replying_hosts = len(parts) - len(missing)
        if replying_hosts > 1:
            views = summed(views)
        if self._host_list_error is not None:
            missing["*"] = self._host_list_error  # "*" stands for all other hosts.
        return views, missing


def located[V: View](views: Sequence[V], host: str) -> Sequence[V]:
    """Add the host's name to each list item. Items that are not host-specific stay unchanged."""
    if not host or not views or not isinstance(views[0], OnHost):
        return views
    return [view.model_copy(update={"host": host}) for view in views]


def parsed[V: View](reply: Future[Reply], view: type[V]) -> list[V]:
    """Wait for a host's reply, and parse each line into the model class `view`.

    Raise an error if the request failed or the reply has an incompatible format.
    """
    try:
        return [view.model_validate_json(line) for line in reply.result().lines()]
    except ValidationError as error:
        raise InternalError(
            "the reply of the host has a format that this version of vswitchctl cannot read "
            f"({counted(error.error_count(), 'validation error')})"
        ) from error


def outcome[T](call: Callable[[], T]) -> T | VswitchctlError:
    """Call a function, and return either its result or the VswitchctlError that it raised."""
    try:
        return call()
    except VswitchctlError as error:
        return error


def settled[T](parts: Mapping[str, T | VswitchctlError], local_host: str) -> tuple[dict[str, T], Missing]:
    """Split the hosts' results into replies and errors, both keyed by host name.

    Raise an error if all hosts fail, or if the local host rejects the request. Ignore NotFound from
    individual hosts, because an object may exist on only one host.
    """
    errors = {host: part for host, part in parts.items() if isinstance(part, VswitchctlError)}
    failures = {host: error for host, error in errors.items() if not isinstance(error, NotFound)}
    rejections = {host: error for host, error in failures.items() if isinstance(error, UserError)}
    if local_host in rejections:
        raise rejections[local_host]
    no_host_replied = len(errors) == len(parts)
    if no_host_replied:
        if rejections:
            raise next(iter(rejections.values()))
        # If the local host reports NotFound, the object may still exist on a host that failed.
        local_error = errors.get(local_host)
        if local_error is not None and not (isinstance(local_error, NotFound) and failures):
            raise local_error
        # A planned absence does not fail a command, so it must not turn a misspelt name into an empty list.
        if local_error is not None and all(isinstance(error, PlannedAbsence) for error in failures.values()):
            absences = ", and ".join(error.message for error in failures.values())
            raise NotFound(f"{local_error.message} ({absences})", local_error.remedy)
    replies = {host: part for host, part in sorted(parts.items()) if not isinstance(part, VswitchctlError)}
    return replies, failures


def summed[V: View](views: list[V]) -> list[V]:
    """Add up the counters that the hosts report for each object. The totals have no host name."""
    if not views or not isinstance(views[0], Counted):
        return views
    totals: dict[tuple[object, ...], V] = {}
    for view in views:
        key = tuple(getattr(view, name) for name in view.identity)  # type: ignore[attr-defined]
        if key in totals:
            totals[key] = totals[key].plus(view)  # type: ignore[attr-defined]
        else:
            totals[key] = view.model_copy(update={"host": ""})
    return list(totals.values())


def unreachable(missing: Mapping[str, VswitchctlError], request: Request) -> dict[str, str]:
    """Return the HTTP headers that list the hosts whose data is missing from a reply.

    For a tenant, the headers omit the error messages, because they contain the addresses of hosts.
    """
    entries: dict[str, list[str]] = {}
    for host, error in missing.items():
        entry = _quote_header_string(host)
        if isinstance(error, PlannedAbsence):
            entries.setdefault(ABSENT_HOSTS_HEADER, []).append(entry)
            continue
        if caller_of(request).tenant is None:
            entry += f";reason={_quote_header_string(error.message)}"
        entries.setdefault(UNREACHABLE_HOSTS_HEADER, []).append(entry)
    return {header: ", ".join(items) for header, items in entries.items()}


def _quote_header_string(text: str) -> str:
    """Quote a text as a string for a structured HTTP header (RFC 9651 section 3.3.3).

    Such a string contains only printable ASCII characters, and uses the same escapes as JSON.
    """
    return json.dumps(re.sub(r"[^ -~]", "?", text))
