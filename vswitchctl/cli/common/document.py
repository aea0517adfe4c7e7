"""Load topology files for the daemon. A Python file is executed here, and never in the daemon."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from vswitchctl.cli.common.output import print_findings
from vswitchctl.cli.common.transport import YamlFile
from vswitchctl.errors import Unreachable, UserError

if TYPE_CHECKING:
    from vswitchctl.cli.common.client import Client
    from vswitchctl.model.views.plan import PlanView
    from vswitchctl.model.views.topology import TopologyDocument
    from vswitchctl.topology.document import Document


SENT_MAX = 16 * 2**20
"""This repeats `MAX_BYTES` of topology/loading/marked_data.py, because importing that module is slow."""


def load_file(file: Path) -> Document:
    """Everything about the file, its errors too. Raises UserError where it is a directory."""
    from vswitchctl.topology.load import load

    if file.is_dir():
        raise UserError(f"{file} is a directory", "give the path of a topology file instead")
    return load(file, run_python=True)


def plan_file(
    client: Client, file: Path, *, flows: bool = False, impact: bool = False
) -> tuple[TopologyDocument | YamlFile, PlanView]:
    """What is to be applied, and its plan; warnings go to standard error.

    The daemon reads a YAML file itself: it knows the former one, and reads only what was edited. Where no
    daemon answers, or an older one, the file is read here, so that its errors are shown anyhow.
    """
    if file.suffix.lower() in (".yaml", ".yml") and file.is_file() and file.stat().st_size <= SENT_MAX:
        with suppress(OSError):
            sent = YamlFile(os.fsencode(file).decode(errors="replace"), file.read_bytes())
            try:
                plan = client.plan(sent, flows=flows, impact=impact)
            except (Unreachable, UserError) as error:
                if type(error) not in (Unreachable, UserError):
                    raise
            else:
                print_findings(plan.findings)
                return sent, plan
    document = read_document(file)
    return document, client.plan(document, flows=flows, impact=impact)


def read_document(file: Path) -> TopologyDocument:
    """The file's topology; warnings go to standard error. Raises InvalidTopology with every error."""
    from vswitchctl.model.views.topology import TopologyDocument

    document = load_file(file)
    topology = document.require()
    print_findings(document.warnings)
    return TopologyDocument(topology=topology, sources=document.sources)
