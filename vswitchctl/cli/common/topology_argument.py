"""Resolve a command-line argument that is either the name of a topology or the path of its file."""

import os
import re
from pathlib import Path
from typing import Final

from vswitchctl.errors import InvalidTopology, NotFound, UserError
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.cli.common.document import load_file
lazy from vswitchctl.model.views.inventory import TopologyView
lazy from vswitchctl.topology.formats.input_files import FORMATS, place_of_file, read_file
lazy from vswitchctl.topology.formats.json_source import read_json
lazy from vswitchctl.topology.formats.yaml_source import read_yaml
lazy from vswitchctl.topology.load import load_bytes
lazy from vswitchctl.topology.loading.marked_data import Source, Unreadable, decode

FILE_SUFFIXES: Final = (".yaml", ".yml", ".json", ".graphml", ".py")

NAME_LINE: Final = re.compile(r"""^name:[ \t]+(["']?)([\w.-]+)\1[ \t]*(?:[ \t]#.*)?\r?$""", re.MULTILINE)
"""A pattern that finds the `name:` line of a topology file, as a fallback if the YAML is invalid."""


def may_be_file(text: str) -> bool:
    """Return whether the argument looks like a path, or names a file that exists."""
    if "/" in text or text == "-" or text.lower().endswith(FILE_SUFFIXES):
        return True
    return is_file(text)


def is_file(text: str) -> bool:
    """Return whether the argument names an existing file."""
    return os.path.isfile(text)  # noqa: PTH113 - Path.is_file raises if the directory is not readable.


def topology_name(client: Client, text: str, *, destroyed: bool = False) -> str:
    """Resolve a command-line argument, which is a topology name or a file path, to a topology name.

    Names take precedence over paths. Raise NotFound if the file is missing or has not been applied. With
    `destroyed`, a destroyed topology counts too if its history is still stored.
    """
    if not may_be_file(text):
        return text
    applied = applied_names(client)

    def exists(name: str) -> bool:
        return name in applied or (destroyed and has_history(client, name))

    if exists(text):
        return text
    if text != "-" and not Path(text).exists():
        raise NotFound(
            f"there is no file '{text}', and no topology has that name",
            "check the path, or list the topologies: vswitchctl show topologies",
        )
    name = name_in_file(Path(text))
    if not exists(name):
        raise NotFound(
            f"the file {text} describes the topology '{name}', which is not applied",
            "list the applied topologies: vswitchctl show topologies",
        )
    return name


def only_topology(client: Client, *, destroyed: bool = False) -> str:
    """Return the name of the only topology. Raise UserError if there is none, or more than one.

    With `destroyed`, a topology also counts if its deletion is the latest change of the site, because
    `rollback` is then probably meant to bring it back.
    """
    names = set(applied_names(client))
    if destroyed:
        names.update(view.topology for view in client.changes(1))
    if not names:
        raise UserError("no topology is applied", "to apply one, run: vswitchctl apply FILE")
    if len(names) > 1:
        raise UserError(
            "the command needs the name of a topology, because there are several",
            f"add one of these names: {', '.join(sorted(names))}",
        )
    return names.pop()


def applied_names(client: Client) -> list[str]:
    """Fetch the names of the applied topologies. The daemon replies without querying other hosts."""
    return [view.name for view in client.list("/topologies", TopologyView, host=".")]


def has_history(client: Client, name: str) -> bool:
    """Return whether the daemon stores a version history for an existing or destroyed topology."""
    if "/" in name:
        return False
    try:
        return bool(client.history(name))
    except NotFound:
        return False


def name_in_file(file: Path) -> str:
    """Read the topology's name from a file. Errors elsewhere in a YAML or JSON file are ignored."""
    source = Source(place_of_file(file))
    if file.suffix.lower() == ".py" or file.is_dir():
        return load_file(file).require().name
    try:
        raw, file_format = read_file(file, source, FORMATS)
        if file_format != "graphml":
            name = _declared_name(decode(raw, source), file_format == "json")
            if name is not None:
                return name
    except Unreadable as error:
        raise InvalidTopology(tuple(source.findings)) from error
    document = load_bytes(raw, file_format, source.place.file)
    if document.topology is None:
        first_error = document.errors[0]
        raise UserError(
            f"cannot read the name of a topology from {first_error.place}: {first_error.message}",
            "correct the file, or give the topology's name instead",
        )
    return document.topology.name


def _declared_name(text: str, is_json: bool) -> str | None:
    """Return the `name` value of a topology file, or None if that key is missing or repeated."""
    names = [name for _quote, name in NAME_LINE.findall(text)]
    if len(names) > 1:
        return None
    read = read_json if is_json else read_yaml
    data = read(text, "topology").data
    if data is None:
        return names[0] if names else None
    name = data.get("name") if isinstance(data, dict) else None
    return name if isinstance(name, str) and name else None
