"""API routes that list bridges, ports, networks and other objects, and read single objects."""

from __future__ import annotations

from typing import Annotated, Any, Final

from fastapi import Query, Request, Response
from pydantic import TypeAdapter

from vswitchctl.api.dependencies import HostDep, InventoryDep, TenantDep
from vswitchctl.api.fan_out import EverywhereDep
from vswitchctl.api.http.conditional import ETAG_RESPONSES, IfNoneMatch, represented
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.errors import NotFound
from vswitchctl.features.acl.views import group_views
from vswitchctl.features.qos.views import qos_views
from vswitchctl.features.routing.views import router_views
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.topology import Group, Network, Qos, Router
from vswitchctl.model.views.connections import MacKind, MacQuery, MacView, MeterView, QueueView
from vswitchctl.model.views.entities import GroupView, NetworkView, QosView, RouterView
from vswitchctl.model.views.inventory import BridgeView, LinkView, PortView, TenantView
from vswitchctl.model.views.verify import ProtectionView
from vswitchctl.topology.similar_names import suggest_name

router = noun_router()

Bridge = Annotated[
    str | None,
    Query(
        description="Return only the objects of this bridge. Default: all bridges that vswitchctl manages."
    ),
]


@router.get("/bridges", tags=["bridges"])
def bridges(host: HostDep) -> tuple[BridgeView, ...]:
    """List the Open vSwitch bridges and the Linux bridges that vswitchctl manages."""
    return host.inventory.bridges()


@router.get("/ports", tags=["ports"])
@access(tenants=True)
def ports(host: HostDep) -> tuple[PortView, ...]:
    """List the ports of the bridges that vswitchctl manages."""
    return host.inventory.ports()


@router.get("/links", tags=["links"])
@access(tenants=True)
def links(host: HostDep) -> tuple[LinkView, ...]:
    """List the links of all topologies."""
    return host.inventory.links()


@router.get("/tenants", tags=["tenants"])
@access(tenants=True)
def tenants(host: HostDep, everywhere: EverywhereDep) -> tuple[TenantView, ...]:
    """List the tenants of all topologies."""
    return host.inventory.tenants(everywhere=everywhere)


@router.get("/networks", tags=["networks"])
@access(tenants=True)
def networks(host: HostDep, everywhere: EverywhereDep) -> tuple[NetworkView, ...]:
    """List the networks with their purpose, their tags and their status."""
    return host.inventory.networks(everywhere=everywhere)


@router.get("/routers", tags=["routers"])
@access(tenants=True)
def routers(host: HostDep, scope: TenantDep, everywhere: EverywhereDep) -> tuple[RouterView, ...]:
    """List the routers with their networks, gateways, routes and status."""
    # The tenant parameter is named `scope` to avoid a clash with the `?tenant=` query filter.
    if scope:
        return scope.routers(everywhere=everywhere)
    return host.inventory.list_with_status(router_views, everywhere=everywhere)


@router.get("/groups", tags=["groups"])
@access(tenants=True)
def groups(host: HostDep) -> tuple[GroupView, ...]:
    """List the groups with their members or addresses, and the ACLs that refer to each group."""
    return host.inventory.list_views(group_views)


@router.get("/qos", tags=["qos"])
@access(tenants=True)
def qos(host: HostDep) -> tuple[QosView, ...]:
    """List the QoS profiles with their limits, and the interfaces that use each profile."""
    return host.inventory.list_views(qos_views)


@router.get("/macs", tags=["macs"])
@access(tenants=True)
def macs(
    host: HostDep,
    topology: Annotated[str | None, Query()] = None,
    tenant: Annotated[
        str | None,
        Query(description="Return only the MAC addresses of this tenant, given as NAME or TOPOLOGY/NAME."),
    ] = None,
    network: Annotated[
        str | None,
        Query(description="Return only the MAC addresses of this network, given as NAME or TOPOLOGY/NAME."),
    ] = None,
    bridge: Annotated[
        str | None,
        Query(
            description=(
                "Return only the MAC addresses that are attached to this bridge or were learned on this "
                "bridge."
            )
        ),
    ] = None,
    mac: Annotated[
        str | None, Query(description="Return only this MAC address. Example: '02:00:00:00:00:01'.")
    ] = None,
    kind: Annotated[MacKind | None, Query()] = None,
) -> tuple[MacView, ...]:
    """List the declared and the learned MAC addresses in the forwarding database (FDB) of the switches."""
    return host.mac_table.macs(MacQuery(topology, tenant, network, bridge, mac, kind))


@router.get("/meters", tags=["meters"])
@access(tenants=True)
def meters(host: HostDep, bridge: Bridge = None) -> tuple[MeterView, ...]:
    """List the meters (rate limits), with the numbers of packets that each meter counted and dropped."""
    return host.qos_counters.meters(bridge)


@router.get("/queues", tags=["meters"])
def queues(host: HostDep, bridge: Bridge = None) -> tuple[QueueView, ...]:
    """List the QoS settings and queues of ports, including queues that vswitchctl does not manage.

    A queue for a guaranteed rate includes the name of the sending interface.
    """
    return host.qos_counters.queues(bridge)


@router.get("/protections", tags=["doctor"])
def protections(host: HostDep) -> tuple[ProtectionView, ...]:
    """List the protections that keep endpoints away from the hosts' IP stacks."""
    return host.protections.views()


SECTION_TYPES: Final[dict[str, tuple[str, Any]]] = {
    "networks": ("network", Network),
    "qos": ("QoS profile", Qos),
    "groups": ("group", Group),
    "acls": ("ACL", tuple[Rule, ...]),
    "routers": ("router", Router),
}
"""The display name and the Python type of the objects in each section of a topology file.

For example, messages call an object in the `qos` section a 'QoS profile'.
"""


def _add_route(section: str, noun: str, model: Any) -> None:
    """Register a GET route for one object of a topology, such as a network or an ACL.

    The reply omits fields that have their default value.
    """
    text = TypeAdapter(model).dump_json

    @access(tenants=True)
    def entry(
        request: Request, topology: str, name: str, inventory: InventoryDep, if_none_match: IfNoneMatch = None
    ) -> Response:
        stored = inventory.stored(topology)
        entries = getattr(stored.topology, section)
        if name not in entries:
            remedy = suggest_name(name, entries, f"the {'profiles' if section == 'qos' else section} are")
            raise NotFound(f"topology '{topology}' has no {noun} named '{name}'", remedy)
        return represented(request, stored.generation, text(entries[name], exclude_defaults=True).decode())

    router.get(
        f"/topologies/{{topology}}/{section}/{{name}}",
        tags=["acls" if section == "groups" else section],
        response_model=model,
        operation_id=f"get_{section if section == 'qos' else section.removesuffix('s')}",
        summary=noun,
        description=(
            f"Return the requested {noun} in the format of a topology file. The `ETag` header "
            "identifies the version of the whole topology."
        ),
        **ETAG_RESPONSES,
    )(entry)


for _section, _entry in SECTION_TYPES.items():
    _add_route(_section, *_entry)
