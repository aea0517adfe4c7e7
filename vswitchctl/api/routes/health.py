"""API routes for the health of each network component and the overall status of all hosts."""

from collections.abc import Sequence
from typing import Annotated

from fastapi import Depends, Query, Request
from fastapi.exceptions import RequestValidationError

from vswitchctl.api.dependencies import PREFIX, HostDep, TenantDep, WaitingDep, caller_of, in_thread
from vswitchctl.api.fan_out import Peers, is_of_one, peers_of
from vswitchctl.api.host import Host
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.object_health import read_site_health
from vswitchctl.api.roles import access
from vswitchctl.api.status import parse_successful_replies, read_status
from vswitchctl.diagnostics.tracing.site_faults import HEALTH_TIMEOUT
from vswitchctl.model.health_parts import PARTS, PartKind
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.common import OR_LATER_VALUE
from vswitchctl.model.views.health import HealthView
from vswitchctl.model.views.object_health import SiteHealth
from vswitchctl.model.views.status import StatusView

router = noun_router("health")


async def _kinds(
    request: Request,
    kind: Annotated[
        list[Annotated[PartKind, OR_LATER_VALUE]] | None,
        Query(
            description="Return only the network components of these kinds, for example `uplink` or `bond`."
        ),
    ] = None,
) -> Sequence[str]:
    # A host with a later release may ask for a kind that this one lacks.
    if kind and not caller_of(request).host and not set(kind).issubset(PARTS):
        error = {"type": "literal_error", "loc": ("query", "kind"), "msg": f"choose from {', '.join(PARTS)}"}
        raise RequestValidationError([error])
    return kind or ()


@router.get("/health")
@access(tenants=True)
def health(
    host: HostDep,
    kinds: Annotated[Sequence[str], Depends(_kinds)],
    faults: Annotated[
        bool, Query(description="List only the parts of the network that have a fault.")
    ] = False,
    after_change: Annotated[
        bool,
        Query(
            description=(
                "Do not repeat the slow probes that the latest change of a topology cannot have affected, "
                "but return their results of up to 30 seconds ago."
            )
        ),
    ] = False,
    recent: Annotated[
        bool, Query(description="Do not wait again for a part that was silent in the last 30 seconds.")
    ] = False,
) -> tuple[HealthView, ...]:
    """List the health of each part of the network, as the hosts observe it now."""
    return host.health.views(kinds, after_change=after_change, only_faults=faults, recent=recent)


@router.get("/health:objects")
@access(tenants=True)
async def object_health(
    request: Request,
    tenant: TenantDep,
    waiting: WaitingDep,
    kinds: Annotated[Sequence[str], Depends(_kinds)],
    faults: Annotated[bool, Query(description="Return only the objects that a fault concerns.")] = False,
) -> SiteHealth:
    """Return the health of the hosts, nodes, links, networks and other objects, and the root causes."""
    host: Host = request.app.state.host
    return await in_thread(
        waiting, lambda: read_site_health(host, peers_of(request), tenant, kinds, only_faults=faults)
    )


@router.get("/status")
@access(gives_way=False)
async def status(
    request: Request,
    host: HostDep,
    waiting: WaitingDep,
    name: Annotated[
        str | None,
        Query(
            description=(
                "Return only what concerns the host, topology, network, router, node or endpoint with "
                "this name or IP address."
            )
        ),
    ] = None,
) -> StatusView:
    """Return the problems of the whole site, grouped by cause, each with a remedy."""
    return await in_thread(
        waiting,
        lambda: read_status(host, peers_of(request), not is_of_one(request), name and host.name_tap(name)),
    )


def collect_health(host: Host, peers: Peers, hosts: set[str], kind: PartKind) -> list[HealthView]:
    """Return the health of one kind of part on this host and on `hosts`. Skip hosts that do not reply."""
    request = PeerRequest(f"{PREFIX}/health", (("kind", kind),), seconds=HEALTH_TIMEOUT)
    replies = peers.ask_all(request, hosts - {host.name})
    return [*host.health.views((kind,)), *parse_successful_replies(replies, HealthView)]
