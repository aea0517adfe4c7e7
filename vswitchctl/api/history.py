"""History of topologies: generations, their documents, and rollback."""

from __future__ import annotations

from typing import Annotated

from fastapi import Path, Query, Request, Response

from vswitchctl.api.access import HostDep
from vswitchctl.api.check import check, known
from vswitchctl.api.http.conditional import GENERATION_MAX, TAGGED, IfNoneMatch, represented
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.outcome import ACCEPTED, CreateDep
from vswitchctl.model.noun_views import GenerationView
from vswitchctl.model.topology_views import TopologyDocument
from vswitchctl.model.views import OperationView

router = noun_router("history", "/topologies")

Number = Annotated[int, Path(ge=1, le=GENERATION_MAX, description="a generation of the history")]
Wanted = Annotated[int, Query(ge=1, le=GENERATION_MAX, description="the former generation to apply again")]


CHANGES_MAX = 1000


@router.get(":history")
def latest_changes(
    host: HostDep,
    latest: Annotated[
        int, Query(ge=1, le=CHANGES_MAX, description="how many, the latest by their time")
    ] = 50,
) -> tuple[GenerationView, ...]:
    """The latest generations of all topologies together, of destroyed ones too."""
    return host.inventory.changes(latest)


@router.get("/{topology}/history")
def history(topology: str, host: HostDep) -> tuple[GenerationView, ...]:
    """The last 50 generations, the latest last, of a destroyed topology too."""
    return host.inventory.history(topology)


@router.get(
    "/{topology}/history/{generation}",
    response_model=TopologyDocument,
    operation_id="get_generation",
    **TAGGED,
)
def generation(
    request: Request,
    topology: str,
    generation: Number,
    host: HostDep,
    if_none_match: IfNoneMatch = None,
) -> Response:
    """The document of a generation, with its sources: what `PUT /topologies/{name}` takes."""
    document = host.inventory.past(topology, generation)
    return represented(request, generation, document.model_dump_json(exclude_defaults=True))


@router.post("/{topology}:confirm", operation_id="confirm_topology")
def confirm(topology: str, host: HostDep) -> GenerationView:
    """Keep a change that was applied with `confirm`: it is not rolled back any more."""
    return host.writer.confirm(topology)


@router.post("/{topology}:rollback", operation_id="rollback_topology", **ACCEPTED)
async def rollback(topology: str, generation: Wanted, write: CreateDep) -> Response:
    """Roll back: apply the document of a former generation, as a new one, on every host.

    This also restores a destroyed topology, as long as its history is kept.
    """

    def start() -> OperationView:
        host, expected = write.host, write.expected(topology)
        document = host.inventory.past(topology, generation)
        check(document, known(host, topology), lambda: [document.topology])
        return host.writer.rollback(topology, generation, expected_generation=expected)

    return await write.answer(start)
