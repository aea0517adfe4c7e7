"""API routes for the health of each network component and the overall status of all hosts."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from concurrent.futures import Future
from contextlib import suppress
from typing import Annotated, Final, TypeVar

from fastapi import Query, Request

from vswitchctl.api.dependencies import PREFIX, HostDep, WaitingDep, in_thread
from vswitchctl.api.fan_out import Peers, is_of_one, located, parsed, peers_of
from vswitchctl.api.host import Host
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.api.routes.hosts import own_views, read_others
from vswitchctl.cluster.api_errors import Reply
from vswitchctl.cluster.silent_host import silent_host
from vswitchctl.diagnostics.doctor import hosts as host_checks
from vswitchctl.diagnostics.doctor.site_status import mark_outdated_parts, site_status
from vswitchctl.diagnostics.health.other_hosts import missing_host
from vswitchctl.diagnostics.tracing.site_faults import HEALTH_TIMEOUT
from vswitchctl.errors import Unreachable, VswitchctlError
from vswitchctl.features.audit.audited import audited_in_site
from vswitchctl.model.state.hosts import PeerRequest, StoredHost
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.common import View
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.health import Health, HealthView, PartKind
from vswitchctl.model.views.inventory import PartView
from vswitchctl.model.views.status import StatusView
from vswitchctl.time_scale import scaled

DOCTOR_TIMEOUT: Final = scaled(30.0)

router = noun_router("health")

V = TypeVar("V", bound=View)


@router.get("/health")
@access(tenants=True)
def health(
    host: HostDep,
    kind: Annotated[
        list[PartKind] | None,
        Query(
            description="Return only the network components of these kinds, for example `uplink` or `bond`."
        ),
    ] = None,
    faults: Annotated[
        bool, Query(description="List only the parts of the network that have a fault.")
    ] = False,
) -> tuple[HealthView, ...]:
    """List the health of each part of the network, as the hosts observe it now."""
    return tuple(view for view in host.health.views(kind or ()) if view.is_fault or not faults)


@router.get("/status")
async def status(request: Request, host: HostDep, waiting: WaitingDep) -> StatusView:
    """Return the problems of the whole site, grouped by cause, each with a remedy."""
    return await in_thread(waiting, lambda: _site_status(host, peers_of(request), not is_of_one(request)))


def collect_health(host: Host, peers: Peers, hosts: set[str], kind: PartKind) -> list[HealthView]:
    """Return the health of one kind of part on this host and on `hosts`. Skip hosts that do not reply."""
    request = PeerRequest(f"{PREFIX}/health", (("kind", kind),), seconds=HEALTH_TIMEOUT)
    replies = peers.ask_all(request, hosts - {host.name})
    return [*host.health.views((kind,)), *_parse_successful_replies(replies, HealthView)]


def _site_status(host: Host, peers: Peers, all_hosts: bool) -> StatusView:
    stored_hosts: Mapping[str, StoredHost] = {}
    intent: Intent = {}
    # Ignore an unreachable database here, because the diagnostic checks below report it.
    with suppress(Unreachable):
        stored_hosts, intent = peers.known(), host.store.read()
    peer_names = stored_hosts.keys() - {host.name} if all_hosts else set()
    health_replies, part_replies = (
        _query_peers(peers, peer_names, "/health"),
        _query_peers(peers, peer_names, "/topologies:parts"),
    )
    health = [*host.health.views(), *_health_of_others(health_replies)]
    if all_hosts:
        named_hosts = {name for stored in intent.values() for name in stored.hosts}
        health += map(missing_host, sorted(named_hosts - stored_hosts.keys() - {host.name}))
    else:
        intent = {name: stored for name, stored in intent.items() if stored.concerns(host.name)}

    # Skip the diagnostic checks of a host if the host or its switch is down, to avoid long timeouts.
    stopped = {view.host for view in health if view.kind in ("host", "switch") and view.health is Health.DOWN}
    findings = _diagnose(host, peers, stored_hosts, {host.name, *peer_names} - stopped)
    parts = [*host.inventory.parts(), *_parse_successful_replies(part_replies, PartView)] if intent else []
    parts = mark_outdated_parts(parts, {name: stored.generation for name, stored in intent.items()})
    reported = {(part.topology, part.host) for part in parts}
    silent_topologies = {
        name
        for name, stored in intent.items()
        if all_hosts and any((name, peer) not in reported for peer in stored.hosts - {host.name})
    }
    view = site_status(health, intent, parts, findings, silent_topologies)
    return view.model_copy(update={"audited": audited_in_site(intent)})


def _health_of_others(replies: Mapping[str, Future[Reply]]) -> Iterator[HealthView]:
    for host, reply in replies.items():
        try:
            yield from parsed(reply, HealthView)
        except VswitchctlError as error:
            yield silent_host(host, error)


def _diagnose(
    host: Host, peers: Peers, known: Mapping[str, StoredHost], hosts: set[str]
) -> list[FindingView]:
    """Run the checks of `vswitchctl doctor` on the hosts, and look for split brain and clock skew."""
    peer_names = hosts - {host.name}
    asked_at = time.time()
    doctor_replies, host_replies = (
        _query_peers(peers, peer_names, "/doctor", DOCTOR_TIMEOUT),
        _query_peers(peers, peer_names, "/hosts"),
    )
    findings: list[FindingView] = []
    if host.name in hosts:
        findings += located(host.doctor(), host.name)
    if peer_names:
        views = [*(own_views(host, known) if host.name in hosts else ()), *read_others(known, host_replies)]
        findings += host_checks.findings(views, asked_at, time.time())
    for peer, reply in doctor_replies.items():
        try:
            findings += parsed(reply, FindingView)
        except VswitchctlError as error:
            findings.append(
                FindingView(
                    host=peer,
                    area="daemon",
                    check="doctor",
                    level="error",
                    found=f"the checks of host {peer} did not finish: {error.message}",
                    remedy=f"Run this command on host {peer}: vswitchctl doctor",
                )
            )
    return findings


def _query_peers(
    peers: Peers, hosts: set[str], path: str, timeout: float = HEALTH_TIMEOUT
) -> Mapping[str, Future[Reply]]:
    return peers.ask_all(PeerRequest(f"{PREFIX}{path}", seconds=timeout), hosts)


def _parse_successful_replies(replies: Mapping[str, Future[Reply]], view: type[V]) -> Iterator[V]:
    """Yield the objects in the API replies of remote hosts.

    Skip failed requests, because the health check already reports unreachable hosts.
    """
    for reply in replies.values():
        with suppress(VswitchctlError):
            yield from parsed(reply, view)
