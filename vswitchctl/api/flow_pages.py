"""Combine the OpenFlow flows of all hosts into one list.

The list is either paginated host by host, or merged by a sort key such as the packet count.
"""

import heapq
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain, islice
from typing import NamedTuple

from fastapi import Request

from vswitchctl.api.fan_out import Missing, is_of_one, outcome, peers_of, question_of, settled
from vswitchctl.api.pagination import MAX_PAGE_SIZE, decoded, encoded, invalid_cursor_error
from vswitchctl.api.readings import MAX_ITEMS, READINGS, Reading
from vswitchctl.cluster.daemons.api_errors import Reply
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.flow_query import FlowPlace, FlowQuery, FlowSort
from vswitchctl.model.views.flows import FlowView

SORT_KEYS: dict[FlowSort, Callable[[FlowView], float]] = {
    "packets": lambda view: -view.packets,
    "bytes": lambda view: -view.bytes,
    "rate": lambda view: -(view.packets_per_second or 0.0),
    "age": lambda view: view.age,
}
"""The key function for each sort order, used to merge the sorted flow lists of several hosts."""

FLOW_READING_ITEMS = MAX_ITEMS // 8
"""A reading of flows stays encoded and uncounted, so it counts as this many items."""


LocalFlowReader = Callable[[FlowQuery], Iterator[FlowView]]


class Cursor(NamedTuple):
    """A decoded pagination cursor. The page begins after the flow at position `place` on `host`.

    If `place` is None, the page begins with the first flow of the host.
    """

    host: str
    place: FlowPlace | None


@dataclass(frozen=True)
class Flows:
    """The result of a flow query.

    `cursor` points to the next page. `missing` has the error of each host whose flows could not be read.
    """

    views: Iterator[FlowView]
    cursor: str | None = None
    missing: Missing = field(default_factory=dict)


def flows_of_hosts(
    request: Request, read_local: LocalFlowReader, query: FlowQuery, after: Cursor | None
) -> Flows:
    """Return the OpenFlow flows of the requested hosts, starting at the given pagination cursor.

    Raise an error if the query is invalid or if all hosts fail.
    """
    return _FlowFanOut(request, read_local, query, after).flows()


def is_paged(query: FlowQuery) -> bool:
    # Only a list in table order has cursors. A limit above the size of a page turns pagination off.
    return query.limit is not None and query.limit <= MAX_PAGE_SIZE and query.sort == "table"


def merged(streams: Sequence[Iterator[FlowView]], sort: FlowSort) -> Iterator[FlowView]:
    """Merge lists that are sorted by a counter, and concatenate any others."""
    rank = SORT_KEYS.get(sort)
    return chain.from_iterable(streams) if rank is None else heapq.merge(*streams, key=rank)


def fill_page[Source](
    sources: Iterable[Source],
    first_parts: Mapping[Source, Flows],
    read: Callable[[Source, int], Flows],
    size: int,
) -> tuple[list[FlowView], tuple[Source, str] | None]:
    """Fill a page from hosts or queries in turn. `read` gets a limit, and `first_parts` were read beforehand.

    Also return the source at which the next page begins, with its cursor, which is empty for its beginning.
    """
    page: list[FlowView] = []
    for source in sources:
        room = size - len(page)
        part = first_parts.get(source) or read(source, max(room, 1))
        views = list(part.views)
        if views and not room:
            return page, (source, "")
        if len(views) > room:  # Cutting the part short would make its cursor wrong.
            part = read(source, room)
            views = list(part.views)
        page += views
        if part.cursor is not None:
            return page, (source, part.cursor)
    return page, None


class _FlowFanOut:
    """Runs one flow query on all hosts and combines the results."""

    def __init__(
        self, request: Request, read_local: LocalFlowReader, query: FlowQuery, after: Cursor | None
    ) -> None:
        self._peers = peers_of(request)
        self._request = request
        self._read_local = read_local
        self._after = after
        self._query = query
        self._paged = is_paged(query)
        # The request may repeat these parameters, whereas the query has a single value for each.
        values = {"bridge": query.bridge, "port": query.port, "table": query.table, "sort": query.sort}
        peer_request = question_of(request, "cursor", "fields", "format", "limit", "structured", *values)
        parameters = [(name, value) for name, value in values.items() if value is not None]
        self._question = replace(peer_request, query=(*peer_request.query, *parameters))
        self._is_single_host = is_of_one(request)

    def _read_all_hosts(self) -> tuple[dict[str, Flows], Missing]:
        """Return the flows of each host that replied, and the error of each host that failed."""
        replies = self._query_peers()
        flows_or_errors = {
            host: outcome(partial(self._parse_reply, host, reply)) for host, reply in replies.items()
        }
        # Pages follow the order of the host names, so skip this host if the cursor has passed it.
        if self._after is None or self._after.host <= self._peers.host:
            flows_or_errors[self._peers.host] = outcome(lambda: self._read_local_flows(self._query.limit))
        if not flows_or_errors:
            return {}, {}
        return settled(flows_or_errors, self._peers.host)

    def flows(self) -> Flows:
        if self._paged:
            return self._read_page()
        flows_by_host, missing = self._read_all_hosts()
        views = merged([part.views for part in flows_by_host.values()], self._query.sort)
        return Flows(islice(views, self._query.limit), None, missing)

    def _query_peers(self) -> Mapping[str, Future[Reply]]:
        """Request flows from the other hosts. Skip the hosts that come before the pagination cursor."""
        if self._is_single_host:
            return {}
        hosts = self._peers.known().keys() - {self._peers.host}
        # This request goes to several hosts, so it is built for an empty host name.
        request_without_cursor = self._request_for(host="", limit=self._query.limit)
        if self._after is None:
            return self._peers.ask_all(request_without_cursor, hosts)
        cursor_host = self._after.host
        later_hosts = {host for host in hosts if host > self._after.host}
        replies = dict(self._peers.ask_all(request_without_cursor, later_hosts))
        if cursor_host in hosts:
            replies |= self._peers.ask_all(self._request_for(cursor_host, self._query.limit), [cursor_host])
        return replies

    def _request_for(self, host: str, limit: int | None) -> PeerRequest:
        """Build the request for a host's flows. Add the pagination cursor if it points to that host."""
        extra_parameters = [("limit", str(limit))] if limit is not None else []
        if self._after is not None and self._after.host == host:
            extra_parameters.append(("cursor", cursor_of(*self._after)))
        return replace(self._question, query=(*self._question.query, *extra_parameters))

    def _read_local_flows(self, limit: int | None) -> Flows:
        """Return up to `limit` flows of the local host."""
        place = None
        if self._after is not None and self._after.host == self._peers.host:
            place = self._after.place
        query = replace(self._query, limit=limit, after=place)
        if not self._paged or limit is None:
            return Flows(self._read_local(query))
        if place is None:  # Many clients want only the first page, which needs little memory.
            reading = Reading.of(([], self._read_local(replace(query, limit=limit + 1))), 0)
        else:
            query = replace(query, limit=None)
            kept = READINGS.take(self._request, query)
            reading = kept or Reading.of(([], self._read_local(query)), FLOW_READING_ITEMS)
        read_ahead, unread = reading.content
        views = list(islice(chain(read_ahead, unread), limit + 1))
        if len(views) <= limit:
            return Flows(iter(views))
        last_place = views[limit - 1].place
        if place is not None:
            rest = reading._replace(content=(views[limit:], unread))
            READINGS.keep(self._request, replace(query, after=last_place), rest)
        return Flows(iter(views[:limit]), cursor_of(self._peers.host, last_place))

    def _read_page(self) -> Flows:
        """Fill one page. The first page asks all hosts, and a later one only those that it needs."""
        if self._after is None:
            first_parts, missing = self._read_all_hosts()
            hosts = list(first_parts)
        else:
            first_parts, missing = {}, {}
            known = {self._peers.host, *(() if self._is_single_host else self._peers.known())}
            hosts = sorted(host for host in known if host >= self._after.host)
        outcomes: dict[str, Flows | VswitchctlError] = dict(first_parts)

        def read(host: str, limit: int) -> Flows:
            part = outcomes[host] = outcome(partial(self._read_host, host, limit))
            return part if isinstance(part, Flows) else Flows(iter(()))

        page, last = fill_page(hosts, first_parts, read, self._query.limit or 0)
        if outcomes:
            missing |= settled(outcomes, self._peers.host)[1]
        cursor = None if last is None else last[1] or cursor_of(last[0], None)
        return Flows(iter(page), cursor, missing)

    def _read_host(self, host: str, limit: int) -> Flows:
        if host == self._peers.host:
            return self._read_local_flows(limit)
        return self._parse_reply(host, self._peers.ask_all(self._request_for(host, limit), [host])[host])

    def _parse_reply(self, host: str, reply: Future[Reply]) -> Flows:
        """Wait for another host's reply, and return the flows in the reply."""
        response = reply.result()
        return Flows(map(FlowView.model_validate_json, response.lines()), response.cursor)


def cursor_of(host: str, place: FlowPlace | None) -> str:
    """Encode a pagination cursor. An empty bridge name stands for the start of the host's flows."""
    bridge, table, priority, match = place or ("", 0, 0, b"")
    return encoded([host, bridge, table, priority, match.hex()])


def place_of(cursor: str) -> Cursor:
    """Decode a pagination cursor of the flow list. This is the inverse of `cursor_of`.

    Raise UserError if the cursor is invalid.
    """
    host, bridge, table, priority, match = decoded(cursor, (str, str, int, int, str))
    try:
        is_start_of_host = not bridge
        place = None if is_start_of_host else (bridge, table, priority, bytes.fromhex(match))
        return Cursor(host, place)
    except ValueError:
        raise invalid_cursor_error() from None
