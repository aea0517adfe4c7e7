"""Load topology files to send to the daemon.

A topology can be written as a Python script. Only the CLI executes the script, never the daemon.
"""

import os
from contextlib import suppress
from pathlib import Path

from vswitchctl.api_client.transport import YamlFile
from vswitchctl.cli.common.output import print_findings, progress
from vswitchctl.cli.warning_text import finding_lines
from vswitchctl.errors import Unreachable, UserError
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.model.views.plan import PlanView
lazy from vswitchctl.model.views.topology import TopologyDocument
lazy from vswitchctl.topology.accepted_findings import without_accepted
lazy from vswitchctl.topology.document import Document
lazy from vswitchctl.topology.load import load

MAX_YAML_BYTES = 16 * 2**20
"""The maximum size in bytes of a YAML topology file that the CLI uploads for the daemon to parse.

The value is a copy of `MAX_BYTES` in topology/loading/marked_data.py, because importing that module is slow.
"""


def load_file(file: Path) -> Document:
    """Load a topology file with its errors and warnings. Raise UserError if the path is a directory."""
    if file.is_dir():
        raise UserError(f"{file} is a directory", "give the path of a topology file instead")
    with progress("checking the file"):
        return load(file, run_python=True)


def plan_file(
    client: Client, file: Path, *, flows: bool = False, impact: bool = False, verbose: bool = False
) -> tuple[TopologyDocument | YamlFile, PlanView]:
    """Send a topology file to the daemon, and return the topology and the planned changes.

    The daemon parses YAML files, because its cache makes it faster than the CLI. If the daemon is unreachable
    or too old, the CLI parses the file.
    """
    yaml_file = read_yaml_file(file)
    if yaml_file is not None:
        try:
            plan = client.plan(yaml_file, flows=flows, impact=impact)
        except (Unreachable, UserError) as error:
            # Only these exact classes mean "unreachable" or "too old". A subclass is a real refusal.
            if type(error) not in (Unreachable, UserError):
                raise
        else:
            print_findings(finding_lines(plan.findings, plan.finding_details, verbose=verbose))
            return yaml_file, plan
    loaded = load_file(file)
    document = TopologyDocument(topology=loaded.require(), sources=loaded.sources)
    findings = loaded.warnings
    try:
        plan = client.plan(document, flows=flows, impact=impact, file=file)
        findings = without_accepted(findings, plan)
    finally:
        print_findings(finding_lines(map(str, findings), findings, verbose=verbose))
    return document, plan


def read_yaml_file(file: Path) -> YamlFile | None:
    """Return a YAML file for the daemon to parse and store, or None if `read_document` must read the file."""
    if file.suffix.lower() in (".yaml", ".yml") and file.is_file() and file.stat().st_size <= MAX_YAML_BYTES:
        with suppress(OSError):
            return YamlFile(os.fsencode(file).decode(errors="replace"), file.read_bytes())
    return None


def read_document(file: Path) -> TopologyDocument:
    """Return the topology in a file, and print warnings on standard error.

    If the file is invalid, raise InvalidTopology with all errors.
    """
    document = load_file(file)
    topology = document.require()
    print_findings(document.warnings)
    return TopologyDocument(topology=topology, sources=document.sources)
