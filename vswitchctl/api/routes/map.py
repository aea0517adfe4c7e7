"""The API routes with which the web UI starts: the map of all topologies, and the role of the caller."""

from datetime import UTC, datetime
from typing import Annotated

from fastapi import Query, Request

from vswitchctl.api.dependencies import HostDep, InventoryDep, caller_of
from vswitchctl.api.fan_out import EverywhereDep
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.diagnostics.inventory.network_map import network_map
from vswitchctl.diagnostics.inventory.trace_ends import choose_ends
from vswitchctl.model.views.map import NetworkMap, TraceEnds
from vswitchctl.model.views.tokens import CallerView
from vswitchctl.topology.resolved.lookup import intent_of

router = noun_router("map")


@router.get("/map", operation_id="get_map")
@access(tenants=True)
def network_picture(request: Request, inventory: InventoryDep, everywhere: EverywhereDep) -> NetworkMap:
    """Return the nodes and links of all topologies, each with its host and its overall status."""
    return network_map(inventory.details(everywhere=everywhere), request.app.state.host.name)


@router.get("/map:ends")
@access(tenants=True)
def trace_ends(
    host: HostDep,
    inventory: InventoryDep,
    source: Annotated[str, Query(description="A node, an endpoint or an IP address.")],
    to: Annotated[str, Query(description="The destination, in the same forms.")],
) -> TraceEnds:
    """Choose the interfaces for a trace, if a node has several or if several tenants use an address."""
    details = inventory.details(everywhere=False)
    intent = intent_of(*(detail.document for detail in details))
    return choose_ends(network_map(details, ""), intent, host.name_tap(source), host.name_tap(to))


@router.get("/caller")
@access(tenants=True)
def caller(request: Request) -> CallerView:
    """Return the name, the role and the tenant with which the daemon handles your requests."""
    sender = caller_of(request)
    return CallerView(
        name=sender.name,
        role=sender.role,
        tenant=str(sender.tenant or ""),
        time=datetime.now(UTC),
        draft_key=request.app.state.host.files.draft_key(sender.name),
    )
