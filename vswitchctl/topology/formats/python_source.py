"""Loads a topology by running a Python file that defines the variable `topology`.

The file can contain arbitrary code, so only the command-line tool runs it, with the permissions of the
calling user.
"""

from __future__ import annotations

import runpy
import traceback
from pathlib import Path as FilePath
from typing import Any

from vswitchctl.model.topology import Topology
from vswitchctl.topology.builder import TopologyBuilder
from vswitchctl.topology.document import Document
from vswitchctl.topology.formats.networkx_io import load_networkx, plain
from vswitchctl.topology.loading.marked_data import Place, Source, mark, shown
from vswitchctl.topology.validate import assemble


def run_file(path: FilePath) -> Document:
    """Run a Python file, and load the topology that the file assigns to the variable `topology`.

    The variable must hold a TopologyBuilder, a Topology or a networkx graph.
    """
    source = Source(Place(str(path)))
    # Check that the file is readable, so that a read error is not reported as a Python error.
    path.open("rb").close()
    try:
        names = runpy.run_path(str(path))
    except (Exception, SystemExit) as error:  # noqa: BLE001 - a user's program may raise anything; it is reported
        source.error(
            _find_error_line(error, str(path)),
            (),
            f"the Python program failed: {_describe_exception(error)}",
            "run the file with python3 to see the full traceback",
        )
        return assemble(source)
    if "topology" not in names:
        source.error(
            0,
            (),
            "the Python file does not define a variable named 'topology'",
            "end the file with an assignment such as 'topology = TopologyBuilder(...)...'",
        )
        return assemble(source)
    return document_of(names["topology"], source)


def document_of(value: Any, source: Source) -> Document:
    """Validate a topology that was defined in Python, and return it with its errors and warnings.

    The value may be a TopologyBuilder, a Topology or a networkx graph.
    """
    if isinstance(value, TopologyBuilder):
        return value.document()
    import networkx as nx

    if isinstance(value, nx.Graph):
        return load_networkx(value, source.place.file)
    if isinstance(value, Topology):
        source.data = mark(plain(value), source.place)
    else:
        message = f"the variable 'topology' has the unsupported type {shown(type(value).__name__)}"
        source.error(
            0, (), message, "assign a TopologyBuilder, a Topology or a networkx graph to the variable"
        )
    return assemble(source)


def _describe_exception(error: BaseException) -> str:
    return f"{type(error).__name__}: {shown(str(error), quoted=False)}"


def _find_error_line(error: BaseException, file: str) -> int:
    """Return the line number at which the user's Python file failed, or 0 if the line is unknown."""
    if isinstance(error, SyntaxError) and error.filename == file:
        return error.lineno or 0
    frames = traceback.extract_tb(error.__traceback__)
    return next((frame.lineno or 0 for frame in reversed(frames) if frame.filename == file), 0)
