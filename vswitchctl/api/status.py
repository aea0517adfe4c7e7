"""Collect the status of the site, for `vswitchctl status` and for the daemon's own monitor of problems."""

import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Set
from concurrent.futures import Future, wait
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from vswitchctl.api.dependencies import PREFIX
from vswitchctl.api.fan_out import Peers, located, parsed
from vswitchctl.api.host import Host
from vswitchctl.api.rollback_plans import find_rollback_interruptions
from vswitchctl.api.routes.hosts import own_views, read_others
from vswitchctl.cluster.daemons.api_errors import Reply
from vswitchctl.cluster.daemons.planned_absence import PlannedAbsence
from vswitchctl.cluster.daemons.silent_host import silent_host
from vswitchctl.cluster.database.named_hosts import read_named_hosts
from vswitchctl.diagnostics.doctor.hosts import compare_hosts
from vswitchctl.diagnostics.doctor.site_status import mark_outdated_parts, site_status, weigh_status
from vswitchctl.diagnostics.doctor.site_warnings import find_outdated_declarations, with_warnings
from vswitchctl.diagnostics.health.affected_endpoints import Endpoints
from vswitchctl.diagnostics.health.fault_detectors import Detection
from vswitchctl.diagnostics.health.other_hosts import missing_host
from vswitchctl.diagnostics.health.status_subject import Subject
from vswitchctl.diagnostics.tracing.site_faults import HEALTH_TIMEOUT
from vswitchctl.errors import Unreachable, VswitchctlError
from vswitchctl.features.acl.audit.audited import audited_in_site
from vswitchctl.hosts.maintenance.absence import excuse_absences
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.state.hosts import PeerRequest, StoredHost
from vswitchctl.model.state.intent import Intent, Unconfirmed, topologies_on
from vswitchctl.model.views.common import View
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.health import Health, HealthView
from vswitchctl.model.views.inventory import HostView, PartView
from vswitchctl.model.views.status import PendingRollback, ProblemView, StatusView
from vswitchctl.runtime.differences import without_keys
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings
from vswitchctl.vms.migration.cut_off_vms import name_cut_off_vms

DOCTOR_TIMEOUT: Final = scaled(30.0)

PROMPT_REPLY_TIMEOUT: Final = scaled(0.5)
"""If a neighbour needs longer to describe itself, it is also asked for the health of its daemon."""


@dataclass(frozen=True, slots=True)
class _Scope:
    """The part of the site that a status report covers, in addition to this host.

    - `intent` holds the topologies in that part, and `peer_names` are the hosts to ask.
    - `named_hosts` are the hosts that topologies name, which must have connected to the database.
    """

    stored_hosts: Mapping[str, StoredHost]
    intent: Intent
    peer_names: Set[str] = frozenset()
    named_hosts: Set[str] = frozenset()

    @property
    def peers(self) -> list[StoredHost]:
        return [self.stored_hosts[name] for name in sorted(self.peer_names)]


def read_status(host: Host, peers: Peers, all_hosts: bool, name: str | None = None) -> StatusView:
    """Return the status of the whole site or of this host. `name` limits it to what concerns one object."""
    stored_hosts: Mapping[str, StoredHost] = {}
    intent: Intent = {}
    try:
        stored_hosts = peers.known()
        intent = host.store.read()
    except Unreachable:
        # The diagnostic checks report an unreachable database, but a name cannot be looked up without it.
        if name is not None:
            raise
    if all_hosts:
        scope = _Scope(
            stored_hosts, intent, peer_names=stored_hosts.keys() - {host.name}, named_hosts=_hosts_of(intent)
        )
    else:
        scope = _Scope(stored_hosts, topologies_on(host.name, intent))
    endpoints = Endpoints(scope.intent)
    hosts = {host.name, *scope.peer_names, *scope.named_hosts}
    subject = None if name is None else Subject(name, scope.intent, hosts, endpoints)
    if subject is None:
        reported_topologies = scope.intent
    else:
        reported_topologies = {topology: intent[topology] for topology in subject.topologies}
    view, health = _collect_status(host, peers, scope, reported_topologies, subject)
    unconfirmed = _list_unconfirmed(host, reported_topologies)
    update = {
        "audited": audited_in_site(reported_topologies),
        "problems": name_cut_off_vms(view.problems, health, scope.intent),
        "unconfirmed": tuple(change.describe() for change in unconfirmed),
        "rollbacks": _plan_rollbacks(host, peers, unconfirmed, all_hosts),
    }
    view = view.model_copy(update=update)
    return weigh_status(view, health, scope.intent, endpoints, subject)


def _list_unconfirmed(host: Host, topologies: Collection[str]) -> list[Unconfirmed]:
    if not topologies:
        return []
    try:
        return [change for change in host.store.unconfirmed() if change.topology in topologies]
    except Unreachable:  # The diagnostic checks report an unreachable database.
        return []


def _plan_rollbacks(
    host: Host, peers: Peers, changes: Iterable[Unconfirmed], all_hosts: bool
) -> tuple[PendingRollback, ...]:
    return tuple(
        PendingRollback(
            topology=change.topology,
            generation=change.generation,
            interruptions=find_rollback_interruptions(host, peers, change, all_hosts=all_hosts),
        )
        for change in changes
    )


def find_watched_problems(
    host: Host, peers: Peers, own_store: Database, settings: Settings, detections: Iterable[Detection]
) -> tuple[ProblemView, ...]:
    """Return this host's share of the site's problems. The shares of all hosts add up to the whole status.

    A share has the host's own problems, and those that only a comparison with its neighbours reveals. Its
    cost does not grow with the number of hosts, and it needs no replica of the whole database.

    `own_store` holds at least this host's topologies. If it is `host.store` itself, no other topologies are
    looked up. `detections` are the latest results of the fault detectors, which have their own timer.
    """
    stored_hosts: Mapping[str, StoredHost] = {}
    intent: Intent = {}
    with suppress(Unreachable):
        stored_hosts = peers.registered()
        intent = topologies_on(host.name, own_store.read())
    named_hosts = _hosts_of(intent)
    # Each host watches only its own topologies, which misses a topology whose hosts are all down. The first
    # host by name therefore also checks the hosts of all other topologies.
    is_first_host = host.name == min(stored_hosts, default="")
    if own_store is not host.store and own_store.connected and is_first_host:
        with suppress(Unreachable):
            named_hosts |= read_named_hosts(settings)
    # Also ask every host in maintenance. If such a host is off, that explains the dead tunnels to it.
    peers_in_maintenance = host.maintenance.hosts().intersection(stored_hosts.keys() - {host.name})
    asked = neighbours(host.name, stored_hosts) | peers_in_maintenance
    scope = _Scope(stored_hosts, intent, peer_names=asked, named_hosts=named_hosts)
    status = _collect_own_status(host, peers, scope, detections)
    return excuse_absences(status, host.maintenance.hosts() & {host.name, *asked}, intent).problems


def _collect_own_status(
    host: Host, peers: Peers, scope: _Scope, detections: Iterable[Detection]
) -> StatusView:
    """Return the problems of this host, and the problems that a peer cannot report itself.

    A working peer gets a single request, whose reply names its database and the generations that it runs.
    """
    asked_at = time.time()
    # Every host asks a host in maintenance, which could not keep a connection open for each.
    adjacent = neighbours(host.name, scope.stored_hosts)
    host_replies = {
        **peers.ask_all(PeerRequest(f"{PREFIX}/hosts", seconds=HEALTH_TIMEOUT, is_periodic=True), adjacent),
        **_query_peers(peers, scope.peer_names - adjacent, "/hosts"),
    }
    health_replies = _ask_late_peers(peers, host_replies)
    own_faults = host.health.faults()
    own_health = (fault.as_health() for fault in own_faults if fault.is_present)
    health = [*own_health, *_silent_hosts(health_replies), *_never_connected(scope, host.name)]
    stopped_hosts = _stopped_hosts(health)
    findings: list[FindingView] = []
    host_views: list[HostView] = []
    if host.name not in stopped_hosts:
        findings += located(host.find_errors(own_faults, detections), host.name)
        host_views += own_views(host, scope.stored_hosts) if scope.peer_names else ()
    running_peers = without_keys(host_replies, stopped_hosts)
    peer_views = read_others(scope.stored_hosts, running_peers)
    findings += compare_hosts((*host_views, *peer_views), scope.peers, asked_at, time.time())
    own_parts = host.inventory.parts() if scope.intent else ()
    parts = mark_outdated_parts(own_parts, _newest_generations(scope.intent, peer_views))
    return site_status(health, scope.intent, parts, findings)


def _ask_late_peers(peers: Peers, replies: Mapping[str, Future[Reply]]) -> Mapping[str, Future[Reply]]:
    """Send the cheapest health check to each peer that has not replied promptly.

    A daemon that waits for its switch or its database cannot describe its host, but still replies to this.
    """
    done, _ = wait(replies.values(), PROMPT_REPLY_TIMEOUT)
    late_peers = {name for name, reply in replies.items() if reply not in done or reply.exception()}
    request = PeerRequest(f"{PREFIX}/health", (("kind", "host"),), seconds=HEALTH_TIMEOUT)
    return peers.ask_all(request, late_peers)


def _silent_hosts(replies: Mapping[str, Future[Reply]]) -> Iterator[HealthView]:
    for host, reply in replies.items():
        try:
            parsed(reply, HealthView)
        except VswitchctlError as error:
            yield silent_host(host, error)


def _never_connected(scope: _Scope, local_host: str) -> Iterator[HealthView]:
    return map(missing_host, sorted(scope.named_hosts - scope.stored_hosts.keys() - {local_host}))


def _newest_generations(intent: Intent, peer_views: Iterable[HostView]) -> dict[str, int]:
    """Return the newest generation of each topology that this host has stored or a peer has applied."""
    generations = {name: stored.generation for name, stored in intent.items()}
    for view in peer_views:
        if view.reachable:
            for name, generation in view.applied.items():
                generations[name] = max(generation, generations.get(name, 0))
    return generations


def neighbours(host: str, hosts: Collection[str]) -> set[str]:
    """Return the hosts before and after `host`, in a ring of all hosts that is sorted by name."""
    ring = sorted({host, *hosts})
    position = ring.index(host)
    return {ring[position - 1], ring[(position + 1) % len(ring)]} - {host}


def _hosts_of(intent: Intent) -> set[str]:
    return {name for stored in intent.values() for name in stored.hosts}


def _collect_status(
    host: Host, peers: Peers, scope: _Scope, topologies: Collection[str], subject: Subject | None = None
) -> tuple[StatusView, list[HealthView]]:
    """Return the status, in which only `topologies` are counted, and the health reports behind it."""
    intent = scope.intent
    health_replies = _query_peers(peers, scope.peer_names, "/health")
    part_replies = _query_peers(peers, scope.peer_names, "/topologies:parts")
    health = [*host.health.views(), *health_of_others(health_replies), *_never_connected(scope, host.name)]
    # Skip the diagnostic checks of a host if the host or its switch is down, to avoid long timeouts.
    covered_hosts = {host.name, *scope.peer_names}
    findings = _diagnose(host, peers, scope, covered_hosts - _stopped_hosts(health))

    # A part is the state of one topology on one host.
    parts: list[PartView] = []
    if intent:
        parts += host.inventory.parts()
        parts += parse_successful_replies(part_replies, PartView)
    parts = mark_outdated_parts(parts, {name: stored.generation for name, stored in intent.items()})
    absent = {name for name, reply in part_replies.items() if isinstance(reply.exception(), PlannedAbsence)}
    silent_topologies = _silent_topologies(scope, parts, {host.name, *absent})
    status = site_status(health, topologies, parts, findings, silent_topologies)
    if subject is not None:
        findings = [found for found in findings if subject.is_warned(found)]
    findings = [*findings, *find_outdated_declarations(intent[name] for name in topologies)]
    status = with_warnings(status, findings, host.store.acceptances())
    in_maintenance = host.maintenance.hosts() & covered_hosts
    return excuse_absences(status, in_maintenance, intent, awaited=in_maintenance - absent), health


def _stopped_hosts(health: Iterable[HealthView]) -> set[str]:
    """Return the hosts that are down, or whose Open vSwitch is down."""
    return {
        view.host
        for view in health
        if (view.kind == "host" or view.is_about_open_vswitch) and view.health is Health.DOWN
    }


def _silent_topologies(scope: _Scope, parts: Iterable[PartView], excused: Set[str]) -> set[str]:
    """Return the topologies for which a host that is not `excused` has not reported its part."""
    reported = {(part.topology, part.host) for part in parts}
    silent = set()
    for name, stored in scope.intent.items():
        other_hosts = (stored.hosts & scope.named_hosts) - excused
        if any((name, peer) not in reported for peer in other_hosts):
            silent.add(name)
    return silent


def health_of_others(replies: Mapping[str, Future[Reply]]) -> Iterator[HealthView]:
    for host, reply in replies.items():
        try:
            yield from parsed(reply, HealthView)
        except VswitchctlError as error:
            yield silent_host(host, error)


def _diagnose(host: Host, peers: Peers, scope: _Scope, hosts: set[str]) -> list[FindingView]:
    """Run the checks of `vswitchctl doctor` on the hosts, and look for split brain and clock skew."""
    stored_hosts = scope.stored_hosts
    peer_names = hosts - {host.name}
    asked_at = time.time()
    doctor_replies = _query_peers(peers, peer_names, "/doctor", DOCTOR_TIMEOUT)
    host_replies = _query_peers(peers, peer_names, "/hosts")
    findings: list[FindingView] = []
    if host.name in hosts:
        findings += located(host.doctor(), host.name)
    views = own_views(host, stored_hosts) if peer_names and host.name in hosts else []
    views += read_others(stored_hosts, host_replies)
    findings += compare_hosts(views, scope.peers, asked_at, time.time())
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
    peers: Peers, hosts: Set[str], path: str, timeout: float = HEALTH_TIMEOUT
) -> Mapping[str, Future[Reply]]:
    return peers.ask_all(PeerRequest(f"{PREFIX}{path}", seconds=timeout), hosts)


def parse_successful_replies[V: View](replies: Mapping[str, Future[Reply]], view: type[V]) -> Iterator[V]:
    """Yield the objects in the API replies of remote hosts.

    Skip failed requests, because the health check already reports unreachable hosts.
    """
    for reply in replies.values():
        with suppress(VswitchctlError):
            yield from parsed(reply, view)
