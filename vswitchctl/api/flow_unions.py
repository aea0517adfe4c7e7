"""List the flows of several bridges or ports, with one query of all hosts for each.

A host knows only its own bridges and ports, so a misspelt name shows only if all hosts refuse its query.
"""

from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from itertools import islice

from fastapi import Request

from vswitchctl.api.fan_out import Missing
from vswitchctl.api.flow_pages import (
    Flows,
    LocalFlowReader,
    fill_page,
    flows_of_hosts,
    is_paged,
    merged,
    place_of,
)
from vswitchctl.api.pagination import decoded, encoded, invalid_cursor_error
from vswitchctl.errors import UserError
from vswitchctl.model.views.flow_query import FlowQuery
from vswitchctl.model.views.flows import FlowView

MAX_QUERIES = 32
"""The most combinations of a bridge and a port in one request, each of which needs a thread."""


def split_query(query: FlowQuery, bridges: Sequence[str], ports: Sequence[str]) -> list[FlowQuery]:
    """Return a copy of a query for each combination of a bridge and a port."""
    queries: list[FlowQuery] = []
    for bridge in _distinct_names(bridges):
        for port in _distinct_names(ports):
            if len(queries) == MAX_QUERIES:
                raise UserError(
                    f"the query has more than {MAX_QUERIES} combinations of a bridge and a port",
                    "divide it into several requests, or filter by topology or network",
                )
            queries.append(replace(query, bridge=bridge, port=port))
    return queries


def _distinct_names(names: Sequence[str]) -> list[str | None]:
    """Return each name once, or else only None, which turns the filter off."""
    return list(dict.fromkeys(names)) if names else [None]


def flows_of_queries(
    request: Request, read_local: LocalFlowReader, queries: Sequence[FlowQuery], cursor: str | None
) -> Flows:
    """Return the flows that match any of the results of `split_query`, starting at a pagination cursor."""
    first = queries[0]
    if len(queries) == 1:
        return _flows_after(request, read_local, first, cursor)
    start, start_cursor = (0, "") if cursor is None else decoded(cursor, (int, str))
    if not 0 <= start < len(queries):
        raise invalid_cursor_error()

    missing: Missing = {}

    def read(number: int, limit: int | None = first.limit) -> Flows:
        after = start_cursor if number == start and start_cursor else None
        part = _flows_after(request, read_local, replace(queries[number], limit=limit), after)
        missing.update(part.missing)
        return part

    numbers = range(start, len(queries))
    parts: dict[int, Flows] = {}
    if cursor is None or not is_paged(first):
        # The queries run together, so that they measure rates in the same window.
        with ThreadPoolExecutor(len(numbers), thread_name_prefix="flows") as pool:
            parts = dict(zip(numbers, pool.map(read, numbers), strict=True))
    if not is_paged(first):
        views = merged([part.views for part in parts.values()], first.sort)
        may_overlap = any(query.port != first.port for query in queries)
        return Flows(islice(_distinct(views) if may_overlap else views, first.limit), None, missing)
    page, last = fill_page(numbers, parts, read, first.limit or 0)
    return Flows(_distinct(page), None if last is None else encoded(last), missing)


def _flows_after(
    request: Request, read_local: LocalFlowReader, query: FlowQuery, cursor: str | None
) -> Flows:
    after = None if cursor is None else place_of(cursor)
    return flows_of_hosts(request, read_local, query, after)


def _distinct(views: Iterable[FlowView]) -> Iterator[FlowView]:
    """Yield each flow once, although it may concern several of the ports."""
    seen = set()
    for view in views:
        identity = view.host, view.bridge, view.table_id, view.priority, view.match
        if identity not in seen:
            seen.add(identity)
            yield view
