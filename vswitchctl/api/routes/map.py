"""The API route that returns all the data needed to draw a map of all topologies."""

from __future__ import annotations

from fastapi import Request

from vswitchctl.api.dependencies import InventoryDep
from vswitchctl.api.fan_out import EverywhereDep
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.diagnostics.inventory.network_map import network_map
from vswitchctl.model.views.map import NetworkMap

router = noun_router("map")


@router.get("/map", operation_id="get_map")
@access(tenants=True)
def network_picture(request: Request, inventory: InventoryDep, everywhere: EverywhereDep) -> NetworkMap:
    """Return the nodes and links of all topologies, each with its host and its overall status."""
    return network_map(inventory.details(everywhere=everywhere), request.app.state.host.name)
