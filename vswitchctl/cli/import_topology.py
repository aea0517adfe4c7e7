"""The `import` commands, which create a topology file from libvirt's configuration or from a graph file."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from vswitchctl.cli.common import context
from vswitchctl.cli.common.context import JsonOption, OutOption
from vswitchctl.cli.common.output import PRINTS_YAML, note_line, print_document, print_findings
from vswitchctl.cli.common.output_file import replace_file
from vswitchctl.errors import UserError, VswitchctlError

if TYPE_CHECKING:
    from vswitchctl.model.topology import Topology

PlugOption = Annotated[
    bool,
    typer.Option(
        "--plug",
        help=(
            "Add an Open vSwitch bridge on each host, and move the VMs' NICs to it. The new bridge is linked "
            "to their Linux bridges, such as br0 and virbr0. With several hosts, VLANs are linked directly."
        ),
    ),
]

import_app = typer.Typer(help="Create a topology file from libvirt's configuration or from a graph file.")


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
    name: Annotated[str, typer.Option("--name", help="The name of the new topology.")] = "discovered",
    tenant: Annotated[
        str, typer.Option("--tenant", help="The tenant that owns all imported nodes and networks.")
    ] = "local",
    all_hosts: Annotated[
        bool,
        typer.Option(
            "--all-hosts", help="Import from the daemons of all hosts, and write one file for all hosts."
        ),
    ] = False,
    plug: PlugOption = False,
    json: JsonOption = False,
) -> None:
    """Create a topology file from libvirt's configuration.

    The file describes the domains and networks that are defined in libvirt. The file also describes the
    bridges and physical LANs of the host. Applying the file changes nothing, unless you use --plug.
    """
    from vswitchctl.model.topology import Topology
    from vswitchctl.vms.importing.linux_bridges import plug_single_host

    with context.client(ctx) as client:
        if not all_hosts:
            found = client.one("GET", "/vms:discover", Topology, name=name, tenant=tenant)
            topology, notes = plug_single_host(found) if plug else (found, ())
            _write_topology(topology, output, json)
            for note in notes:
                note_line(note)
            return
        hosts = [host.name for host in client.hosts()]
    parts: dict[str, Topology] = {}
    missing = []
    for host in hosts:
        try:
            with context.client(ctx, host) as client:
                parts[host] = client.one("GET", "/vms:discover", Topology, name=name, tenant=tenant)
        except VswitchctlError as error:
            missing.append(f"host '{host}' was not imported: {error.message}")
    if not parts:
        raise UserError(
            "; ".join(missing) or "the daemon knows no hosts",
            "to check the hosts, run: vswitchctl show hosts",
        )
    _merge_and_write(parts, name, output, json, plug=plug)
    for note in missing:
        note_line(note)


@import_app.command("hosts")
def import_hosts(
    files: Annotated[
        list[Path],
        typer.Argument(
            metavar="FILE...",
            readable=False,
            help=(
                "The topology files to merge, one for each host. Create each file on its host with "
                "'vswitchctl import libvirt --name HOST'. The topology name in each file becomes the "
                "name of that host."
            ),
        ),
    ],
    output: OutOption = None,
    name: Annotated[str, typer.Option("--name", help="The name of the new topology.")] = "discovered",
    plug: PlugOption = False,
    json: JsonOption = False,
) -> None:
    """Merge the imported files of several hosts into one file.

    Each input file must have been written by 'vswitchctl import libvirt' on one host.
    """
    from vswitchctl.topology.load import load

    parts: dict[str, Topology] = {}
    for file in files:
        part = load(file).require()
        if part.name in parts:
            raise UserError(
                f"the file {file} uses the topology name '{part.name}', which another file already uses",
                (
                    "create each file again, and use the host's name as the topology name: vswitchctl "
                    "import libvirt --name HOST"
                ),
            )
        if part.hosts:
            raise UserError(
                f"the file {file} already describes several hosts",
                "give only files that were written by 'vswitchctl import libvirt --name HOST'",
            )
        parts[part.name] = part
    _merge_and_write(parts, name, output, json, plug=plug)


def _merge_and_write(
    parts: Mapping[str, Topology], name: str, output: Path | None, json: bool, *, plug: bool
) -> None:
    from vswitchctl.vms.importing.hosts import join_hosts

    topology, notes = join_hosts(parts, name, plug=plug)
    _write_topology(topology, output, json)
    for note in notes:
        note_line(note)


@import_app.command("graph")
def import_graph(
    file: Annotated[
        Path,
        typer.Argument(
            metavar="FILE",
            readable=False,
            help=(
                "The graph file to import: GraphML (for example from yEd or Gephi), GML, GEXF, node-link "
                "JSON, or a containerlab or netlab file."
            ),
        ),
    ],
    output: OutOption = None,
    name: Annotated[
        str, typer.Option("--name", help="The name of the new topology. Default: the name of the graph.")
    ] = "",
    tenant: Annotated[
        str,
        typer.Option(
            "--tenant", help="The tenant that owns the namespaces that are created for the graph's hosts."
        ),
    ] = "local",
    json: JsonOption = False,
) -> None:
    """Create a topology file from another program's graph file.

    Each graph node that represents a computer becomes a network namespace. Each graph node that does not
    represent a computer becomes a bridge.

    In yEd, type each node's name into its box, and define properties such as 'cost', 'kind', 'tenant',
    'network' and 'ip' under Edit > Manage Custom Properties. In an Internet Topology Zoo file without costs,
    the link speeds determine them.
    """
    from vswitchctl.topology.formats.graph_import import import_graph

    if output is not None and output.exists() and file.exists() and output.samefile(file):
        raise UserError(
            f"the output file {output} would overwrite the graph file that is being imported",
            "give another file with --output",
        )
    imported = import_graph(file, name=name, tenant=tenant)
    topology = imported.document.require()
    _write_topology(topology, output, json or (output is not None and output.suffix.lower() == ".json"))
    print_findings(imported.document.warnings)
    for note in imported.notes:
        note_line(note)


def _write_topology(topology: Topology, output: Path | None, json: bool) -> None:
    from vswitchctl.topology.formats.networkx_io import dump_json, dump_yaml

    text = dump_json(topology) if json and not PRINTS_YAML.get() else dump_yaml(topology)
    if output is None:
        print_document(text)
    else:
        replace_file(output, text.encode())
