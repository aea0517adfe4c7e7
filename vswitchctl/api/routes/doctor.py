"""The API routes for `vswitchctl doctor`, which checks a host for network configuration problems."""

import time
from typing import Annotated

from fastapi import Depends, Request

from vswitchctl.api.dependencies import PREFIX, HostDep, WaitingDep, in_thread
from vswitchctl.api.fan_out import is_of_one, peers_of
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.routes.hosts import own_views, read_others
from vswitchctl.diagnostics.doctor import hosts
from vswitchctl.diagnostics.doctor.site_warnings import mark_accepted
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.host_report import HostReportView

router = noun_router("doctor", "/doctor")


def _compare_hosts(request: Request, host: HostDep) -> tuple[FindingView, ...]:
    """Check whether the hosts use separate databases (split brain) or have clock skew."""
    peers = peers_of(request)
    requested_at = time.time()
    if is_of_one(request):
        return ()
    try:
        stored_hosts = peers.known()
        replies = peers.ask_all(PeerRequest(f"{PREFIX}/hosts"), stored_hosts.keys() - {peers.host})
    except VswitchctlError:
        # Skip this check if the database is unreadable, because another check reports that problem.
        return ()
    views = (*own_views(host, stored_hosts), *read_others(stored_hosts, replies))
    return hosts.compare_hosts(views, stored_hosts.values(), requested_at, time.time())


ComparedDep = Annotated[tuple[FindingView, ...], Depends(_compare_hosts)]


@router.get("")
async def doctor(host: HostDep, waiting: WaitingDep, compared: ComparedDep) -> tuple[FindingView, ...]:
    """Diagnose the host. The reply lists each problem with its remedy, and the checks that passed."""

    def diagnose() -> tuple[FindingView, ...]:
        own_findings = (finding.model_copy(update={"host": host.name}) for finding in host.doctor())
        acceptances = host.store.acceptances()
        return tuple(mark_accepted(finding, acceptances) for finding in (*own_findings, *compared))

    return await in_thread(waiting, diagnose)


@router.get(":report")
async def host_report(host: HostDep, waiting: WaitingDep) -> HostReportView:
    """Return the versions, the settings and the latest log lines of one host, without secrets."""
    return await in_thread(waiting, host.report)
