"""API routes that list, export and flush the conntrack entries of interfaces that have ACLs."""

from typing import Annotated

from fastapi import Depends, Query, Request

from vswitchctl.api.dependencies import HostDep
from vswitchctl.api.fan_out import MERGED_HEADER
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.drivers.conntrack.select import Leaving
from vswitchctl.model.views.connections import ConnectionQuery, ConnectionView, FlushView

router = noun_router("connections", "/connections")


async def _query(
    request: Request,
    host: HostDep,
    topology: Annotated[str | None, Query()] = None,
    tenant: Annotated[
        str | None,
        Query(description="Select the connections of this tenant, given as NAME or TOPOLOGY/NAME."),
    ] = None,
    network: Annotated[
        str | None,
        Query(description="Select the connections of this network, given as NAME or TOPOLOGY/NAME."),
    ] = None,
    interface: Annotated[
        str | None,
        Query(
            description=(
                "Select the connections of this interface, such as 'web1:eth0', or of this node. The name "
                "can have the prefix TOPOLOGY/."
            )
        ),
    ] = None,
    protocol: Annotated[
        str | None,
        Query(description="Select the connections of this protocol, such as tcp, udp, icmp, icmpv6 or sctp."),
    ] = None,
    address: Annotated[
        str | None,
        Query(
            description=(
                "Select the connections whose source or destination is this IP address or is in this subnet."
            )
        ),
    ] = None,
    port: Annotated[
        int | None,
        Query(
            ge=0,
            le=0xFFFF,
            description="Select the connections that have this source port or destination port.",
        ),
    ] = None,
    state: Annotated[
        str | None,
        Query(
            description="Select the TCP or SCTP connections in this state, such as ESTABLISHED or SYN_SENT."
        ),
    ] = None,
) -> ConnectionQuery:
    # A list of all hosts means the TAP device of the host that was asked first.
    if interface and MERGED_HEADER not in request.headers:
        interface = host.name_tap(interface)
    return ConnectionQuery(
        topology=topology,
        tenant=tenant,
        network=network,
        interface=interface,
        protocol=protocol,
        address=address,
        port=port,
        state=state,
    )


QueryDep = Annotated[ConnectionQuery, Depends(_query)]


@router.get("")
@access(tenants=True)
def connections(host: HostDep, query: QueryDep) -> tuple[ConnectionView, ...]:
    """List the current conntrack entries of the interfaces that have ACLs.

    The request fails if more than 20,000 connections match.
    """
    return host.conntrack.connections(query)


@router.get("/leaving", operation_id="get_leaving_connections")
def leaving(
    host: HostDep,
    topology: Annotated[str, Query()],
    interface: Annotated[
        str, Query(description="The name of the interface. Example: 'db1:52:54:00:aa:00:01'.")
    ],
    since: Annotated[
        str,
        Query(
            description=(
                "Return only the changes since an earlier reply. Each reply has a cursor in its "
                "`reading` field. Set this parameter to the cursor of the earlier reply."
            )
        ),
    ] = "",
    holder: Annotated[
        str,
        Query(
            description=(
                "Return the entries only if the interface has this holder on the host. The value has the "
                "form TENANT/NETWORK/DOMAIN."
            )
        ),
    ] = "",
) -> Leaving:
    """Return the conntrack entries of an interface for the destination host of a live migration.

    The entries have a format that the destination host can add to its own conntrack table.
    """
    return host.outgoing.leaving(topology, interface, since, holder)


@router.delete("", operation_id="flush_connections")
def flush(host: HostDep, query: QueryDep) -> FlushView:
    """Delete the conntrack entries that match the filters. At least one filter is required.

    Later packets of the deleted connections count as new connections.
    """
    return host.conntrack.flush(query)
