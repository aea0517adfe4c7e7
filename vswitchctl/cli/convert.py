"""The `convert` command, which writes a topology file in another format."""

from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from vswitchctl.cli.common.context import FileArgument, OutOption
from vswitchctl.cli.common.document import read_document
from vswitchctl.cli.common.output import print_document
from vswitchctl.cli.common.output_file import replace_file
lazy from vswitchctl.topology.formats import networkx_io


class Format(StrEnum):
    YAML = "yaml"
    JSON = "json"
    GRAPHML = "graphml"
    NODE_LINK = "node-link"


def _format_from_suffix(output: Path | None) -> Format:
    """Choose the output format from the file name extension. The default is YAML."""
    suffix = output.suffix.lower() if output is not None else ""
    return {".json": Format.JSON, ".graphml": Format.GRAPHML}.get(suffix, Format.YAML)


def convert(
    file: FileArgument,
    to: Annotated[
        Format | None,
        typer.Option(
            "--to",
            help=(
                "The format to write. Default: the format that matches the suffix of --output, or else yaml."
            ),
        ),
    ] = None,
    output: OutOption = None,
) -> None:
    """Write a topology file in its expanded form, or in another format.

    The command replaces short forms, such as 'hosts: all', with full definitions of bridges, links and
    tenants. Comments are not copied.
    """
    dumps = {
        Format.YAML: networkx_io.dump_yaml,
        Format.JSON: networkx_io.dump_json,
        Format.GRAPHML: networkx_io.dump_graphml,
        Format.NODE_LINK: networkx_io.dump_node_link,
    }
    to = to or _format_from_suffix(output)
    text = dumps[to](read_document(file).topology)
    if output is None:
        print_document(text, markup=to is Format.GRAPHML)
    else:
        replace_file(output, text.encode())
