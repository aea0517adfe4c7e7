"""The `history` and `rollback` commands, which list and restore earlier versions of a topology."""

import sys
from typing import Annotated, Any

import typer

from vswitchctl.api_client.client import Client, quote_name
from vswitchctl.cli.apply import TIMEOUT, confirm, finish
from vswitchctl.cli.apply_faults import print_faults
from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption, OutOrFormatOption, TimeoutOption, WaitOption, YesOption
from vswitchctl.cli.common.output import (
    note_line,
    print_document,
    print_json,
    print_lines,
    print_table,
    warning_line,
)
from vswitchctl.cli.common.output_file import printed_to
from vswitchctl.cli.common.topology_argument import only_topology
from vswitchctl.cli.history_text import describe_impact, describe_periods, format_time
from vswitchctl.cli.plan import VerboseOption
from vswitchctl.errors import NotFound, UserError
from vswitchctl.runtime.differences import without_none
lazy from vswitchctl.model.views.entities import GenerationView
lazy from vswitchctl.model.views.history import GenerationImpact, TrafficHistory
lazy from vswitchctl.topology.formats.networkx_io import dump_yaml

COLUMNS = ("GENERATION", "WHEN", "KIND", "BY", "SUMMARY")

MAX_LISTED = 50
MAX_COUNTED = 1000
"""The number of history entries to fetch, which is the API's maximum.

The `history` command fetches more entries than it prints, so that it can say how many older entries exist.
"""

NameArgument = Annotated[
    str,
    typer.Argument(
        metavar="NAME",
        help="The name of a topology, which may already have been destroyed.",
        show_default=False,
    ),
]


def _port_option(protocol: str) -> Any:
    return typer.Option(
        min=0,
        max=65535,
        metavar="PORT",
        show_default=False,
        help=f"With --from and --to, ask about {protocol} to this port.",
    )


def register(app: typer.Typer) -> None:
    app.command()(history)
    app.command()(rollback)


def history(
    ctx: typer.Context,
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="NAME", help="The name of a topology. Default: all topologies.", show_default=False
        ),
    ] = None,
    show: Annotated[
        int | None,
        typer.Option(
            "--show",
            metavar="GENERATION",
            min=1,
            help="Print the topology as it was stored in this generation.",
        ),
    ] = None,
    impact: Annotated[
        int | None,
        typer.Option(
            "--impact",
            metavar="GENERATION",
            min=1,
            help="Show the changes of this generation, and the traffic that it has allowed and blocked.",
        ),
    ] = None,
    source: Annotated[
        str | None,
        typer.Option(
            "--from",
            metavar="SOURCE",
            help=(
                "List the periods in which traffic from this source was allowed. Give a node, an interface, "
                "a VM as NETWORK/DOMAIN, an IP address, or 'outside'. The default traffic is a ping."
            ),
            autocompletion=complete.ends,
        ),
    ] = None,
    to: Annotated[
        str | None,
        typer.Option(
            "--to",
            metavar="DESTINATION",
            help=(
                "The destination of that traffic, in the same forms. Give the port as it arrives after "
                "NAT, unless the destination is an address."
            ),
            autocompletion=complete.ends,
        ),
    ] = None,
    tcp: Annotated[int | None, _port_option("TCP")] = None,
    udp: Annotated[int | None, _port_option("UDP")] = None,
    sctp: Annotated[int | None, _port_option("SCTP")] = None,
    icmp: Annotated[bool, typer.Option("--icmp", help="With --from and --to, ask about pings.")] = False,
    verbose: Annotated[
        bool, typer.Option("--verbose", "-v", help="With --impact, do not shorten long lists.")
    ] = False,
    output: OutOrFormatOption = None,
    json: JsonOption = False,
) -> None:
    """List the stored generations of a topology. The list is sorted from oldest to newest.

    If you omit the topology name, the command lists the latest changes of all topologies, including destroyed
    topologies.
    """
    if output is not None and show is None:
        raise UserError("--output FILE saves one generation of a topology", "choose it with --show")
    query = _read_traffic_query(source, to, {"tcp": tcp, "udp": udp, "sctp": sctp}, icmp)
    questions = [question for question in (show, impact, query) if question is not None]
    if len(questions) > 1:
        raise UserError("--show, --impact and --from ask different questions", "give only one of them")
    with printed_to(output), context.client(ctx) as client:
        if name is None and questions:
            name = only_topology(client, destroyed=True)
        if name is None:
            _print_generations(client.changes(None if json else MAX_COUNTED), json=json, of_all=True)
        elif impact is not None:
            _print_impact(client, name, impact, json=json, verbose=verbose)
        elif query is not None:
            _print_periods(client, name, query, json=json)
        elif show is not None:
            _print_document(client, name, show, json=json)
        else:
            _print_generations(client.history(name), json=json, of_all=False)


def _print_document(client: Client, name: str, generation: int, *, json: bool) -> None:
    document = client.generation(name, generation)
    if json:
        print_json(document)
        return
    print_document(dump_yaml(document.topology))


def _print_generations(views: tuple[GenerationView, ...], *, json: bool, of_all: bool) -> None:
    if json:
        print_json(views)
    elif of_all:
        rows = ((view.topology, *_generation_row(view)) for view in views[-MAX_LISTED:])
        print_table(("TOPOLOGY", *COLUMNS), rows)
        if len(views) > MAX_LISTED:
            count = f"{'at least ' if len(views) == MAX_COUNTED else ''}{len(views) - MAX_LISTED:,}"
            changes = "1 older change is" if count == "1" else f"{count} older changes are"
            note_line(
                f"{changes} not shown; to see the full history of a topology, run: vswitchctl history NAME"
            )
    else:
        print_table(COLUMNS, map(_generation_row, views))


def _read_traffic_query(
    source: str | None, to: str | None, ports: dict[str, int | None], icmp: bool
) -> dict[str, Any] | None:
    """Return the parameters of a question about traffic, or None if the options ask none."""
    chosen = without_none(ports)
    if source is None and to is None and not chosen and not icmp:
        return None
    if source is None or to is None:
        raise UserError(
            "the periods of some traffic need its source and its destination", "give --from and --to"
        )
    if len(chosen) + icmp > 1:
        raise UserError(
            "the options select more than one protocol", "give only one of --tcp, --udp, --sctp and --icmp"
        )
    protocol, port = next(iter(chosen.items()), ("icmp", None))
    return {"from": source, "to": to, "protocol": protocol, "port": port}


def _print_impact(client: Client, name: str, generation: int, *, json: bool, verbose: bool) -> None:
    view = client.one("GET", f"/topologies/{quote_name(name)}/history/{generation}/impact", GenerationImpact)
    if json:
        print_json(view)
    else:
        print_lines(describe_impact(view, verbose=verbose))


def _print_periods(client: Client, name: str, query: dict[str, Any], *, json: bool) -> None:
    view = client.one("GET", f"/topologies/{quote_name(name)}/history:traffic", TrafficHistory, **query)
    if json:
        print_json(view)
    else:
        print_lines(describe_periods(view))


def _generation_row(view: GenerationView) -> tuple[str, ...]:
    return str(view.generation), format_time(view.time), view.kind, view.by, _format_summary(view)


def rollback(
    ctx: typer.Context,
    name: NameArgument,
    to: Annotated[
        int | None,
        typer.Option(
            "--to",
            metavar="GENERATION",
            min=1,
            help="The generation to return to. Default: the previous one, or the last confirmed one.",
        ),
    ] = None,
    wait: WaitOption = True,
    yes: YesOption = False,
    timeout: TimeoutOption = TIMEOUT,
    verbose: VerboseOption = False,
    json: JsonOption = False,
) -> None:
    """Return a topology to an earlier generation.

    The command shows the plan, and asks for confirmation before it changes anything.
    """
    with context.client(ctx) as client:
        views = client.history(name)
        number = to if to is not None else _previous_generation(name, views)
        if any(view.generation == number and view.timed_out for view in views):
            warning_line(f"generation {number} was not confirmed in time, and a rollback has no timer")
        confirmed = views[-1].rolls_back_to if views else None
        if confirmed is not None and number > confirmed:
            warning_line(f"generation {number} was never confirmed, and the rollback makes it permanent")
        plan = client.plan(client.generation(name, number))
        confirm(plan, f"Roll '{name}' back to generation {number}?", yes, json, verbose)
        operation = client.rollback(name, number, expected_generation=plan.generation)
        finish(client, operation, timeout if wait else None, json, plan)
        if wait:
            sys.stdout.flush()  # Flush, so that the result appears before the warnings on stderr.
            print_faults(client, name, plan.generation, operation.generation)


def _previous_generation(name: str, views: tuple[GenerationView, ...]) -> int:
    """Return the number of the topology's previous version, which is the default rollback target.

    History entries that record the deletion of the topology are skipped, and so are unconfirmed changes,
    because the rollback ends their timer.
    """
    if views and views[-1].rolls_back_to:
        return views[-1].rolls_back_to
    numbers = [view.generation for view in views if view.kind != "destroy" and not view.current]
    if not numbers:
        raise NotFound(
            f"topology '{name}' has no earlier generation to return to",
            f"to list the generations, run: vswitchctl history {name}",
        )
    return numbers[-1]


def _format_summary(view: GenerationView) -> str:
    if view.confirm_by is None:
        return view.summary
    return f"{view.summary} (will be rolled back at {view.confirm_by.astimezone():%H:%M:%S} unless confirmed)"
