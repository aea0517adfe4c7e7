"""API routes that hold a link down for a rehearsal, and release it."""

from http import HTTPStatus
from typing import Annotated

from fastapi import Path, Query, Request

from vswitchctl.api.dependencies import HostDep, caller_of
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.model.document.links import MAX_PARALLEL_LINKS
from vswitchctl.model.views.links import LinkHoldView

router = noun_router("links", "/links/{topology}")

Bridge = Annotated[
    str, Path(description="The bridge, namespace or interface at one end of the link.", examples=["br-a"])
]
OtherBridge = Annotated[str, Path(description="The other end of the link.", examples=["br-b"])]
Number = Annotated[
    int, Query(ge=1, le=MAX_PARALLEL_LINKS, description="The `number` of one of several parallel links.")
]
AllowSplit = Annotated[bool, Query(description="Hold the link down even if a network has no other path.")]


@router.get("/{a}/{b}/hold")
def link_hold(topology: str, a: Bridge, b: OtherBridge, host: HostDep, number: Number = 1) -> LinkHoldView:
    """Say whether a link is held down, and which networks its hold splits or would split."""
    return host.link_holds.report(host.inventory.stored(topology), a, b, number)


@router.put("/{a}/{b}/hold")
def hold_link(
    topology: str,
    a: Bridge,
    b: OtherBridge,
    host: HostDep,
    number: Number = 1,
    allow_split: AllowSplit = False,
    silent: Annotated[
        bool, Query(description="Only drop all frames, so that this must be detected.")
    ] = False,
) -> LinkHoldView:
    """Hold a patch link, a veth link or a tunnel down, until you release it or remove it from the topology.

    Only a member of the database cluster accepts this request.
    """
    stored = host.inventory.stored(topology)
    return host.link_holds.hold(stored, a, b, number, allow_split=allow_split, silent=silent)


@router.delete("/{a}/{b}/hold", status_code=HTTPStatus.NO_CONTENT)
@access(members=True)
def release_link(
    topology: str, a: Bridge, b: OtherBridge, request: Request, host: HostDep, number: Number = 1
) -> None:
    """End the hold of a link, or the wait of a flapping link, tunnel or uplink.

    Only a member of the database cluster accepts this request.
    """
    is_from_peer = bool(caller_of(request).host)
    release = host.link_holds.end_wait if is_from_peer else host.link_holds.release
    release(host.inventory.stored(topology), a, b, number)
