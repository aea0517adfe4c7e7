"""API routes that list the hosts with their state, and remove a permanently lost host."""

import time
from collections.abc import Collection, Iterator, Mapping, Set
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from typing import Annotated

from fastapi import Depends, Path, Request

from vswitchctl import config_file
from vswitchctl.api.dependencies import HostDep, caller_of
from vswitchctl.api.fan_out import EverywhereDep, is_of_one, outcome, parsed, peers_of, question_of
from vswitchctl.api.host import Host
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.cluster.daemons.api_errors import Reply
from vswitchctl.cluster.daemons.planned_absence import PlannedAbsence
from vswitchctl.diagnostics.doctor.hosts import group_hosts_by_cluster
from vswitchctl.errors import Conflict, UserError, VswitchctlError
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.inventory import HostView
from vswitchctl.model.views.membership import Announcement, ConnectivityView
from vswitchctl.model.views.recovery import LivenessView
from vswitchctl.model.views.tokens import Role

router = noun_router("hosts", "/hosts")


StoredHosts = Mapping[str, StoredHost]


def _get_stored_hosts(request: Request) -> StoredHosts:
    peers = peers_of(request)
    return peers.registered() if is_of_one(request) else peers.known()


def _query_other_hosts(
    request: Request, known: Annotated[StoredHosts, Depends(_get_stored_hosts)]
) -> tuple[HostView, ...]:
    peers = peers_of(request)
    others = () if is_of_one(request) else known.keys() - {peers.host}
    return read_others(known, peers.ask_all(question_of(request, "limit", "cursor"), others))


def read_others(known: StoredHosts, replies: Mapping[str, Future[Reply]]) -> tuple[HostView, ...]:
    """Return the state of each remote host. If a host does not reply, use its last known state."""
    results = {host: outcome(partial(parsed, reply, HostView)) for host, reply in replies.items()}
    views: list[HostView] = []
    for host, result in results.items():
        if isinstance(result, VswitchctlError):
            views.append(_last_known_state(known[host], result))
        else:
            views += result
    return tuple(views)


def _never_connected_hosts(host: Host, known: Set[str]) -> Iterator[HostView]:
    """Yield the hosts that are named in a topology but have never connected to the shared database."""
    topologies_by_host: dict[str, list[str]] = {}
    for view in host.inventory.topologies():
        for name in host.inventory.stored(view.name).hosts - known:
            topologies_by_host.setdefault(name, []).append(view.name)
    for name, topologies in sorted(topologies_by_host.items()):
        yield HostView(
            name=name,
            status=Status.PENDING,
            reachable=False,
            topologies=len(topologies),
            reason=(
                f"topology {topologies[0]} uses this host, but the daemon of the host has never "
                f"connected to the intent database; on that host, write 'host = {name}' into the file "
                f"{config_file.FILE}, then run: vswitchctl restart"
            ),
        )


def _last_known_state(host: StoredHost, error: VswitchctlError) -> HostView:
    """Return the last known state of an unreachable host."""
    return HostView(
        name=host.name,
        status=Status.STALE,
        reason=str(error),
        reachable=False,
        absent=isinstance(error, PlannedAbsence),
        address=host.address,
        version=host.version,
        applied=dict(host.applied),
        topologies=len(host.applied),
    )


def own_views(host: Host, known: StoredHosts) -> list[HostView]:
    """Return the state of the local host, including its address, database ID and current time."""
    now = time.time()
    views = []
    for view in host.inventory.hosts():
        row = known.get(view.name)
        if row is None:
            views.append(view)
        else:
            update = {"address": row.address, "database": row.database, "time": now}
            details = {"uplink_mtus": host.uplink_mtus(), "member": host.maintenance.is_member()}
            views.append(view.model_copy(update={**update, **details}))
    return views


def _mark_split_brain(views: tuple[HostView, ...]) -> Iterator[HostView]:
    """Set the status of hosts to FAILED if they use different databases (split brain).

    This status overrides the status that each host reported for itself.
    """
    hosts_by_database = group_hosts_by_cluster({view.name: (view.database, view.address) for view in views})
    for view in views:
        has_database = False
        others: list[str] = []
        for hosts in hosts_by_database.values():
            if view.name in hosts:
                has_database = True
            else:
                others += hosts
        if len(hosts_by_database) < 2 or not has_database:
            yield view
        else:
            split_reason = (
                f"this host does not use the same intent database as the other hosts ({', '.join(others)}); "
                "run 'vswitchctl doctor' for instructions"
            )
            reason = f"{view.reason}; {split_reason}" if view.reason else split_reason
            yield view.model_copy(update={"status": Status.FAILED, "reason": reason})


def _saved_members(request: Request) -> Collection[str]:
    """Return the members in the cluster's record, which also knows those that cannot say so themselves."""
    known_members = peers_of(request).members
    with suppress(OSError, UserError):  # A damaged record is among the problems of this host.
        record = known_members.record() if known_members else None
        if record is not None:
            return record.members
    return ()


@router.get("")
def hosts(
    host: HostDep,
    everywhere: EverywhereDep,
    known: Annotated[StoredHosts, Depends(_get_stored_hosts)],
    others: Annotated[tuple[HostView, ...], Depends(_query_other_hosts)],
    members: Annotated[Collection[str], Depends(_saved_members)],
) -> tuple[HostView, ...]:
    """List the hosts with the state that each host reports.

    A host that does not reply is listed with its last known state. The list also includes hosts that a
    topology names but that have never connected.
    """
    labels = host.inventory.host_labels(everywhere=everywhere)
    local_views = own_views(host, known)
    never_connected = (
        _never_connected_hosts(host, {*known, *(view.name for view in local_views)}) if everywhere else ()
    )
    views = _mark_split_brain((*local_views, *others, *never_connected))
    maintenance = host.maintenance.hosts()
    described = []
    for view in views:
        update = {
            "labels": labels.get(view.name, {}),
            "maintenance": view.name in maintenance,
            "member": view.member or view.name in members,
        }
        described.append(view.model_copy(update=update))
    return tuple(described)


@router.get(":connectivity")
def connectivity(request: Request, host: HostDep) -> ConnectivityView:
    """Check whether this host reaches the intent database and the ports of the members."""
    members = peers_of(request).members
    closed_ports = members.closed_ports(host.name) if members else {}
    return ConnectivityView(connected=host.store.connected, closed_ports=closed_ports, time=time.time())


@router.post(":announce", status_code=HTTPStatus.NO_CONTENT)
@access(Role.VIEWER)
def announce_address(announcement: Announcement, request: Request) -> None:
    """Tell this host the new address of a member. Only the daemon of that member may send the request.

    The host uses the address only if the server there has the identity of the member.
    """
    members = peers_of(request).members
    if members is None:
        raise Conflict("this host belongs to no cluster")
    members.accept_announcement(caller_of(request).host, announcement.address)


@router.get("/{name}/liveness")
def liveness(name: Annotated[str, Path(examples=["hv3"])], host: HostDep) -> LivenessView:
    """Check whether this host sees the daemon or the heartbeats of another host.

    A host is dead if a majority of the members of the database cluster see neither.
    """
    return host.recovery.observe(name)


@router.delete("/{name}", status_code=HTTPStatus.NO_CONTENT)
def forget_host(name: Annotated[str, Path(examples=["hv3"])], host: HostDep) -> None:
    """Remove a permanently lost host, so that the other hosts stop querying it and waiting for it.

    The host can join again later. The request is refused if the daemon of the host still replies, or if a
    topology still uses the host.
    """
    host.inventory.forget_host(name)
