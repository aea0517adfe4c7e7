"""Parse posted topologies, in a thread: one of thousands of entities would block the event loop."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Annotated, Any, Final

from fastapi import Depends, Query, Request
from fastapi.exceptions import RequestValidationError
from pydantic import ValidationError
from pydantic_core import from_json, to_json

from vswitchctl.api.dependencies import HostDep, WaitingDep, in_thread
from vswitchctl.api.topology_validation import known
from vswitchctl.compiler.gc_pause import without_collecting
from vswitchctl.errors import InvalidTopology
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.document import Finding
from vswitchctl.topology.loading.edited_file import ReadFile, read_again
from vswitchctl.topology.loading.marked_data import Place, Source, Unreadable, decode
from vswitchctl.topology.object_reuse import POLICY_SECTIONS, sharing

YAML: Final = "application/yaml"
"""RFC 9512."""

DOCUMENT: Final[dict[str, Any]] = {
    "requestBody": {
        "required": True,
        "description": (
            f"A topology document as JSON, or the text of a topology file with the media type {YAML}."
        ),
        "content": {"application/json": {"schema": {"$ref": "#/components/schemas/TopologyDocument"}}},
    }
}
"""OpenAPI description of such a body. Generators of clients warn of a second type beside JSON."""

Stored = Callable[[str], Topology | None]
"""Name -> the topology as it is declared, None where there is none."""


@dataclass(frozen=True, slots=True)
class _Posted:
    """A parsed body. body, layout: hashes of it, and of all of its topology but groups and ACLs."""

    body: bytes
    layout: bytes
    document: TopologyDocument


class DocumentParser:
    """Parses documents that are posted one after another.

    What equals the last one, or the stored topology, is the same objects as there: checks, plans and the
    compiler go by that, and do again only what changed.
    """

    def __init__(self) -> None:
        self._last: _Posted | None = None

    def __call__(self, body: bytes, stored: Stored) -> TopologyDocument:
        """Raises ValidationError."""
        last, digest = self._last, sha256(body).digest()
        if last is None or last.body != digest:
            last = _parsed(body, digest, last)
        topology = _sharing(last.document.topology, stored)
        if topology is not last.document.topology:
            last = replace(last, document=last.document.model_copy(update={"topology": topology}))
        self._last = last
        return last.document


def _sharing(topology: Topology, stored: Stored) -> Topology:
    there = stored(topology.name)
    return topology if there is None else sharing(topology, there)


class FileParser:
    """Reads topology files that are posted one after another; what is equal is the same objects, too."""

    def __init__(self) -> None:
        self._last: tuple[ReadFile, TopologyDocument] | None = None

    @without_collecting
    def __call__(
        self, body: bytes, name: str, stored: Stored
    ) -> tuple[TopologyDocument, tuple[Finding, ...]]:
        """The document, and its warnings. Raises InvalidTopology."""
        source = Source(Place(name))
        try:
            text = decode(body, source)
        except Unreadable as error:
            raise InvalidTopology(tuple(source.findings)) from error
        last = self._last
        if last is None or (last[0].text, last[0].name) != (text, name):
            read = read_again(text, name, None if last is None else last[0])
            last = ReadFile(name, text, read), TopologyDocument(topology=read.require(), sources=read.sources)
        file, document = last
        topology = _sharing(document.topology, stored)
        if topology is not document.topology:
            document = document.model_copy(update={"topology": topology})
            file = replace(file, document=replace(file.document, topology=topology))
        self._last = file, document
        return document, file.document.warnings


@without_collecting
def _parsed(body: bytes, digest: bytes, last: _Posted | None) -> _Posted:
    """last: gives its layout where that is the same. Raises ValidationError."""
    try:
        data = from_json(body)
        topology = data["topology"]
        policy = {name: topology.pop(name) for name in POLICY_SECTIONS if name in topology}
        layout = sha256(to_json(topology)).digest()
        if last is not None and last.layout == layout:
            return _Posted(digest, layout, _with_policy(data, policy, last.document.topology))
    except (ValueError, TypeError, KeyError, AttributeError):  # the whole model says what is wrong
        layout = b""
    return _Posted(digest, layout, TopologyDocument.model_validate_json(body))


def _with_policy(data: dict[str, Any], policy: dict[str, Any], last: Topology) -> TopologyDocument:
    """The document of `data` with the layout of the last topology. Raises ValidationError, a ValueError."""
    read = Topology.model_validate_json(to_json({"name": last.name, **policy}))
    topology = last.model_copy(update={name: getattr(read, name) for name in POLICY_SECTIONS})
    return TopologyDocument.model_validate({**data, "topology": topology})


_parse, _parse_file = DocumentParser(), FileParser()

FileName = Annotated[
    str,
    Query(
        max_length=255,
        description=(
            "The name of the topology file in the request body. The name appears in references to lines of "
            "the file."
        ),
    ),
]
"""Each entity's source has it: a small file with a long name would take much memory."""


async def _document(
    request: Request, waiting: WaitingDep, host: HostDep, file: FileName = "topology"
) -> TopologyDocument:
    body = await request.body()

    def stored(name: str) -> Topology | None:
        there = known(host, name)
        return None if there is None else there.declared

    if request.headers.get("content-type", "").partition(";")[0].strip().lower() != YAML:
        return await in_thread(waiting, lambda: _valid(body, stored))
    document, request.state.warnings = await in_thread(waiting, lambda: _parse_file(body, file, stored))
    return document


def _valid(body: bytes, stored: Stored) -> TopologyDocument:
    """Raises RequestValidationError, as FastAPI would."""
    try:
        return _parse(body, stored)
    except ValidationError as error:
        found = error.errors(include_url=False)
        raise RequestValidationError([{**one, "loc": ("body", *one["loc"])} for one in found]) from error


DocumentDep = Annotated[TopologyDocument, Depends(_document)]
