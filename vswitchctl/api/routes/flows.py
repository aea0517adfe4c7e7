"""The API routes that list OpenFlow flows in several formats, groups and port counters."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import chain, islice
from typing import Annotated, Literal, NamedTuple

from fastapi import Depends, Query, Request, Response
from fastapi.responses import StreamingResponse

from vswitchctl.api.dependencies import HostDep, TenantDep, WaitingDep, in_thread
from vswitchctl.api.fan_out import MISSING_HOSTS_HEADER_SCHEMAS, unreachable
from vswitchctl.api.flow_unions import flows_of_queries, split_query
from vswitchctl.api.host import Host
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.pagination import (
    LINK_HEADER_SCHEMA,
    MAX_PAGE_SIZE,
    array,
    chunks,
    next_link,
    releasing_gil,
    wants_lines,
)
from vswitchctl.api.roles import access
from vswitchctl.errors import UserError
from vswitchctl.features.controllers.mininet.service import Lab, find_lab
from vswitchctl.model.views.flow_query import FlowQuery, FlowSort, FlowSource
from vswitchctl.model.views.flows import FlowView
from vswitchctl.model.views.switch_stats import FlowGroupView, PortCountersView
from vswitchctl.topology.similar_names import suggest_name

router = noun_router("flows", "/flows")

MAX_RATE_WINDOW = 60.0

MAX_FLOW_LIMIT = 2**31
"""The upper bound of the `?limit=` parameter, which is far more flows than a real switch holds."""

STRUCTURED_FIELDS = frozenset({"match_fields", "action_list"})
"""A reply has these fields only on request, because they make a long list much larger."""

OneBridge = Annotated[str | None, Query(description="Return only the entries of this bridge.")]

Format = Literal["json", "ndjson", "ofctl"]

MEDIA_TYPES: dict[Format, str] = {
    "json": "application/json",
    "ndjson": "application/x-ndjson",
    "ofctl": "text/plain",
}


class FlowParameters(NamedTuple):
    """The parameters of a request to list OpenFlow flows.

    `requested_sort` is None if the client chose no order, whereas `query.sort` always has a value.
    """

    query: FlowQuery
    requested_sort: FlowSort | None
    cursor: str | None
    bridges: list[str]
    ports: list[str]


async def _query(
    bridge: Annotated[
        list[str] | None,
        Query(
            description=(
                "Return only the flows of this bridge. You can repeat this parameter. Default: all bridges "
                "that vswitchctl manages."
            )
        ),
    ] = None,
    table: Annotated[
        list[str] | None,
        Query(
            description=(
                "Return only the flows of this table, given by name or number. Separate several tables "
                "with commas, or repeat this parameter."
            )
        ),
    ] = None,
    topology: Annotated[str | None, Query()] = None,
    tenant: Annotated[
        str | None, Query(description="Return only the flows of this tenant, given as NAME or TOPOLOGY/NAME.")
    ] = None,
    network: Annotated[
        str | None,
        Query(description="Return only the flows of this network, given as NAME or TOPOLOGY/NAME."),
    ] = None,
    port: Annotated[
        list[str] | None,
        Query(
            description=(
                "Return only the flows of this endpoint (such as 'web1:eth0'), link or device. You can "
                "repeat this parameter."
            )
        ),
    ] = None,
    entity: Annotated[
        str | None,
        Query(
            description=(
                "Return only the flows of this topology object, such as 'networks/red-web'. The name "
                "can have the "
                "prefix TOPOLOGY/."
            )
        ),
    ] = None,
    acl: Annotated[
        str | None, Query(description="Return only the flows of this ACL, given as NAME or TOPOLOGY/NAME.")
    ] = None,
    rule: Annotated[
        int | None,
        Query(
            ge=0,
            le=0xFFFF,
            description=(
                "Return only the flows of the ACL rule with this number. The first rule of an ACL is "
                "number 1."
            ),
        ),
    ] = None,
    cookie: Annotated[
        str | None, Query(description="Return only the flows with this cookie, given as VALUE or VALUE/MASK.")
    ] = None,
    match: Annotated[
        list[str] | None,
        Query(
            description=(
                "Return only the flows that would match a packet with this header value, given as "
                "FIELD=VALUE. You can repeat this parameter."
            )
        ),
    ] = None,
    has: Annotated[
        list[str] | None,
        Query(
            description=(
                "Return only the flows that match on this field, such as `tcp_dst`. To select its value "
                "too, add `match`. You can repeat this parameter."
            )
        ),
    ] = None,
    packet: Annotated[
        str | None,
        Query(
            description=(
                "Return only the flows that a packet with these headers hits. Example: "
                "'tcp,ip_dst=10.1.0.5,tcp_dst=80'."
            )
        ),
    ] = None,
    source: Annotated[
        FlowSource,
        Query(
            description=(
                "The set of flows to return. There are three choices: the switch's installed flows, "
                "the topologies' compiled flows, or the differences between these two sets."
            )
        ),
    ] = "observed",
    sort: Annotated[
        FlowSort | None,
        Query(
            description=(
                "The sort order of the flows. The value `none` disables sorting, and the value `table` "
                "sorts by OpenFlow table. Default: `none` for NDJSON, and `table` for the other "
                "formats."
            )
        ),
    ] = None,
    limit: Annotated[
        int | None,
        Query(
            ge=1,
            le=MAX_FLOW_LIMIT,
            description=(
                f"The maximum number of flows to return. With a limit of up to {MAX_PAGE_SIZE}, the reply is "
                "one page, and the `Link` header points to the next page. With a limit above "
                f"{MAX_PAGE_SIZE}, the reply is not divided into pages."
            ),
        ),
    ] = None,
    cursor: Annotated[
        str | None,
        Query(
            description=(
                "The position at which the page starts. Copy this opaque value from the `Link` header of "
                "the previous page."
            ),
            max_length=2048,
        ),
    ] = None,
    window: Annotated[
        float | None,
        Query(
            gt=0,
            le=MAX_RATE_WINDOW,
            description="Measure the traffic rate of each flow over this number of seconds.",
        ),
    ] = None,
) -> FlowParameters:
    query = FlowQuery(
        table=",".join(table) if table else None,
        topology=topology,
        tenant=tenant,
        network=network,
        entity=entity,
        acl=acl,
        rule=rule,
        cookie=cookie,
        match=tuple(match or ()),
        packet=packet,
        source=source,
        sort=sort or "table",
        limit=limit,
        window=window,
        has=tuple(has or ()),
    )
    if cursor is not None and sort not in (None, "table"):
        raise UserError(
            "pagination with `cursor` works only if the flows are sorted by table",
            "omit the parameter `sort`",
        )
    return FlowParameters(query, requested_sort=sort, cursor=cursor, bridges=bridge or [], ports=port or [])


@router.get(
    "",
    operation_id="list_flows",
    response_model=tuple[FlowView, ...],
    responses={
        200: {
            "description": "The list of flows. If you set `fields`, each flow contains only those fields.",
            "headers": {"Link": LINK_HEADER_SCHEMA, **MISSING_HOSTS_HEADER_SCHEMAS},
            "content": {
                "application/x-ndjson": {"schema": {"$ref": "#/components/schemas/FlowView"}},
                "text/plain": {"schema": {"type": "string"}},
            },
        }
    },
)
@access(tenants=True)
async def flows(
    request: Request,
    host: HostDep,
    tenant: TenantDep,
    waiting: WaitingDep,
    asked: Annotated[FlowParameters, Depends(_query)],
    fields: Annotated[
        list[str] | None,
        Query(
            description=(
                "A comma-separated list of the fields to return for each flow. Example: "
                "'table,match,packets'."
            )
        ),
    ] = None,
    format: Annotated[  # The builtin name `format` is needed for `?format=` in the URL.
        Format | None,
        Query(
            description=(
                "The format of the reply. `ndjson` returns one flow per line, and you can also request "
                "this format with the Accept header. `ofctl` returns the format that ovs-ofctl dump-flows "
                "prints and ovs-ofctl add-flows reads."
            )
        ),
    ] = None,
    structured: Annotated[
        bool, Query(description="If true, each flow also has the fields `match_fields` and `action_list`.")
    ] = False,
) -> Response:
    """List the OpenFlow flows, each with the entity, the rule and the file line that produced the flow."""
    query, requested_sort, cursor, bridges, ports = asked
    if format is None:
        format = "ndjson" if wants_lines(request) else "json"
    # By default, a stream of all flows is unsorted, so that it can begin before the last flow is read.
    is_whole_list = query.limit is None and cursor is None
    if requested_sort is None and format == "ndjson" and is_whole_list:
        query = replace(query, sort="none")
    queries = split_query(query, bridges, [host.name_tap(port) for port in ports])
    reply_fields = set(FlowView.model_fields) - STRUCTURED_FIELDS if fields is None else _parse_fields(fields)
    if structured:
        reply_fields |= STRUCTURED_FIELDS

    def answer() -> Response:
        # A tenant's reader hides the flows of other tenants.
        flow_reader = tenant or _find_owner(host, *bridges).flows
        result = flows_of_queries(request, flow_reader.flows, queries, cursor)
        headers = {"Vary": "Accept", **unreachable(result.missing, request)}
        if result.cursor is not None:
            headers |= next_link(request, result.cursor)
        views = result.views
        lines = map(ofctl_line, views) if format == "ofctl" else _serialize_flows(views, reply_fields)
        pieces = array(lines) if format == "json" else (line + "\n" for line in lines)
        return _response(chunks(pieces), MEDIA_TYPES[format], headers)

    return await in_thread(waiting, answer)


@router.get("/groups")
def flow_groups(host: HostDep, bridge: OneBridge = None) -> tuple[FlowGroupView, ...]:
    """List the OpenFlow groups, with their buckets and counters."""
    return _find_owner(host, bridge).switch_stats.groups(bridge)


@router.get("/ports")
def port_counters(host: HostDep, bridge: OneBridge = None) -> tuple[PortCountersView, ...]:
    """List the ports of the bridges, with their packet, byte, drop and error counters."""
    return _find_owner(host, bridge).switch_stats.ports(bridge)


def _find_owner(host: Host, *bridges: str | None) -> Host | Lab:
    """Return the services for these bridges, which may be Mininet's."""
    return find_lab(host.name, host.store.read, *bridges) or host


def _response(parts: Iterator[str], media_type: str, headers: Mapping[str, str]) -> Response:
    """Return a streaming response for a long body, and a plain response for a short body.

    A plain response is cheaper, because each stream needs a thread and 260 kB for compression.
    """
    first_parts = list(islice(parts, 2))
    is_short = len(first_parts) < 2
    if is_short:
        return Response("".join(first_parts), media_type=media_type, headers=headers)
    return StreamingResponse(chain(first_parts, parts), media_type=media_type, headers=headers)


def _parse_fields(fields: list[str]) -> set[str]:
    valid_fields = list(FlowView.model_fields)
    wanted = [name.strip() for name in ",".join(fields).split(",") if name.strip()]
    for name in wanted:
        if name not in valid_fields:
            raise UserError(
                f"flows do not have a field named '{name}'",
                suggest_name(name, valid_fields, "the fields are:") or ", ".join(valid_fields),
            )
    return set(wanted)


def _serialize_flows(views: Iterable[FlowView], reply_fields: set[str]) -> Iterator[str]:
    if reply_fields & STRUCTURED_FIELDS:
        views = map(FlowView.structured, releasing_gil(views))
    return (view.model_dump_json(include=reply_fields) for view in views)


def ofctl_line(view: FlowView) -> str:
    """Format a flow as a line of `ovs-ofctl dump-flows` output.

    `ovs-ofctl add-flows` accepts such a line and ignores its counters.
    """
    timeouts = "".join(
        f" {name}={seconds},"
        for name, seconds in (("idle_timeout", view.idle_timeout), ("hard_timeout", view.hard_timeout))
        if seconds
    )
    flags = "".join(f" {flag}" for flag in view.flags)
    match = f",{view.match}" if view.match else ""
    return (
        f" cookie={view.cookie}, duration={view.age:.3f}s, table={view.table_id}, n_packets={view.packets},"
        f" n_bytes={view.bytes},{timeouts}{flags} priority={view.priority}{match} actions={view.actions}"
    )
