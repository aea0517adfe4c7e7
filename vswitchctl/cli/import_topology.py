"""import: write a topology file of what libvirt runs, or of a graph of another program."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import JsonOption, OutOption
from vswitchctl.cli.common.output import note_line, print_document, print_findings
from vswitchctl.errors import UserError, VswitchctlError

if TYPE_CHECKING:
    from vswitchctl.model.topology import Topology

PlugOption = Annotated[
    bool, typer.Option("--plug", help="Of several hosts: with a bridge on each, and the NICs linked to it.")
]

import_app = typer.Typer(help="Create a topology file from libvirt or from a graph file.")


def register(app: typer.Typer) -> None:
    app.add_typer(import_app, name="import")


@import_app.callback(invoke_without_command=True)
def choose(ctx: typer.Context) -> None:
    if ctx.invoked_subcommand is None:
        print_document(ctx.get_help())


@import_app.command("libvirt")
def import_libvirt(
    ctx: typer.Context,
    output: OutOption = None,
    name: Annotated[str, typer.Option("--name", help="The topology's name.")] = "discovered",
    tenant: Annotated[str, typer.Option("--tenant", help="The tenant of all nodes and networks.")] = "local",
    all_hosts: Annotated[
        bool, typer.Option("--all-hosts", help="Ask the daemons of all hosts, for one file.")
    ] = False,
    plug: PlugOption = False,
    json: JsonOption = False,
) -> None:
    """Write libvirt's domains, networks, bridges and physical LANs as a topology file with an empty plan."""
    from vswitchctl.model.topology import Topology

    if plug and not all_hosts:
        raise UserError("--plug is for the file of several hosts", "add --all-hosts")
    with context.client(ctx) as client:
        if not all_hosts:
            _write(client.one("GET", "/vms:discover", Topology, name=name, tenant=tenant), output, json)
            return
        hosts = [host.name for host in client.hosts()]
    parts: dict[str, Topology] = {}
    missing = []
    for host in hosts:
        try:
            with context.client(ctx, host) as client:
                parts[host] = client.one("GET", "/vms:discover", Topology, name=name, tenant=tenant)
        except VswitchctlError as error:
            missing.append(f"host '{host}' is left out: {error.message}")
    if not parts:
        raise UserError("; ".join(missing) or "no host is known", "vswitchctl show hosts")
    _join(parts, name, output, json, plug=plug)
    for note in missing:
        note_line(note)


@import_app.command("hosts")
def import_hosts(
    files: Annotated[
        list[Path],
        typer.Argument(metavar="FILE...", readable=False, help="A host's file has its name, by --name HOST."),
    ],
    output: OutOption = None,
    name: Annotated[str, typer.Option("--name", help="The topology's name.")] = "discovered",
    plug: PlugOption = False,
    json: JsonOption = False,
) -> None:
    """Join the files that `import libvirt` wrote on several hosts into one."""
    from vswitchctl.topology.load import load

    parts: dict[str, Topology] = {}
    for file in files:
        part = load(file).require()
        if part.name in parts:
            raise UserError(
                f"{file}: another file has the name '{part.name}', too",
                "write each with the name of its host: vswitchctl import libvirt --name HOST",
            )
        if part.hosts:
            raise UserError(
                f"{file}: it is of several hosts already",
                "name files that 'vswitchctl import libvirt --name HOST' wrote",
            )
        parts[part.name] = part
    _join(parts, name, output, json, plug=plug)


def _join(parts: Mapping[str, Topology], name: str, output: Path | None, json: bool, *, plug: bool) -> None:
    from vswitchctl.vms.import_hosts import join_hosts

    topology, notes = join_hosts(parts, name, plug=plug)
    _write(topology, output, json)
    for note in notes:
        note_line(note)


@import_app.command("graph")
def import_graph(
    file: Annotated[
        Path,
        typer.Argument(
            metavar="FILE",
            readable=False,
            help="GraphML (yEd, Gephi, ...), GML, GEXF, node-link JSON, or a file of containerlab or netlab.",
        ),
    ],
    output: OutOption = None,
    name: Annotated[str, typer.Option("--name", help="The topology's name; by default the graph's.")] = "",
    tenant: Annotated[str, typer.Option("--tenant", help="The owner of hosts.")] = "local",
    json: JsonOption = False,
) -> None:
    """Write a graph of another program as a topology: its nodes as bridges, and hosts as namespaces."""
    from vswitchctl.topology.formats.graph_import import import_graph

    if output is not None and output.exists() and file.exists() and output.samefile(file):
        raise UserError(f"{output} is the graph itself", "name another file for --output")
    imported = import_graph(file, name=name, tenant=tenant)
    topology = imported.document.require()
    _write(topology, output, json or (output is not None and output.suffix.lower() == ".json"))
    print_findings(imported.document.warnings)
    for note in imported.notes:
        note_line(note)


def _write(topology: Topology, output: Path | None, json: bool) -> None:
    from vswitchctl.topology.formats.networkx_io import dump_json, dump_yaml

    text = (dump_json if json else dump_yaml)(topology)
    if output is None:
        print_document(text)
    else:
        output.write_text(text, encoding="utf-8")
