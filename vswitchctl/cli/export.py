"""The `export` command, which prints the file of a topology with all later changes."""

import sys
from pathlib import Path
from typing import Annotated

import typer

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption, OutOrFormatOption
from vswitchctl.cli.common.output import note_line, print_document, print_json, warning_line, write_binary
from vswitchctl.cli.common.output_file import printed_to, replace_file
from vswitchctl.cli.common.topology_argument import only_topology, topology_name
from vswitchctl.errors import UserError
from vswitchctl.runtime.plurals import counted
lazy from vswitchctl.model.views.topology_file import TopologyFileView


def export(
    ctx: typer.Context,
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="NAME",
            help="The name of an applied topology, or the path of its file. Default: the only topology.",
            autocompletion=complete.topologies,
        ),
    ] = None,
    generation: Annotated[
        int | None,
        typer.Option(
            "--generation",
            metavar="GENERATION",
            min=1,
            help="Print the file of this generation. Default: the current generation.",
        ),
    ] = None,
    output: OutOrFormatOption = None,
    json: JsonOption = False,
) -> None:
    """Print the file of a topology, with all later changes.

    The output keeps the comments and the layout of the YAML file that was last applied. Changes from the web
    UI, the REST API and commands such as 'acl set' appear as edits of that file.

    When you delete a rule or a node, the file keeps the comment as a separate line. If a change makes a YAML
    alias differ from the anchor, the file shows the full value in place of the alias.
    """
    with context.client(ctx) as client:
        destroyed = generation is not None
        if name is None:
            name = only_topology(client, destroyed=destroyed)
        view = client.file(topology_name(client, name, destroyed=destroyed), generation)
    if json:
        with printed_to(output):
            print_json(view)
        return
    if output is not None:
        _refuse_loss(output, view)
        replace_file(output, view.text.encode())
    elif sys.stdout.isatty():
        print_document(view.text.removeprefix("\ufeff").replace("\r\n", "\n"))
    else:
        write_binary(view.text.encode())  # A copy must keep the line ends of the file.
    sys.stdout.flush()
    if not view.original:
        warning_line(f"this text is regenerated from the stored topology, and has no comments. {view.reason}")
    if view.standalone_nodes:
        note_line(
            f"the file omits {counted(len(view.standalone_nodes), 'node')} that 'node set' has added; "
            "applying the file keeps such nodes, but cannot create them again. To make the file complete, "
            "copy them into it from 'vswitchctl node show'"
        )


def _refuse_loss(output: Path, view: TopologyFileView) -> None:
    """Raise UserError if the exported text cannot safely replace the output file."""
    if output.suffix.lower() in (".py", ".json", ".graphml"):
        raise UserError(
            f"export writes YAML, but the name {output} stands for another format",
            f"use a name such as {output.with_suffix('.yaml')}, and then 'vswitchctl convert' if necessary",
        )
    if not view.original and output.is_file() and b"#" in output.read_bytes():
        raise UserError(
            f"{output} would lose its comments, because the text must be regenerated. {view.reason}",
            "export to another file, and compare the two",
        )
