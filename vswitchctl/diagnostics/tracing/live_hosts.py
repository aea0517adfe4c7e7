"""Watch the dropped packets of several hosts, and merge them into one stream."""

import queue
import threading
from collections.abc import Collection, Iterator, Mapping
from contextlib import closing
from typing import Final

import httpx
from pydantic import ValidationError

from vswitchctl.cluster.daemons.api_errors import error_from_problem, error_from_response
from vswitchctl.errors import InternalError, Unreachable, VswitchctlError
from vswitchctl.model.document.placement import is_switch, placement
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.views.common import Problem
from vswitchctl.model.views.trace import DroppedPacket, LiveQuery
from vswitchctl.topology.resolved.lookup import named_nodes

MAX_HOSTS: Final = 32
"""A live trace watches at most this many remote hosts. Each host needs a thread and a connection."""

IDLE_INTERVAL: Final = 1.0
"""If no host reports a dropped packet for this many seconds, a live trace yields an empty result."""

Batches = Iterator[tuple[DroppedPacket, ...]]


def _nodes_of_query(intent: Intent, query: LiveQuery) -> list[tuple[Stored, str]]:
    nodes = []
    for text in (query.source, query.to):
        if text:
            nodes += named_nodes(intent, text)
    return nodes


def hosts_of_endpoints(intent: Intent, query: LiveQuery) -> list[str]:
    """Return the hosts of the source and of the destination that a query names."""
    nodes = _nodes_of_query(intent, query)
    places = [placement(stored.topology).get(node) or stored.home for stored, node in nodes]
    return [place for place in places if place and not is_switch(place)]


def hosts_to_watch(intent: Intent, query: LiveQuery, known: Collection[str]) -> list[str]:
    """Return the hosts that a live trace must watch, with the source and destination hosts first."""
    named_topologies = [stored for stored, _ in _nodes_of_query(intent, query)]
    topology_hosts: set[str] = set()
    for stored in named_topologies or intent.values():
        topology_hosts.update(stored.hosts)
    hosts = dict.fromkeys([*hosts_of_endpoints(intent, query), *sorted(topology_hosts)])
    return [host for host in hosts if host in known]


def remote_batches(host: str, response: httpx.Response) -> Batches:
    """Parse a remote host's HTTP stream of dropped packets. Raise an error if the request failed."""
    if response.is_error:
        with closing(response):
            response.read()
            raise error_from_response(response)
    return _read_lines(host, response)


def _read_lines(host: str, response: httpx.Response) -> Batches:
    with closing(response):
        try:
            for line in response.iter_lines():
                yield (_parse_dropped_packet(host, line),) if line else ()
        except httpx.TransportError as error:
            raise Unreachable(f"host '{host}' stopped reporting its dropped packets: {error}") from error


def _parse_dropped_packet(host: str, line: str) -> DroppedPacket:
    try:
        return DroppedPacket.model_validate_json(line)
    except ValidationError:
        error = error_from_problem(Problem.model_validate_json(line))
        raise type(error)(f"on host '{host}': {error.message}", error.remedy) from None


def merge_streams(streams: Mapping[str, Batches], count: int | None) -> Batches:
    """Yield the dropped packets of all hosts as they arrive, and stop after `count` of them."""
    # Each thread sends its batches, and finally an error, or None if its stream has ended normally.
    arrivals: queue.Queue[tuple[DroppedPacket, ...] | VswitchctlError | None] = queue.Queue()
    stop = threading.Event()

    def forward(host: str, batches: Batches) -> None:
        outcome: VswitchctlError | None = InternalError(f"cannot read the dropped packets of host '{host}'")
        try:
            for batch in batches:
                if stop.is_set():
                    break
                arrivals.put(tuple(packet.model_copy(update={"host": host}) for packet in batch))
            outcome = None
        except VswitchctlError as error:
            outcome = error
        finally:
            arrivals.put(outcome)

    for stream in streams.items():
        threading.Thread(target=forward, args=stream, name="live-drops", daemon=True).start()
    running = len(streams)
    try:
        while running and count != 0:
            try:
                arrival = arrivals.get(timeout=IDLE_INTERVAL)
            except queue.Empty:
                arrival = ()
            if arrival is None:
                running -= 1
            elif isinstance(arrival, VswitchctlError):
                raise arrival
            else:
                yield arrival[:count]
                count = None if count is None else max(0, count - len(arrival))
    finally:
        stop.set()
