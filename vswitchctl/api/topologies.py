"""Topologies: list, read, plan, apply, destroy. Custom verbs follow a colon (google AIP-136)."""

from __future__ import annotations

from functools import partial
from typing import Annotated

from fastapi import Query, Request, Response

from vswitchctl.api.access import HostDep, InventoryDep
from vswitchctl.api.check import check_on_host, validation
from vswitchctl.api.document import DOCUMENT, DocumentDep
from vswitchctl.api.fan_out import EverywhereDep
from vswitchctl.api.http.conditional import TAGGED, IfNoneMatch, represented
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.outcome import ACCEPTED, ChangeDep, CreateDep
from vswitchctl.api.planned import planned
from vswitchctl.api.roles import access
from vswitchctl.errors import UserError
from vswitchctl.model.access import Role
from vswitchctl.model.noun_views import Draft, ValidationView
from vswitchctl.model.topology_views import TopologyDetail
from vswitchctl.model.views import OperationView, PartView, PlanView, TopologyView

router = noun_router("topologies", "/topologies")

CONFIRM_MAX = 86400

Confirm = Annotated[
    int | None,
    Query(ge=1, le=CONFIRM_MAX, description="seconds until it is rolled back, unless it is confirmed before"),
]


@router.get("")
@access(tenants=True)
def topologies(inventory: InventoryDep, everywhere: EverywhereDep) -> tuple[TopologyView, ...]:
    """Every stored topology, with its state on all its hosts."""
    return inventory.topologies(everywhere=everywhere)


@router.get(":parts")
def topology_parts(host: HostDep) -> tuple[PartView, ...]:
    """The part of each topology that each host has, and what is not in sync there."""
    return host.inventory.parts()


@router.post(":validate", operation_id="validate_topology")
@access(Role.VIEWER)
def validate(draft: Draft) -> ValidationView:
    """Everything wrong with a document, and what its ACLs cost in flows. Nothing is touched."""
    return validation(draft)


@router.post(":plan", operation_id="plan_topology", openapi_extra=DOCUMENT)
@access(Role.VIEWER)
def plan(
    request: Request, document: DocumentDep, host: HostDep, flows: bool = False, impact: bool = False
) -> PlanView:
    """What an apply of this document would do now, on all its hosts. `flows` lists each flow change too.

    `impact` lists reachability gained and lost by endpoints, connections that end, and what it costs the
    switch in flows.
    """
    stored = check_on_host(host, document)
    own = partial(host.planner.plan, document, flows=flows, impact=impact)
    hosts = {*document.topology.hosts, *(stored.hosts if stored is not None else ())}
    view = planned(request, hosts, own=own, body=document)
    findings = tuple(map(str, getattr(request.state, "warnings", ())))
    return view.model_copy(update={"findings": findings}) if findings else view


@router.post("/{name}:plan-destroy", operation_id="plan_destroy")
@access(Role.VIEWER)
def plan_destroy(request: Request, name: str, host: HostDep) -> PlanView:
    """What a destroy would do now, on all its hosts."""
    return planned(request, host.inventory.stored(name).hosts, own=partial(host.planner.plan_destroy, name))


@router.get("/{name}", response_model=TopologyDetail, operation_id="get_topology", **TAGGED)
@access(tenants=True)
def topology(
    request: Request,
    name: str,
    inventory: InventoryDep,
    everywhere: EverywhereDep,
    if_none_match: IfNoneMatch = None,
) -> Response:
    """One topology: its document, and the status of each entity on all hosts; by `?host=`, of that one."""
    detail = inventory.topology(name, everywhere=everywhere)
    return represented(request, detail.view.generation, detail.model_dump_json(), state=True)


@router.put("/{name}", operation_id="apply_topology", openapi_extra=DOCUMENT, **ACCEPTED)
async def apply(name: str, document: DocumentDep, write: CreateDep, confirm: Confirm = None) -> Response:
    """Store the document and make every host match it.

    With `confirm`, the change is rolled back unless `POST /topologies/{topology}:confirm` comes in time. A
    host that it has cut off from the intent database follows once it reaches that again.
    """

    def start() -> OperationView:
        if document.topology.name != name:
            raise UserError(
                f"the document is of '{document.topology.name}', the address of '{name}'",
                f"PUT it to /api/v1/topologies/{document.topology.name}",
            )
        expected = write.expected(name)
        check_on_host(write.host, document)
        return write.host.writer.apply(document, expected_generation=expected, confirm=confirm)

    return await write.answer(start)


@router.delete("/{name}", operation_id="destroy_topology", **ACCEPTED)
async def destroy(name: str, write: ChangeDep) -> Response:
    """Remove the document and everything that it made. Its history is kept."""
    return await write.answer(
        lambda: write.host.writer.destroy(name, expected_generation=write.expected(name))
    )
