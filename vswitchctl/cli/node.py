"""The `node` commands, which show, add, change or remove one namespace or VM of an applied topology."""

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, NoReturn

import typer
lazy import yaml

from vswitchctl.cli.apply import TIMEOUT, finish
from vswitchctl.cli.common import context
from vswitchctl.cli.common.complete import TopologyArgument
from vswitchctl.cli.common.context import (
    AcceptOption,
    JsonOption,
    OutOrFormatOption,
    TimeoutOption,
    WaitOption,
)
from vswitchctl.cli.common.list_command import add_list_command
from vswitchctl.cli.common.output import print_document, print_json, print_text
from vswitchctl.cli.common.output_file import printed_to
from vswitchctl.cli.plan import EXIT_CHANGES, VerboseOption, announce_interruptions, show_plan
lazy from vswitchctl.model.document.node_change import NodeDocument
lazy from vswitchctl.model.views.plan import PlanView
lazy from vswitchctl.topology.loading.node_file import load_node

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The name of the node in the topology.")]
FileArgument = Annotated[
    Path,
    typer.Argument(
        metavar="FILE",
        readable=False,
        help=(
            "A YAML or JSON file that defines the node. The file can contain only the node and its links, "
            "or the whole topology."
        ),
    ),
]
DryRunOption = Annotated[
    bool,
    typer.Option(
        "--dry-run",
        help=(
            "Show what would change, but change nothing. The exit code is 0 if there are no changes, and 2 "
            "if there are changes."
        ),
    ),
]


def register(app: typer.Typer) -> None:
    text = "List, show, set or remove the nodes of a topology."
    commands = typer.Typer(name="node", help=text, no_args_is_help=True)
    add_list_command(commands, "nodes", "the nodes")
    commands.command("show")(show)
    commands.command("set")(put)
    commands.command("remove")(remove)
    app.add_typer(commands)


def show(
    ctx: typer.Context,
    topology: TopologyArgument,
    name: NameArgument,
    output: OutOrFormatOption = None,
    json: JsonOption = False,
) -> None:
    """Print one node in the syntax of a topology file.

    The output includes the node's links and its automatically assigned addresses.
    """
    with context.client(ctx) as client:
        reply = client.node(topology, name)
    with printed_to(output):
        if json:
            print_json(reply)
            return
        document = {"nodes": {name: reply["node"]}, "links": reply.get("links", [])}
        print_document(yaml.safe_dump(document, sort_keys=False, default_flow_style=None).rstrip())
        for interface, addresses in reply.get("addresses", {}).items():
            print_text(f"# {interface}: {', '.join(addresses)}")


def put(
    ctx: typer.Context,
    topology: TopologyArgument,
    name: NameArgument,
    file: FileArgument,
    dry_run: DryRunOption = False,
    accept: AcceptOption = None,
    wait: WaitOption = True,
    timeout: TimeoutOption = TIMEOUT,
    verbose: VerboseOption = False,
    json: JsonOption = False,
) -> None:
    """Add or replace one namespace or VM. The rest of the topology is not changed.

    Applying a topology file does not delete a node that you added with 'node set', even if the file omits the
    node. The 'plan' command lists the nodes that stay in the topology because you added them with 'node set'.
    """

    def stored_tenants() -> list[str]:
        with context.client(ctx) as client:
            return list(client.topology(topology).document.tenants)

    document, source = load_node(file, name, stored_tenants)
    _change_node(
        ctx,
        topology,
        name,
        document=document,
        source=source,
        dry_run=dry_run,
        accept=accept or (),
        timeout=timeout if wait else None,
        json=json,
        verbose=verbose,
    )


def remove(
    ctx: typer.Context,
    topology: TopologyArgument,
    name: NameArgument,
    dry_run: DryRunOption = False,
    accept: AcceptOption = None,
    wait: WaitOption = True,
    timeout: TimeoutOption = TIMEOUT,
    verbose: VerboseOption = False,
    json: JsonOption = False,
) -> None:
    """Remove one namespace or VM, and its links, from a topology.

    The command fails if the topology still refers to the node.
    """
    _change_node(
        ctx,
        topology,
        name,
        document=None,
        source="",
        dry_run=dry_run,
        accept=accept or (),
        timeout=timeout if wait else None,
        json=json,
        verbose=verbose,
    )


def _change_node(
    ctx: typer.Context,
    topology: str,
    name: str,
    document: NodeDocument | None,
    source: str,
    dry_run: bool,
    accept: Sequence[str],
    timeout: float | None,
    json: bool,
    verbose: bool,
) -> None:
    with context.client(ctx) as client:
        if not dry_run:
            announced = announce_interruptions(
                lambda: client.plan_node(topology, name, document, brief=True), err=json
            )
            operation = client.change_node(topology, name, document, source=source, accept=accept)
            finish(client, operation, timeout, json, announced)
            return
        plan = client.plan_node(topology, name, document)
    exit_with_plan(plan, json, verbose)


def exit_with_plan(plan: PlanView, json: bool, verbose: bool) -> NoReturn:
    """Print the changes that a dry run found. Exit with code 2 if there are changes, and otherwise with 0."""
    if json:
        print_json(plan)
    else:
        show_plan(plan, verbose=verbose)
    raise typer.Exit(0 if plan.empty else EXIT_CHANGES)
