"""Load a topology from a file or a string, and report all errors and warnings with their line numbers."""

from __future__ import annotations

import re
import sys
from collections.abc import Collection
from pathlib import Path as FilePath
from typing import Final, Literal

from vswitchctl.topology.document import Document
from vswitchctl.topology.formats.foreign_attributes import add_import_hint
from vswitchctl.topology.formats.graphml import read_graphml
from vswitchctl.topology.formats.json_source import read_json
from vswitchctl.topology.formats.lab_files import is_lab_file
from vswitchctl.topology.formats.node_link import is_node_link, node_link_data
from vswitchctl.topology.formats.python_source import run_file
from vswitchctl.topology.formats.xml_text import decode_xml
from vswitchctl.topology.formats.yaml_source import read_yaml
from vswitchctl.topology.loading.marked_data import MAX_BYTES, Place, Source, Unreadable, decode
from vswitchctl.topology.validate import StandaloneNodes, assemble

Format = Literal["yaml", "json", "graphml"]

FORMATS: Final[dict[str, Format]] = {".yaml": "yaml", ".yml": "yaml", ".json": "json", ".graphml": "graphml"}

STANDARD_INPUT: Final = ("-", "/dev/stdin")
"""The file names that mean standard input on the command line."""


def load(path: str | FilePath, *, run_python: bool = False) -> Document:
    """Load a topology file. Errors in the file are listed in the result instead of raised.

    The file extension selects the format. A '.py' file is executed only if `run_python` is true. The daemon
    never sets that flag.
    """
    path = FilePath(path)
    source = Source(place_of_file(path))
    if path.suffix.lower() == ".py":
        return run_file(path) if run_python else _refuse_python_file(source)
    text_and_format = read_text(path, source, FORMATS)
    if text_and_format is None:
        return assemble(source)
    text, format = text_and_format
    return load_text(text, format, source.place.file)


def load_text(text: str, format: Format = "yaml", name: str = "topology") -> Document:
    """Load a topology from a string. `name` is used as the file name in messages and source locations."""
    if format == "graphml":
        return assemble(read_graphml(text, name))
    if format != "json":
        return load_yaml(text, name)
    source = read_json(text, name)
    if is_node_link(source.data):
        node_link_data(source)
    elif is_lab_file(source):
        source.data = None
    return assemble(source)


def load_yaml(text: str, name: str, standalone: StandaloneNodes | None = None) -> Document:
    """Load a YAML file, which may refer to the nodes that `standalone` names."""
    source = read_yaml(text, name)
    if is_lab_file(source):
        source.data = None
    return assemble(source, standalone)


def place_of_file(path: FilePath) -> Place:
    return Place("stdin" if str(path) in STANDARD_INPUT else str(path))


def read_text(path: FilePath, source: Source, formats: Collection[str]) -> tuple[str, Format] | None:
    """Return the text and the format of a file, or add an error to `source` and return None.

    `formats` lists the accepted file extensions. If the file has no extension, the format is detected from
    the content.
    """
    suffix = path.suffix.lower()
    if suffix and suffix not in formats:
        *others, last = (*formats, ".py") if formats is FORMATS else formats
        remedy = f"use a file with one of the extensions {', '.join(others)} or {last}"
        if suffix in (".gml", ".gexf"):
            remedy = add_import_hint(remedy, source.place)
        source.error(0, (), f"unknown file format '{path.suffix}'", remedy)
        return None
    try:
        raw = read_bytes(path)
        format = FORMATS[suffix] if suffix else detect_format(raw)
        text = decode_xml(raw, source) if format == "graphml" else decode(raw, source)
        return text, format
    except Unreadable:
        return None
    except OSError as error:
        source.error(
            0, (), f"cannot read the file: {error.strerror or error}", "check the path and its permissions"
        )
        return None


def read_bytes(path: FilePath) -> bytes:
    """Read at most MAX_BYTES + 1 bytes, which is enough to detect an oversized file without loading it."""
    if str(path) in STANDARD_INPUT:
        return sys.stdin.buffer.read(MAX_BYTES + 1)
    with path.open("rb") as file:
        return file.read(MAX_BYTES + 1)


def detect_format(raw: bytes) -> Format:
    """Detect the format of a document from its first bytes."""
    start = re.sub(rb"^\xef\xbb\xbf|^\xff\xfe|^\xfe\xff|[\0\s]+", b"", raw[:1000])
    if start.startswith(b"<"):
        return "graphml"
    return "json" if re.match(rb'\{["}]|\[[{"\]]', start) else "yaml"


def _refuse_python_file(source: Source) -> Document:
    remedy = "load the Python file with the vswitchctl command line, or write the topology as YAML"
    source.error(
        0,
        (),
        "this operation does not accept Python topology files, because it never runs program code",
        remedy,
    )
    return assemble(source)
