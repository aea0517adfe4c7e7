"""API routes that list, read and restore the earlier versions (generations) of a topology."""

from typing import Annotated, Literal

from fastapi import Path, Query, Request, Response

from vswitchctl.api.dependencies import HostDep, WaitingDep, in_thread
from vswitchctl.api.middleware.conditional import (
    ETAG_RESPONSES,
    MAX_GENERATION,
    ConditionDep,
    IfNoneMatch,
    represented,
)
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.api.write_replies import WRITE_ROUTE_OPTIONS, CreateDep
from vswitchctl.model.views.entities import GenerationView
from vswitchctl.model.views.history import GenerationImpact, TrafficHistory, TrafficQuery
from vswitchctl.model.views.operations import OperationView
from vswitchctl.model.views.topology import TopologyDocument

router = noun_router("history", "/topologies")

GenerationNumber = Annotated[
    int,
    Path(ge=1, le=MAX_GENERATION, description="The number of a generation in the history of the topology."),
]
RollbackTarget = Annotated[
    int, Query(ge=1, le=MAX_GENERATION, description="The number of the earlier generation to roll back to.")
]
TrafficSource = Annotated[
    str,
    Query(
        alias="from",
        min_length=1,
        max_length=512,
        description="A node, an interface, a VM as NETWORK/DOMAIN, an IP address, or `outside`.",
    ),
]
TrafficDestination = Annotated[
    str, Query(min_length=1, max_length=512, description="The destination, in the same forms as `from`.")
]

MAX_LATEST_CHANGES = 1000


@router.get(":history")
def latest_changes(
    host: HostDep,
    latest: Annotated[
        int,
        Query(
            ge=1,
            le=MAX_LATEST_CHANGES,
            description="The number of generations to return. The most recent generations are selected.",
        ),
    ] = 50,
) -> tuple[GenerationView, ...]:
    """List the most recent generations of all topologies, including destroyed topologies."""
    return host.inventory.changes(latest)


@router.get("/{topology}/history")
def history(topology: str, host: HostDep) -> tuple[GenerationView, ...]:
    """List the stored generations of a topology, oldest first. This also works for a destroyed topology."""
    return host.inventory.history(topology)


@router.get(
    "/{topology}/history/{generation}",
    response_model=TopologyDocument,
    operation_id="get_generation",
    **ETAG_RESPONSES,
)
def generation(
    request: Request,
    topology: str,
    generation: GenerationNumber,
    host: HostDep,
    if_none_match: IfNoneMatch = None,
) -> Response:
    """Return the document of a generation with its sources, as input for `PUT /topologies/{name}`."""
    document = host.inventory.past(topology, generation)
    return represented(request, generation, document.model_dump_json(exclude_defaults=True))


@router.get("/{topology}/history/{generation}/impact", operation_id="get_generation_impact")
@access(queued=True)
async def impact(
    topology: str, generation: GenerationNumber, host: HostDep, waiting: WaitingDep
) -> GenerationImpact:
    """Return the changes of a generation, and the traffic that it has allowed and blocked."""
    return await in_thread(waiting, lambda: host.history_service.impact(topology, generation))


@router.get("/{topology}/history:traffic", operation_id="get_traffic_history")
@access(queued=True)
async def traffic_history(
    topology: str,
    host: HostDep,
    waiting: WaitingDep,
    source: TrafficSource,
    to: TrafficDestination,
    protocol: Annotated[
        Literal["icmp", "tcp", "udp", "sctp"], Query(description="The protocol. `icmp` means a ping.")
    ] = "icmp",
    port: Annotated[
        int | None,
        Query(
            ge=0,
            le=0xFFFF,
            description="The destination port. If `to` is not an address, this is the port after NAT.",
        ),
    ] = None,
) -> TrafficHistory:
    """List the periods in which some traffic was allowed or blocked, and the changes that began them."""
    query = TrafficQuery(host.name_tap(source), host.name_tap(to), protocol, port)
    return await in_thread(waiting, lambda: host.history_service.traffic(topology, query))


@router.post("/{topology}:confirm", operation_id="confirm_topology")
def confirm(topology: str, host: HostDep, condition: ConditionDep) -> GenerationView:
    """Cancel the automatic rollback of a change that was applied with the parameter `confirm`."""
    return host.writer.confirm(topology, expected_generation=condition.expected(host, topology))


@router.post("/{topology}:rollback", operation_id="rollback_topology", **WRITE_ROUTE_OPTIONS)
async def rollback(topology: str, generation: RollbackTarget, write: CreateDep) -> Response:
    """Roll back a topology on all hosts by applying an earlier document as a new generation.

    A rollback also restores a destroyed topology, if the history of the topology is still stored.
    """

    def start() -> OperationView:
        return write.host.writer.rollback(topology, generation, expected_generation=write.expected(topology))

    return await write.answer(start)
