"""API routes that let an editor fetch a stored topology as YAML, edit it, and parse the edited text."""

from functools import cache, partial
from itertools import chain, count
from typing import Annotated, Any

from fastapi import Query, Response

from vswitchctl.api.dependencies import HostDep
from vswitchctl.api.middleware.conditional import MAX_GENERATION
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.api.topology_validation import stored_standalone_nodes
from vswitchctl.drivers.netlink.host_network import read_host_network
from vswitchctl.model.views.document_findings import DocumentFindingView
from vswitchctl.model.views.entities import ReadTopology, TopologyText
from vswitchctl.model.views.tokens import Role
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.model.views.topology_file import EditedFileView, FileEdits, StarterView, TopologyFileView
from vswitchctl.starter.proposal import propose
from vswitchctl.starter.request import Request, parse_subnet
from vswitchctl.starter.templates import render
from vswitchctl.topology.formats.input_files import FORMATS
from vswitchctl.topology.formats.networkx_io import dump_yaml
from vswitchctl.topology.load import load_text, load_yaml
from vswitchctl.topology.notes import policy_notes
from vswitchctl.topology.schema import json_schema_text

router = noun_router("topologies", "/topologies")

TEXT_MEDIA_TYPE = "text/plain"
"""The media type of YAML replies. Generated API clients can read text/plain but not application/yaml."""

_cached_schema = cache(json_schema_text)


@router.get(":schema", operation_id="get_topology_schema", response_model=dict[str, Any])
def schema() -> Response:
    """Return the JSON Schema of the topology file."""
    return Response(_cached_schema(), media_type="application/json")


@router.get(":starter", operation_id="get_starter_file")
def starter(
    host: HostDep,
    network: Annotated[str, Query(description="The name of the network for VMs.")] = "vms",
    subnet: Annotated[
        str, Query(description="Its IPv4 subnet. Default: one that the host does not use.")
    ] = "",
) -> StarterView:
    """Return the file that `init` would write on this host, under a name that no topology has."""
    taken = {topology.name for topology in host.inventory.topologies()}
    names = chain(["local"], (f"local{number}" for number in count(2)))
    name = next(name for name in names if name not in taken)
    request = Request(name=name, network=network, subnet=parse_subnet(subnet) if subnet else None)
    proposal = propose(request, read_host_network(), host.name, {})
    content = render(proposal, with_schema=False)
    return StarterView(file=f"{name}.yaml", text=content, checks=tuple(proposal.checks))


@router.post(":read", operation_id="read_topology_text")
@access(Role.VIEWER)
def read(text: TopologyText, host: HostDep) -> ReadTopology:
    """Parse the text of a topology file.

    The reply contains the document that the plan and apply requests accept, and each error and warning with
    its line number.
    """
    suffix = text.file[text.file.rfind(".") :].lower() if "." in text.file else ""
    content = text.text.removeprefix("\ufeff")
    file_format = FORMATS.get(suffix, "yaml")
    if file_format == "yaml":
        document = load_yaml(content, text.file, partial(stored_standalone_nodes, host))
    else:
        document = load_text(content, file_format, text.file)
    parsed = (
        TopologyDocument(topology=document.topology, sources=document.sources) if document.topology else None
    )
    findings = DocumentFindingView.of_all(document.findings)
    notes = DocumentFindingView.of_all(policy_notes(document))
    return ReadTopology(document=None if document.errors else parsed, findings=findings, notes=notes)


@router.get(
    "/{topology}:text",
    operation_id="get_topology_text",
    response_class=Response,
    responses={200: {"content": {TEXT_MEDIA_TYPE: {"schema": {"type": "string"}}}}},
)
def text(topology: str, host: HostDep) -> Response:
    """Return a stored topology as a YAML file, without its original comments and without joined VMs."""
    declared = host.inventory.past(topology, host.inventory.stored(topology).generation).topology
    return Response(dump_yaml(declared), media_type=TEXT_MEDIA_TYPE)


@router.get("/{topology}:file", operation_id="get_topology_file")
@access(Role.OPERATOR)
def file(
    topology: str,
    host: HostDep,
    generation: Annotated[
        int | None,
        Query(ge=1, le=MAX_GENERATION, description="The generation. Default: the current generation."),
    ] = None,
    upgrade_keys: Annotated[
        bool,
        Query(
            description=(
                "Include the keys with which an upgrade has kept the defaults of an earlier release. Set "
                "this if you store the text again with `edited`."
            )
        ),
    ] = False,
) -> TopologyFileView:
    """Return the text of the applied YAML file, with its comments and with all later changes.

    If that text is not available, the reply contains regenerated text and the reason.
    """
    return host.files.view(topology, generation, upgrade_keys)


@router.post("/{topology}:edit", operation_id="edit_topology_file")
@access(Role.OPERATOR)
def edit(topology: str, edits: FileEdits, host: HostDep) -> EditedFileView:
    """Return the text of a topology with some keys or items changed, and store nothing.

    All other lines and all comments stay as they are. To store the result, send it to
    `PUT /topologies/{name}` with the parameter `edited`.
    """
    return host.files.edit(topology, edits)
