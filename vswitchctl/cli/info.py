"""The `version` and `schema` commands, which print the version and the JSON Schema of topology files."""

from vswitchctl.cli.common.context import JsonOption, OutOption
from vswitchctl.cli.common.output import print_document, print_json, print_text
from vswitchctl.cli.common.output_file import printed_to
lazy from vswitchctl import __version__
lazy from vswitchctl.topology.schema import json_schema_text


def version(json: JsonOption = False) -> None:
    """Print the version."""
    if json:
        print_json({"version": __version__})
    else:
        print_text(f"vswitchctl {__version__}")


def schema(output: OutOption = None) -> None:
    """Print the JSON Schema of topology files, for editors."""
    with printed_to(output):
        print_document(json_schema_text())
