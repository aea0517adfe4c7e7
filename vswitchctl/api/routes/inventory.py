"""API routes that list the objects of all topologies, such as bridges, networks, nodes and addresses."""

from typing import Annotated

from fastapi import Depends, Query, Request

from vswitchctl.api.dependencies import HostDep, TenantDep
from vswitchctl.api.fan_out import EverywhereDep, Peers, peers_of
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.api.routes.health import collect_health
from vswitchctl.diagnostics.inventory.address_use import address_views, subnet_views
from vswitchctl.diagnostics.inventory.endpoints import portgroup_views, short_name_views
from vswitchctl.features.acl.views import acl_summary_views, group_views
from vswitchctl.features.nat.health_checks.views import add_target_health, find_probing_hosts
from vswitchctl.features.nat.views import nat_views
from vswitchctl.features.qos.views import qos_views
from vswitchctl.features.routing.views import route_views, router_views
from vswitchctl.model.views.connections import MacKind, MacQuery, MacView, MeterView, QueueView
from vswitchctl.model.views.entities import GroupView, NetworkView, QosView, RouterView
from vswitchctl.model.views.inventory import BridgeView, LinkView, PortView, TenantView
from vswitchctl.model.views.objects import (
    AclView,
    AddressView,
    InterfaceView,
    NatView,
    NodeView,
    PortGroupView,
    RouteView,
    ShortNameView,
    SubnetView,
)
from vswitchctl.model.views.verify import ProtectionView

router = noun_router()

Bridge = Annotated[
    str | None,
    Query(
        description="Return only the objects of this bridge. Default: all bridges that vswitchctl manages."
    ),
]
NetworkName = Annotated[str | None, Query(description="List only the addresses of networks with this name.")]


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
        return scope.views(host.inventory.list_with_status(router_views, everywhere=everywhere))
    return host.inventory.routers(router_views, everywhere=everywhere)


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
    return host.mac_table.macs(
        MacQuery(topology=topology, tenant=tenant, network=network, bridge=bridge, mac=mac, kind=kind)
    )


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


@router.get("/nodes", tags=["nodes"])
@access(tenants=True)
def nodes(host: HostDep, everywhere: EverywhereDep) -> tuple[NodeView, ...]:
    """List the nodes, including the VMs that joined a network by name."""
    return host.inventory.nodes(everywhere=everywhere)


async def _read_topology_filter(request: Request) -> str | None:
    """Read the filter without declaring it, because `api/pagination.py` would then no longer apply it."""
    return request.query_params.get("topology")


@router.get("/interfaces", tags=["nodes"])
@access(tenants=True)
def interfaces(
    host: HostDep,
    everywhere: EverywhereDep,
    within: Annotated[str | None, Depends(_read_topology_filter)],
    endpoint: Annotated[
        str | None,
        Query(
            description="Return only the interfaces with this name, IP address, MAC address or TAP device."
        ),
    ] = None,
) -> tuple[InterfaceView, ...]:
    """List the interfaces of namespaces and VMs, with their addresses and their policy."""
    if endpoint is None:
        return host.inventory.interfaces(everywhere=everywhere)
    names = {match.full_name for match in host.inventory.find_endpoints(host.name_tap(endpoint), within)}
    views = host.inventory.interfaces(everywhere=everywhere)
    return tuple(view for view in views if f"{view.topology}/{view.name}" in names)


@router.get("/interfaces:short-names", tags=["nodes"])
@access(tenants=True)
def short_names(host: HostDep) -> tuple[ShortNameView, ...]:
    """List the interfaces of the VMs that have only one, without asking other hosts."""
    return host.inventory.list_views(short_name_views)


@router.get("/portgroups", tags=["networks"])
@access(tenants=True)
def portgroups(host: HostDep) -> tuple[PortGroupView, ...]:
    """List the port groups of the networks that VMs join by name."""
    return host.inventory.list_views(portgroup_views)


@router.get("/acls:summary", tags=["acls"])
@access(tenants=True)
def acl_summaries(host: HostDep) -> tuple[AclView, ...]:
    """List the ACLs, each with its line in the file and the number of its rules."""
    return host.inventory.list_views(acl_summary_views)


@router.get("/routes", tags=["routers"])
@access(tenants=True)
def routes(host: HostDep) -> tuple[RouteView, ...]:
    """List the connected and the static routes of each router."""
    return host.inventory.list_views(route_views)


@router.get("/nat", tags=["routers"])
@access(tenants=True)
def nat(host: HostDep, peers: Annotated[Peers, Depends(peers_of)]) -> tuple[NatView, ...]:
    """List the source NAT addresses, the floating IPs and the port forwards of each router."""
    views = host.inventory.list_views(nat_views)
    if any(view.check for view in views):
        reports = collect_health(host, peers, find_probing_hosts(host.store.read()), "forward-target")
        views = tuple(add_target_health(views, reports))
    return views


@router.get("/subnets", tags=["networks"])
@access(tenants=True)
def subnets(host: HostDep) -> tuple[SubnetView, ...]:
    """List the subnets with the numbers of their used, reserved and free addresses."""
    return host.inventory.list_views(
        lambda stored: subnet_views(stored, route_views(stored), nat_views(stored))
    )


@router.get("/addresses", tags=["networks"])
@access(tenants=True)
def addresses(host: HostDep, tenant: TenantDep, network: NetworkName = None) -> tuple[AddressView, ...]:
    """List the IP addresses that are assigned or reserved."""
    views = host.inventory.list_views(
        lambda stored: address_views(stored, route_views(stored), nat_views(stored))
    )
    # Renumber the rows, because gaps in the numbering would reveal other tenants' address counts.
    if tenant:
        own_views = enumerate(tenant.views(views), 1)
        views = tuple(view.model_copy(update={"number": number}) for number, view in own_views)
    return tuple(view for view in views if network in (None, view.network))
