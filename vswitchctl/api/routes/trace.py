"""API routes that trace a packet with `ofproto/trace`, and stream the packets being dropped."""

import time
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Annotated

from anyio import CapacityLimiter
from fastapi import Query, Request
from fastapi.responses import StreamingResponse

from vswitchctl.api.dependencies import HostDep, TenantDep, WaitingDep, in_thread
from vswitchctl.api.fan_out import Missing, is_of_one, outcome, peers_of, question_of, settled, unreachable
from vswitchctl.api.host import Host
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.problems import problem_of
from vswitchctl.api.roles import access
from vswitchctl.api.routes.operations import UNCOMPRESSED_HEADERS
from vswitchctl.api.tap_devices import with_named_ends
from vswitchctl.diagnostics.tracing.live_hosts import (
    MAX_HOSTS,
    Batches,
    hosts_of_endpoints,
    hosts_to_watch,
    merge_streams,
    remote_batches,
)
from vswitchctl.diagnostics.tracing.outside_source import trace_any_source
from vswitchctl.diagnostics.verification.hosts import run_switch_commands
from vswitchctl.errors import NotFound, Unreachable, VswitchctlError
from vswitchctl.features.controllers.mininet.service import find_lab
from vswitchctl.model.views.tokens import Role
from vswitchctl.model.views.trace import (
    LIVE_COUNT_MAX,
    LIVE_SECONDS,
    LIVE_SECONDS_MAX,
    DroppedPacket,
    LiveQuery,
    LookupRequest,
    LookupView,
    SwitchAnswers,
    SwitchCommands,
    TraceRequest,
    TraceView,
)

HEARTBEAT_INTERVAL = 5.0
"""The number of idle seconds after which the stream of dropped packets sends an empty line.

The empty line lets the client and the server detect a lost connection.
"""

router = noun_router("trace", "/trace")


@router.post("", operation_id="trace_packet")
@access(Role.VIEWER, tenants=True)
async def trace(request: TraceRequest, host: HostDep, tenant: TenantDep, waiting: WaitingDep) -> TraceView:
    """Trace a packet and its reply through the installed flows.

    The result lists every flow that the packets would match, and names the deciding flow and its rule. Open
    vSwitch computes the trace (`ofproto/trace`) without sending the packet. The hosts on the path report
    their health, and the trace stops at a fault that would lose the packet. If the topology blocks it, the
    result also names the generation that has ended its permission.
    """
    request = with_named_ends(host.name_tap, request)
    if tenant is not None:  # The history names the users, the lines and the objects of all tenants.
        return await in_thread(waiting, lambda: tenant.trace(request))
    find = partial(find_lab, host.name, host.store.read, request.source, request.to)
    if lab := await in_thread(waiting, find):
        return await in_thread(waiting, partial(lab.trace, request))
    traced = await in_thread(
        waiting, lambda: trace_any_source(request, host.traces.trace, host.store.read, host.name)
    )
    return await in_thread(waiting, lambda: host.history_service.explain(traced.request, traced.view))


@router.post("/switch", operation_id="ask_switch")
@access(Role.VIEWER)
async def switch(asked: SwitchCommands, host: HostDep, waiting: WaitingDep) -> SwitchAnswers:
    """Run trace commands on the Open vSwitch of this host.

    Another host sends this request when the path of a traced packet continues on this host.
    """
    return await in_thread(waiting, lambda: run_switch_commands(host.guarded_switch(), asked))


@router.post("/lookup", operation_id="look_up_name")
@access(Role.VIEWER)
async def lookup(asked: LookupRequest, host: HostDep, waiting: WaitingDep) -> LookupView:
    """Look up a name at the DNS service of a network on this host.

    Another host sends this request when it traces a packet from an endpoint of this host to a DNS name.
    """
    return await in_thread(waiting, lambda: host.look_up(asked))


@router.get(
    "/live",
    operation_id="follow_dropped_packets",
    response_class=StreamingResponse,
    responses={
        200: {
            "description": (
                "A stream with one DroppedPacket object per line. The stream can contain empty lines. If "
                "an error occurs, the stream ends with a Problem object."
            ),
            "content": {"application/x-ndjson": {"schema": {"$ref": "#/components/schemas/DroppedPacket"}}},
            "model": DroppedPacket,
        }
    },
)
async def live(
    request: Request,
    host: HostDep,
    waiting: WaitingDep,
    source: Annotated[
        str | None,
        Query(
            description=(
                "Return only the packets that come from this source, for example the interface "
                "'web1:eth0'. You can give any name of a topology's part that the field `source` "
                "of a trace request accepts."
            )
        ),
    ] = None,
    to: Annotated[
        str | None, Query(description="Return only the packets that are sent to this endpoint or IP address.")
    ] = None,
    packet: Annotated[
        str,
        Query(
            max_length=4096,
            description=(
                "Return only the packets that can match these headers. Example: 'tcp,ip_dst=10.1.0.0/24'."
            ),
        ),
    ] = "",
    count: Annotated[
        int | None,
        Query(
            ge=1,
            le=LIVE_COUNT_MAX,
            description=(
                "The maximum number of dropped packets to report before the trace stops. Packets of the "
                "same kind count only once."
            ),
        ),
    ] = None,
    seconds: Annotated[
        float,
        Query(
            alias="timeout",
            gt=0,
            le=LIVE_SECONDS_MAX,
            description="The number of seconds to watch for dropped packets.",
        ),
    ] = LIVE_SECONDS,
) -> StreamingResponse:
    """Stream the packets that the switch is dropping as NDJSON, each with the flow that drops the packet.

    The daemon reads the flow cache of the datapath, which reflects real traffic. The daemon adds no flows and
    copies no packets. Without the parameter `host`, the stream contains the dropped packets of all hosts.
    """
    query = LiveQuery(source=source, to=to, packet=packet, count=count, timeout=seconds)
    query = with_named_ends(host.name_tap, query)
    batches, missing = await in_thread(waiting, lambda: _watch_drops(request, host, query))
    headers = {**UNCOMPRESSED_HEADERS, **unreachable(missing, request)}
    return StreamingResponse(
        _stream_drops(batches, waiting), media_type="application/x-ndjson", headers=headers
    )


def _watch_drops(request: Request, host: Host, query: LiveQuery) -> tuple[Batches, Missing]:
    """Start monitoring dropped packets on the hosts that match the query.

    Return the merged stream of drops, and the error of each host that cannot be monitored.
    """
    peers = peers_of(request)
    watched_peers: list[str] = []
    # If the database is unreachable, watch for dropped packets only on the local host.
    with suppress(Unreachable):
        peer_names = set() if is_of_one(request) else peers.known().keys() - {peers.host}
        watched_peers = hosts_to_watch(host.store.read(), query, peer_names) if peer_names else []
    if not watched_peers:
        return host.live_drops.live(query), {}

    def start(name: str) -> Batches:
        if name == peers.host:
            return host.live_drops.live(query)
        return remote_batches(name, peers.open(name, question_of(request)))

    names = [peers.host, *watched_peers[:MAX_HOSTS]]
    with ThreadPoolExecutor(len(names)) as threads:
        outcomes = threads.map(lambda name: outcome(partial(start, name)), names)
        started = dict(zip(names, outcomes, strict=True))
    # Fail if a host of the requested endpoints cannot be watched. Other hosts are only reported as missing.
    for name in hosts_of_endpoints(host.store.read(), query):
        error = started.get(name)
        if isinstance(error, VswitchctlError) and not isinstance(error, NotFound):
            raise error
    streams, missing = settled(started, peers.host)
    missing |= dict.fromkeys(
        watched_peers[MAX_HOSTS:], Unreachable(f"one request can watch at most {MAX_HOSTS} other hosts")
    )
    return merge_streams(streams, query.count), missing


async def _stream_drops(
    batches: Iterator[tuple[DroppedPacket, ...]], waiting: CapacityLimiter
) -> AsyncIterator[str]:
    last_sent_at = time.monotonic()
    while True:
        try:
            batch = await in_thread(waiting, lambda: next(batches, None))
        except VswitchctlError as error:
            yield problem_of(error).model_dump_json() + "\n"
            return
        if batch is None:
            return
        if batch or time.monotonic() - last_sent_at >= HEARTBEAT_INTERVAL:
            last_sent_at = time.monotonic()
            yield "".join(view.model_dump_json() + "\n" for view in batch) or "\n"
