"""Pagination of the flows of all hosts, host after host; or all of them merged, the busiest first."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain, islice
from typing import NamedTuple

from fastapi import Request

from vswitchctl.api.fan_out import is_of_one, outcome, peers_of, question_of, settled
from vswitchctl.api.pagination import PAGE_MAX, decoded, encoded, strange
from vswitchctl.cluster.api_errors import Reply
from vswitchctl.errors import RetryableError, UserError
from vswitchctl.model.state.hosts import Question
from vswitchctl.model.views.flow_query import FlowPlace, FlowQuery, FlowSort
from vswitchctl.model.views.flows import FlowView

RANKS: dict[FlowSort, Callable[[FlowView], float]] = {
    "packets": lambda view: -view.packets,
    "bytes": lambda view: -view.bytes,
    "rate": lambda view: -(view.packets_per_second or 0.0),
    "age": lambda view: view.age,
}
"""Sort keys to merge the flows of several hosts, each of which has sorted its own."""


Own = Callable[[FlowQuery], Iterator[FlowView]]


class Cursor(NamedTuple):
    """A decoded cursor: the page begins behind this flow of a host. place: None before the host's first."""

    host: str
    place: FlowPlace | None


@dataclass(frozen=True)
class Flows:
    """cursor: of the next page. missing: host -> why its flows are missing."""

    views: Iterator[FlowView]
    cursor: str | None = None
    missing: Mapping[str, str] = field(default_factory=dict)


def flows_of_hosts(request: Request, own: Own, query: FlowQuery, after: Cursor | None) -> Flows:
    """own: gives the flows of this host. Raises what it does, and `settled`."""
    return _Hosts(request, own, query, after).flows()


class _Hosts:
    """One query, fanned out to all hosts."""

    def __init__(self, request: Request, own: Own, query: FlowQuery, after: Cursor | None) -> None:
        self._peers = peers_of(request)
        self._flows = own
        self._after = after
        self._query = query
        self._paged = query.limit is not None and query.limit <= PAGE_MAX and query.sort == "table"
        asked = question_of(request, "cursor", "fields", "format", "limit", "sort")
        self._question = replace(asked, query=(*asked.query, ("sort", query.sort)))
        self._alone = is_of_one(request)

    def flows(self) -> Flows:
        replies = self._ask()
        parts = {host: outcome(partial(_flows, reply)) for host, reply in replies.items()}
        if self._after is None or self._after.host <= self._peers.host:
            parts[self._peers.host] = outcome(lambda: self._own(self._query.limit))
        there, missing = settled(parts, self._peers.host) if parts else ({}, {})
        if self._paged:
            page, cursor = self._page(there)
            return Flows(iter(page), cursor, missing)
        streams = [part.views for part in there.values()]
        rank = RANKS.get(self._query.sort)
        views: Iterator[FlowView] = (
            chain.from_iterable(streams) if rank is None else heapq.merge(*streams, key=rank)
        )
        return Flows(islice(views, self._query.limit), None, missing)

    def _ask(self) -> Mapping[str, Future[Reply]]:
        """Ask the hosts from the one on where the page begins."""
        if self._alone:
            return {}
        hosts = self._peers.known().keys() - {self._peers.host}
        if self._after is None:
            return self._peers.ask_all(self._asked("", self._query.limit), hosts)
        first, later = self._after.host, {host for host in hosts if host > self._after.host}
        replies = dict(self._peers.ask_all(self._asked("", self._query.limit), later))
        if first in hosts:
            replies |= self._peers.ask_all(self._asked(first, self._query.limit), [first])
        return replies

    def _asked(self, host: str, limit: int | None) -> Question:
        """The request for a host, with the cursor where the page begins on it."""
        more = [("limit", str(limit))] if limit is not None else []
        if self._after is not None and self._after.host == host:
            more.append(("cursor", cursor_of(*self._after)))
        return replace(self._question, query=(*self._question.query, *more))

    def _own(self, limit: int | None) -> Flows:
        """The part of this host."""
        here = self._after is not None and self._after.host == self._peers.host
        query = replace(self._query, limit=limit, after=self._after.place if here and self._after else None)
        if not self._paged or limit is None:
            return Flows(self._flows(query))
        found = list(self._flows(replace(query, limit=limit + 1)))
        more = len(found) > limit
        return Flows(
            iter(found[:limit]), cursor_of(self._peers.host, found[limit - 1].place) if more else None
        )

    def _page(self, there: Mapping[str, Flows]) -> tuple[list[FlowView], str | None]:
        """Up to `limit` flows, by host, and the cursor of the next page."""
        found: list[FlowView] = []
        for host, part in there.items():
            views, cursor, left = list(part.views), part.cursor, (self._query.limit or 0) - len(found)
            if len(views) > left:
                views, cursor = self._again(host, left)
            found += views
            if cursor is not None:
                return found, cursor
        return found, None

    def _again(self, host: str, limit: int) -> tuple[list[FlowView], str | None]:
        """Ask a host for fewer flows: it alone can say where the next page begins."""
        if limit == 0:
            return [], cursor_of(host, None)
        if host == self._peers.host:
            part = self._own(limit)
        else:
            try:
                part = _flows(self._peers.ask_all(self._asked(host, limit), [host])[host])
            except RetryableError:  # it went away meanwhile: the next page says so
                return [], cursor_of(host, None)
        return list(part.views), part.cursor


def _flows(reply: Future[Reply]) -> Flows:
    """Wait for the flows of another host."""
    found = reply.result()
    return Flows(map(FlowView.model_validate_json, found.lines()), found.cursor)


def cursor_of(host: str, place: FlowPlace | None) -> str:
    bridge, table, priority, match = place or ("", 0, 0, b"")
    return encoded([host, bridge, table, priority, match.hex()])


def place_of(cursor: str, sort: FlowSort | None) -> Cursor:
    """Raises UserError where it is no cursor of flows."""
    if sort not in (None, "table"):
        raise UserError(
            "pagination with `cursor` works only if the flows are sorted by table",
            "omit the parameter `sort`",
        )
    host, bridge, table, priority, match = decoded(cursor, (str, str, int, int, str))
    try:
        return Cursor(host, (bridge, table, priority, bytes.fromhex(match)) if bridge else None)
    except ValueError:
        raise strange() from None
