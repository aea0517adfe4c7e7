"""Send pings from the endpoints of this host, and measure their round-trip times."""

from __future__ import annotations

import errno
import logging
import socket
import time
from collections import defaultdict, deque
from collections.abc import Collection, Sequence
from contextlib import ExitStack
from functools import partial
from operator import contains
from typing import Final

from vswitchctl.diagnostics.verification.ping_pairs import ChosenPair
from vswitchctl.diagnostics.verification.probe import ARRIVAL_TIMEOUT
from vswitchctl.diagnostics.verification.probe_traffic import (
    Exchange,
    ProbeReplies,
    ProbeRequest,
    run_at_endpoint,
)
from vswitchctl.diagnostics.verification.reachability import first_addresses
from vswitchctl.drivers.netlink.neighbours import forget_neighbours
from vswitchctl.errors import UserError
from vswitchctl.model.entity_id import Section
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.ip_protocols import ICMP, ICMPV6
from vswitchctl.model.state.owner import Owner
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.ping import INTERVAL, MAX_PAIRS, MAX_TIMEOUT, MIN_GAP, PingResult
from vswitchctl.runtime.logs import about
from vswitchctl.topology.queries.emulated_links import longest_delay
from vswitchctl.topology.queries.traffic_classes import Traffic

LOG = logging.getLogger(__name__)

MANY_PAIRS: Final = 32
"""After pinging more pairs than this, the endpoints forget the neighbours that they have pinged.

All namespaces share one neighbour cache with the host, which holds 1,024 entries by default (gc_thresh3 in
arp(7)). The pairs of 33 endpoints would fill it, and then the host itself could resolve no address.
"""


def default_timeout(topology: Topology) -> float:
    """Return a time in which a first reply can arrive, even if its path has every link with a delay."""
    # The first ping needs two round trips, because it waits for ARP.
    return min(ARRIVAL_TIMEOUT + 4 * longest_delay(topology), MAX_TIMEOUT)


def send_pings(
    topology: Topology, pairs: Collection[ChosenPair], absent: Collection[str], count: int, timeout: float
) -> dict[ChosenPair, PingResult]:
    """Ping each pair until it gets a first reply, and then `count` times.

    No socket is opened in the nodes of `absent`, so any reply from their addresses counts as theirs.
    """
    probes = {pair: _probe_of(pair) for pair in pairs}
    with ExitStack() as stack:
        exchange = Exchange(topology, {probe: [pair.to] for pair, probe in probes.items()}, absent, stack)
        replies = exchange.replies
        asked = [probe for probe in probes.values() if probe not in replies.unasked]
        unrouted = _find_unrouted(topology, asked)
        sendable = [probe for probe in asked if probe not in unrouted]
        _await_first_replies(exchange, sendable, timeout)
        answered = [probe for probe in sendable if probe in replies.answered]
        _send_counted_pings(exchange, answered, count, timeout)
    if len(probes) > MANY_PAIRS:
        _forget_pinged_neighbours(topology, pairs, absent)
    results = {}
    for pair, probe in probes.items():
        if probe in unrouted:
            results[pair] = pair.unreachable("the source has no route to the address")
        else:
            results[pair] = _result(pair, replies, count, timeout)
    return results


def _probe_of(pair: ChosenPair) -> ProbeRequest:
    traffic = Traffic("icmp", 6, ICMPV6) if ":" in pair.address else Traffic("icmp", 4, ICMP)
    return ProbeRequest(pair.source, pair.address, traffic)


def _find_unrouted(topology: Topology, probes: Sequence[ProbeRequest]) -> set[ProbeRequest]:
    """Return the probes for which the sender has no route.

    The probe's socket would send them anyway, because it is bound to a device. Linux then takes an IPv4
    address for a neighbour (ip_route_output_key_hash_rcu in net/ipv4/route.c), unlike for other programs.
    """
    unrouted = set()

    def look_up(probe: ProbeRequest) -> None:
        family = socket.AF_INET if probe.traffic.version == 4 else socket.AF_INET6
        with socket.socket(family, socket.SOCK_DGRAM) as sock:
            # Connecting a datagram socket only looks up the route, and sends nothing.
            if sock.connect_ex((probe.address, 0)) == errno.ENETUNREACH:
                unrouted.add(probe)

    for probe in probes:
        run_at_endpoint(topology, probe.source, partial(look_up, probe))
    return unrouted


def _await_first_replies(exchange: Exchange, probes: Sequence[ProbeRequest], timeout: float) -> None:
    """Repeat the pings, because a controller may delay or drop packets while it installs their flows.

    Each ping waits briefly for its reply before the next pair has its turn, and each new reply restarts the
    timeout. Otherwise, the pings themselves would overload an app, and healthy pairs would look unreachable.
    """
    answered = exchange.replies.answered
    limit = time.monotonic() + MAX_PAIRS * MIN_GAP + MAX_TIMEOUT
    deadline = limit
    unsent = set(probes)
    turns = deque(probes)
    while turns and time.monotonic() < min(deadline, limit):
        probe = turns.popleft()
        if probe in answered:
            continue
        turns.append(probe)
        known_replies = len(answered)
        exchange.ping(probe, sequence=0)
        exchange.receive(max(INTERVAL / len(turns), MIN_GAP), until=partial(contains, answered, probe))
        if probe in unsent or len(answered) > known_replies:
            deadline = time.monotonic() + timeout
        unsent.discard(probe)


def _send_counted_pings(
    exchange: Exchange, probes: Sequence[ProbeRequest], count: int, timeout: float
) -> None:
    """Send the pings evenly spaced, because a burst could overflow the queue of a slow link."""

    def is_complete() -> bool:
        # Each probe also has the reply with the sequence number 0.
        return all(len(exchange.replies.round_trips[probe]) > count for probe in probes)

    for sequence in range(1, count + 1):
        for probe in probes:
            exchange.ping(probe, sequence)
            exchange.receive(INTERVAL / len(probes), until=is_complete)
    exchange.receive(timeout, until=is_complete)


def _forget_pinged_neighbours(
    topology: Topology, pairs: Collection[ChosenPair], absent: Collection[str]
) -> None:
    endpoints = topology.endpoints()
    neighbours = defaultdict[str, set[str]](set)
    for pair in pairs:
        neighbours[pair.source].add(pair.address)
        if split_end(pair.to).node not in absent:
            neighbours[pair.to].update(first_addresses(endpoints[pair.source]).values())
    for end, addresses in neighbours.items():
        try:
            run_at_endpoint(topology, end, partial(forget_neighbours, split_end(end).interface, addresses))
        except (UserError, OSError) as error:
            owner = Owner(topology.name, Section.INTERFACES.id(end))
            LOG.info(
                "cannot clear the neighbour cache of %s after its pings: %s", end, error, extra=about(owner)
            )


def _result(pair: ChosenPair, replies: ProbeReplies, count: int, timeout: float) -> PingResult:
    probe = _probe_of(pair)
    if probe in replies.unasked:
        return pair.unknown(replies.unasked[probe])
    if probe in replies.send_errors:
        return pair.unknown(f"the kernel refused to send the ping: {replies.send_errors[probe].strerror}")
    if probe not in replies.round_trips:
        return pair.unreachable(f"no reply within {timeout:.3g} s")
    responders = replies.answered.get(probe, set())
    if pair.to not in responders:
        other = ", ".join(sorted(responders)) or "another device"
        return pair.unreachable(f"the replies came from {other}")
    times = {sequence: round(seconds * 1000, 3) for sequence, seconds in replies.round_trips[probe].items()}
    counted = tuple(times.get(sequence) for sequence in range(1, count + 1))
    return PingResult(
        source=pair.source,
        to=pair.to,
        address=pair.address,
        status="loss" if None in counted else "ok",
        first_reply_ms=times[0],
        round_trips_ms=counted,
    )
