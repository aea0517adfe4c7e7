"""The health of the network's parts, and the status of the whole site."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import Annotated, Final, TypeVar

from fastapi import Query, Request

from vswitchctl.api.access import PREFIX, HostDep, WaitingDep, in_thread
from vswitchctl.api.fan_out import Peers, is_of_one, located, outcome, parsed, peers_of
from vswitchctl.api.host import Host
from vswitchctl.api.hosts import own_views, read_others
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.cluster.api_errors import Reply
from vswitchctl.doctor import hosts as host_checks
from vswitchctl.doctor.site_status import site_status
from vswitchctl.errors import NotFound, Unreachable, VswitchctlError
from vswitchctl.health.other_hosts import missing_host, silent_host
from vswitchctl.model.doctor_views import FindingView
from vswitchctl.model.health import HealthView, PartKind
from vswitchctl.model.hosts import Question, StoredHost
from vswitchctl.model.intent import Intent
from vswitchctl.model.status import StatusView
from vswitchctl.model.views import PartView, View
from vswitchctl.time_scale import scaled

HEALTH_TIMEOUT: Final = scaled(5.0)
"""A host that does not report its health within this many seconds counts as down."""

DOCTOR_TIMEOUT: Final = scaled(30.0)

router = noun_router("health")

V = TypeVar("V", bound=View)


@router.get("/health")
@access(tenants=True)
def health(
    host: HostDep,
    kind: Annotated[list[PartKind] | None, Query(description="List only the parts of these kinds.")] = None,
    faults: Annotated[bool, Query(description="List only the parts that have a fault.")] = False,
) -> tuple[HealthView, ...]:
    """List the health of each part of the network, as the hosts observe it now."""
    return tuple(view for view in host.health.views(kind or ()) if view.is_fault or not faults)


@router.get("/status")
async def status(request: Request, host: HostDep, waiting: WaitingDep) -> StatusView:
    """Return the problems of the whole site, grouped by cause, each with a remedy."""
    return await in_thread(waiting, lambda: _site_status(host, peers_of(request), not is_of_one(request)))


def _site_status(host: Host, peers: Peers, all_hosts: bool) -> StatusView:
    known: Mapping[str, StoredHost] = {}
    intent: Intent = {}
    with suppress(Unreachable):  # Doctor reports a database that was never read.
        known, intent = peers.known(), host.store.read()
    others = known.keys() - {host.name} if all_hosts else set()
    named = {name for stored in intent.values() for name in stored.hosts} if all_hosts else set()
    ask = partial(_ask, peers, others)
    asked_at = time.time()
    health_replies, part_replies, host_replies = ask("/health"), ask("/topologies:parts"), ask("/hosts")

    health = [*host.health.views(), *map(missing_host, sorted(named - known.keys() - {host.name}))]
    silent_hosts = set()
    for other, reply in health_replies.items():
        result = outcome(partial(parsed, reply, HealthView))
        health += [silent_host(other, result)] if isinstance(result, VswitchctlError) else result
        if isinstance(result, VswitchctlError) and not isinstance(result, NotFound):
            silent_hosts.add(other)

    # Doctor runs after the health is known, so that it uses the cached results and skips the silent hosts.
    doctor_replies = _ask(peers, others - silent_hosts, "/doctor", DOCTOR_TIMEOUT)
    findings = [*located(host.doctor(), host.name), *_results(doctor_replies, FindingView)]
    if others - silent_hosts:
        host_views = (*own_views(host, known), *read_others(known, host_replies))
        findings += host_checks.findings(host_views, asked_at, time.time())
    parts = [*host.inventory.parts(), *_results(part_replies, PartView)] if intent else []
    reported = {(part.topology, part.host) for part in parts}
    silent_topologies = {
        name
        for name, stored in intent.items()
        if all_hosts and any((name, other) not in reported for other in stored.hosts - {host.name})
    }
    return site_status(health, intent, parts, findings, silent_topologies)


def _ask(
    peers: Peers, hosts: set[str], path: str, timeout: float = HEALTH_TIMEOUT
) -> Mapping[str, Future[Reply]]:
    return peers.ask_all(Question(f"{PREFIX}{path}", seconds=timeout), hosts)


def _results(replies: Mapping[str, Future[Reply]], view: type[V]) -> Iterator[V]:
    """Return the views of the hosts that reply. The health already reports the other hosts."""
    for reply in replies.values():
        with suppress(VswitchctlError):
            yield from parsed(reply, view)
