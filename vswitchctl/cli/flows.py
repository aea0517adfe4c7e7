"""The `flows` command, which lists the OpenFlow flows with their purpose and hit counters."""

import sys
from collections.abc import Iterable, Iterator, Sequence
from enum import StrEnum
from itertools import groupby
from typing import Annotated, Any

import typer

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import (
    console,
    note_line,
    print_document,
    print_json,
    print_lines,
    print_table,
    print_text,
    print_views,
)
from vswitchctl.errors import UserError
from vswitchctl.runtime.app_lines import EARLIER_RUN, describe_lines
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.model.views.flows import FlowView

MAX_COUNTED = 10_000
"""The `flows` command counts at most this many of the flows that `--limit` omits.

Counting all flows would be slow on a large switch.
"""

_COLUMNS = ("PRIO", "PACKETS", "PER SECOND", "FLOW", "FOR")
"""The headings of the cells that `_flow_row` returns."""


class Source(StrEnum):
    OBSERVED = "observed"
    DESIRED = "desired"
    DIFF = "diff"


class Sort(StrEnum):
    TABLE = "table"
    PACKETS = "packets"
    BYTES = "bytes"
    RATE = "rate"
    AGE = "age"


class Form(StrEnum):
    WORDS = "words"
    OFCTL = "ofctl"


def flows(
    ctx: typer.Context,
    bridge: complete.BridgeArgument = None,
    table: Annotated[
        list[str] | None,
        typer.Option(
            help=(
                "Show only the flows in this table, given by name or number. Separate several tables with "
                "commas, or repeat the option."
            ),
            autocompletion=complete.tables,
        ),
    ] = None,
    topology: complete.TopologyOption = None,
    tenant: complete.TenantOption = None,
    network: complete.NetworkOption = None,
    port: Annotated[
        list[str] | None,
        typer.Option(
            help=(
                "Show only the flows of this endpoint (such as web1:eth0), link or device. You can repeat "
                "this option."
            ),
            autocompletion=complete.ports,
        ),
    ] = None,
    host: complete.HostOption = None,  # The option's callback records the host for all requests.
    entity: Annotated[
        str | None,
        typer.Option(help="Show only the flows of this topology object, such as 'interfaces/web1:eth0'."),
    ] = None,
    acl: Annotated[
        str | None,
        typer.Option(
            help="Show only the flows of this ACL, given as NAME or TOPOLOGY/NAME.",
            autocompletion=complete.acls,
        ),
    ] = None,
    rule: Annotated[
        int | None,
        typer.Option(
            min=0,
            help="Show only the flows of the ACL rule with this number. The first rule has the number 1.",
        ),
    ] = None,
    cookie: Annotated[
        str | None,
        typer.Option(help="Show only the flows with this OpenFlow cookie, given as VALUE or VALUE/MASK."),
    ] = None,
    match: Annotated[
        list[str] | None,
        typer.Option(
            "--match",
            metavar="FIELD=VALUE",
            help=(
                "Show only the flows that would match a packet with this field value, such as "
                "ip_dst=10.1.0.5. You can repeat this option."
            ),
        ),
    ] = None,
    packet: Annotated[
        str | None,
        typer.Option(
            "--packet",
            metavar="HEADERS",
            help=(
                "Show only the flows that a packet with these headers could hit, such as "
                "'tcp,ip_dst=10.1.0.5,tcp_dst=80'. An omitted field can have any value, so add in_port or "
                "network to shorten the list."
            ),
        ),
    ] = None,
    source: Annotated[
        Source,
        typer.Option(
            "--source",
            help=(
                "Choose which flows to list: 'observed' lists the flows in the switch, 'desired' lists the "
                "flows compiled from the topologies, and 'diff' lists the differences."
            ),
        ),
    ] = Source.OBSERVED,
    sort: Annotated[
        Sort,
        typer.Option(
            help=(
                "Sort the flows by table and priority, by packets, bytes or packet rate (highest first), "
                "or by age (newest first)."
            )
        ),
    ] = Sort.TABLE,
    limit: Annotated[int | None, typer.Option(min=1, help="The maximum number of flows to list.")] = None,
    window: Annotated[
        float | None,
        typer.Option(
            "--window",
            min=0.01,
            max=60,
            metavar="SECONDS",
            help="Measure the packet rates over this many seconds.",
        ),
    ] = None,
    fields: Annotated[
        str | None,
        typer.Option(
            help="Print only these comma-separated fields, such as table,words,packets,entity,source."
        ),
    ] = None,
    form: Annotated[
        Form,
        typer.Option(
            "--format",
            help=(
                "The output format: 'words' describes each flow in words, and 'ofctl' uses the syntax of "
                "ovs-ofctl dump-flows."
            ),
        ),
    ] = Form.WORDS,
    json: JsonOption = False,
) -> None:
    """List the OpenFlow flows.

    The list shows the counters of each flow, and the line of the topology file or app that it comes from.
    """
    query = {
        "bridge": bridge,
        "table": table,
        "topology": topology,
        "tenant": tenant,
        "network": network,
        "port": port,
        "entity": entity,
        "acl": acl,
        "rule": rule,
        "cookie": cookie,
        "match": match,
        "packet": packet,
        "source": source.value,
        "sort": sort.value,
        "limit": limit,
        "window": window,
        "fields": fields,
    }
    if json and form is Form.OFCTL:
        raise UserError("--format ofctl cannot be combined with --json", "omit one of the two options")
    with context.client(ctx) as client:
        if form is Form.OFCTL:
            text = client.send("GET", "/flows", None, {**query, "format": "ofctl"}).decode()
            print_document(text)
            if len(text.splitlines()) == limit:
                _note_omitted(client, query)
            return
        views = client.list("/flows", FlowView, **query)
        _print_flows(views, fields, sort, json)
        if len(views) == limit and not json:
            _note_omitted(client, query)


def _note_omitted(client: Client, query: dict[str, Any]) -> None:
    """Print a note with the number of flows that `--limit` has omitted, if any."""
    limit = query["limit"]
    # Repeat the query with a higher limit, in its cheapest form: one field, no sorting and no rates.
    count_query = {
        **query,
        "limit": limit + MAX_COUNTED,
        "fields": "priority",
        "sort": "none",
        "window": None,
    }
    omitted = len(client.get_json("/flows", **count_query)) - limit
    if omitted <= 0:
        return
    if omitted == 1:
        amount = "1 more flow"
    elif omitted == MAX_COUNTED:
        amount = f"at least {omitted:,} more flows"
    else:
        amount = f"{omitted:,} more flows"
    sys.stdout.flush()  # The note goes to standard error, and must appear after the flows.
    note_line(f"because of --limit {limit}, the output omits {amount}")


def _print_flows(views: tuple[FlowView, ...], fields: str | None, sort: Sort, json: bool) -> None:
    if json:
        selected_fields = None if fields is None else {name.strip() for name in fields.split(",")}
        print_json([view.model_dump(mode="json", include=selected_fields) for view in views])
    elif fields is not None:
        names = [name.strip() for name in fields.split(",") if name.strip()]
        print_table([name.upper() for name in names], (_field_cells(view, names) for view in views))
    elif sort is Sort.TABLE:
        _print_by_table(views)
    else:
        print_views(
            ("BRIDGE", "TABLE", *_COLUMNS),
            ((view.bridge, view.table, *_flow_row(view)) for view in views),
            views,
        )


def _field_cells(view: FlowView, names: Sequence[str]) -> list[str]:
    values = (getattr(view, name) for name in names)
    return ["" if value is None else str(value) for value in values]


def _flow_row(view: FlowView) -> tuple[str, str, str, str, str]:
    rate = "" if view.packets_per_second is None else f"{view.packets_per_second:g}"
    return str(view.priority), str(view.packets), rate, _format_flow(view), _format_origin(view)


def _format_flow(view: FlowView) -> str:
    return f"{view.drift}: {view.words}" if view.drift else view.words


def _format_origin(view: FlowView) -> str:
    """Describe the topology object that a flow implements, such as 'shop/acls/web rule 3 (web.yaml:31)'."""
    if view.earlier_run:
        return EARLIER_RUN
    rule = f" rule {view.rule}" if view.rule else ""
    source = f" ({view.source})" if view.source else ""
    return describe_lines(view.installed_by) or f"{view.entity or view.cookie}{rule}{source}"


def _print_by_table(views: Sequence[FlowView]) -> None:
    """Print one section for each OpenFlow table of each bridge.

    If the flows come from several hosts, each heading also names the host.
    """
    if not views:
        console(err=True).print("no flows")
        return
    is_terminal = console().is_terminal
    several_hosts = len({view.host for view in views}) > 1
    sections = groupby(views, key=lambda view: (view.host, view.bridge, view.table))
    for (host, bridge, table), table_flows in sections:
        title = f"{host} {bridge} {table}" if several_hosts else f"{bridge} {table}"
        if is_terminal:
            print_text(title)
            print_table(_COLUMNS, map(_flow_row, table_flows))
        else:
            # Print plain text, because the Rich library takes 0.2 ms per line and there may be 100,000 flows.
            print_lines((title, *_plain_lines(table_flows)))


def _plain_lines(views: Iterable[FlowView]) -> Iterator[str]:
    for view in views:
        rate = "" if view.packets_per_second is None else f" {view.packets_per_second:g}/s"
        comment = f"{counted(view.packets, 'packet')}{rate}, {_format_origin(view)}"
        yield f"  {view.priority:5} {_format_flow(view)}  # {comment}"
