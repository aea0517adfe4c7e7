"""node: show, add, change or remove one namespace or virtual machine of a running topology."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from vswitchctl.cli.apply import TIMEOUT, finish
from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption, TimeoutOption, WaitOption
from vswitchctl.cli.common.later import import_when_used
from vswitchctl.cli.common.output import print_document, print_json, print_text
from vswitchctl.cli.plan import CHANGES, VerboseOption, show_plan

if TYPE_CHECKING:
    from vswitchctl.model.node_change import NodeDocument

TopologyArgument = Annotated[
    str,
    typer.Argument(
        metavar="TOPOLOGY", help="The name of an applied topology.", autocompletion=complete.topologies
    ),
]
NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="Its name in the topology.")]
FileArgument = Annotated[
    Path,
    typer.Argument(
        metavar="FILE",
        readable=False,
        help="It alone as a topology file has it, with its links; or the topology file: YAML or JSON.",
    ),
]
DryRunOption = Annotated[
    bool, typer.Option("--dry-run", help="Show what would change. Exit code 0: nothing, 2: something.")
]


def register(app: typer.Typer) -> None:
    text = "One namespace or virtual machine of a topology, without the rest."
    commands = typer.Typer(name="node", help=text, no_args_is_help=True)
    commands.command("show")(show)
    commands.command("set")(put)
    commands.command("remove")(remove)
    app.add_typer(commands)


def show(
    ctx: typer.Context, topology: TopologyArgument, name: NameArgument, json: JsonOption = False
) -> None:
    """Print it with its links, as a topology file has them, and the addresses that were chosen for it."""
    import yaml

    with context.client(ctx) as client:
        found = client.node(topology, name)
    if json:
        print_json(found)
    else:
        whole = {"nodes": {name: found["node"]}, "links": found.get("links", [])}
        print_document(yaml.safe_dump(whole, sort_keys=False, default_flow_style=None).rstrip())
        for interface, addresses in found.get("addresses", {}).items():
            print_text(f"# {interface}: {', '.join(addresses)}")


def put(
    ctx: typer.Context,
    topology: TopologyArgument,
    name: NameArgument,
    file: FileArgument,
    dry_run: DryRunOption = False,
    wait: WaitOption = True,
    timeout: TimeoutOption = TIMEOUT,
    verbose: VerboseOption = False,
    json: JsonOption = False,
) -> None:
    """Add it, or put it in place of the present one. Nothing else of the topology is touched.

    An apply of a topology file without it leaves it in place, and says so.
    """
    import_when_used("networkx")
    from vswitchctl.topology.node_file import load_node

    document, source = load_node(file, name)
    _change(ctx, topology, name, document, source, dry_run, timeout if wait else None, json, verbose)


def remove(
    ctx: typer.Context,
    topology: TopologyArgument,
    name: NameArgument,
    dry_run: DryRunOption = False,
    wait: WaitOption = True,
    timeout: TimeoutOption = TIMEOUT,
    verbose: VerboseOption = False,
    json: JsonOption = False,
) -> None:
    """Remove it with its links, where nothing refers to it."""
    _change(ctx, topology, name, None, "", dry_run, timeout if wait else None, json, verbose)


def _change(
    ctx: typer.Context,
    topology: str,
    name: str,
    document: NodeDocument | None,
    source: str,
    dry_run: bool,
    timeout: float | None,
    json: bool,
    verbose: bool,
) -> None:
    with context.apply_client(ctx) as client:
        if not dry_run:
            finish(client, client.change_node(topology, name, document, source=source), timeout, json)
            return
        plan = client.plan_node(topology, name, document)
    print_json(plan) if json else show_plan(plan, verbose=verbose)
    raise typer.Exit(0 if plan.empty else CHANGES)
