"""Load a topology from a file or a string, and report all errors and warnings with their line numbers."""

from pathlib import Path as FilePath

from vswitchctl.topology.document import Document
from vswitchctl.topology.formats.graphml import read_graphml
from vswitchctl.topology.formats.input_files import FORMATS, Format, place_of_file, read_file
from vswitchctl.topology.formats.json_source import read_json
from vswitchctl.topology.formats.lab_files import is_lab_file
from vswitchctl.topology.formats.node_link import is_node_link, node_link_data
from vswitchctl.topology.formats.python_source import run_file
from vswitchctl.topology.formats.yaml_source import read_yaml
from vswitchctl.topology.loading.marked_data import Place, Source, Unreadable, decode
from vswitchctl.topology.validate import Reuse, StandaloneNodes, assemble


def load(path: str | FilePath, *, run_python: bool = False) -> Document:
    """Load a topology file. Errors in the file are listed in the result instead of raised.

    The file extension selects the format. A '.py' file is executed only if `run_python` is true. The daemon
    never sets that flag.
    """
    path = FilePath(path)
    source = Source(place_of_file(path))
    if path.suffix.lower() == ".py":
        return run_file(path) if run_python else _refuse_python_file(source)
    try:
        raw, format = read_file(path, source, FORMATS)
    except Unreadable:
        return assemble(source)
    return load_bytes(raw, format, source.place.file)


def load_bytes(raw: bytes, format: Format, name: str) -> Document:
    """Load a topology from the content of a file, in any encoding that its format allows."""
    if format == "graphml":
        return assemble(read_graphml(raw, name))
    source = Source(Place(name))
    try:
        text = decode(raw, source)
    except Unreadable:
        return assemble(source)
    return load_text(text, format, name)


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


def load_yaml(
    text: str, name: str, standalone: StandaloneNodes | None = None, reuse: Reuse | None = None
) -> Document:
    """Load a YAML file. `assemble` describes `standalone` and `reuse`."""
    source = read_yaml(text, name)
    if is_lab_file(source):
        source.data = None
    return assemble(source, standalone, reuse)


def _refuse_python_file(source: Source) -> Document:
    remedy = "load the Python file with the vswitchctl command line, or write the topology as YAML"
    source.error(
        0,
        (),
        "this operation does not accept Python topology files, because it never runs program code",
        remedy,
    )
    return assemble(source)
